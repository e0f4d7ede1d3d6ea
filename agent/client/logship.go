package client

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// offsetsFile is the file in the state directory that records how much of each log has been shipped.
const offsetsFile = "log-offsets"

// assembleShipper creates the log shipper, if a receiver is configured.
func (c *Client) assembleShipper() (err error) {
	if c.cfg.Logs.URL == nil {
		return nil
	}
	c.shipper, err = logship.New(logship.Config{
		Receiver: c.cfg.Logs, Node: c.Node().Name, File: filepath.Join(c.cfg.StateDir, offsetsFile),
		Tasks: c.loggingTasks, ProblemChanged: c.describe, Logger: c.log,
	})
	if err != nil {
		return model.Errorf(model.CodeInvalid, "client.logs: %w", err)
	}
	return nil
}

// runShipper runs the log shipper. It returns at once if no receiver is configured.
func (c *Client) runShipper(ctx context.Context) error {
	if c.shipper == nil {
		return nil
	}
	return c.shipper.Run(ctx)
}

// loggingTasks lists the tasks whose output is kept on this node.
func (c *Client) loggingTasks() []logship.Task {
	var tasks []logship.Task
	for _, r := range c.allocs.All() {
		assigned := r.Assigned()
		a := assigned.Alloc
		group := assigned.Job.Group(a.TaskGroup)
		if group == nil {
			continue
		}
		// Use the parent job's id. Each periodic or dispatched child has a new id, and high-cardinality labels overload a receiver.
		job := cmp.Or(assigned.Job.ParentID, a.JobID)
		for _, t := range group.Tasks {
			logs := cmp.Or(t.LogConfig, model.NewLogConfig())
			if logs.Disabled {
				continue
			}
			tasks = append(tasks, logship.Task{
				Namespace: a.Namespace, Job: job, Group: a.TaskGroup, Name: t.Name, Alloc: a.ID,
				Dir: r.Dir().Path(), FileBytes: int64(max(logs.MaxFileSizeMB, 1)) << 20, Over: r.Dead(t.Name),
			})
		}
	}
	return tasks
}

// describeShipper adds the log shipper's current error, if any, to a node's attributes.
func (c *Client) describeShipper(attrs map[string]string) {
	if c.shipper == nil {
		return
	}
	status := c.shipper.Status()
	if status.Problem != "" {
		attrs[model.AttrLogsProblem] = status.Problem
	}
	if status.Stuck {
		attrs[alert.AttrLogsStuck] = "1"
	}
	if status.Lost {
		attrs[alert.AttrLogsLost] = "1"
	}
}
