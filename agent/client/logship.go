package client

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/podname"
)

const (
	// offsetsFile is the file in the state directory that records how much of each log has been shipped, and podOffsetsFile how
	// much of it has been copied to podLogDir.
	offsetsFile    = "log-offsets"
	podOffsetsFile = "pod-log-offsets"
	// podLogDir is where log collectors look for the files of a kubelet.
	podLogDir = "/var/log"
)

// assembleShipper creates the log shippers that are configured: one for a receiver, and one for the kubelet's files.
func (c *Client) assembleShipper() (err error) {
	conf := logship.Config{Node: c.Node().Name, NodeID: c.Node().ID, Tasks: c.loggingTasks, ProblemChanged: c.describe, Logger: c.log}
	if c.cfg.Kubelet.Logs {
		files := conf
		files.PodDir, files.File = podLogDir, filepath.Join(c.cfg.StateDir, podOffsetsFile)
		if c.podLogs, err = logship.New(files); err != nil {
			return err
		}
	} else if err := c.removePodLogs(); err != nil {
		c.log.Warn("cannot remove the log files that kubelet_logs has left", "error", err)
	}
	if c.cfg.Logs.URL == nil {
		return nil
	}
	conf.Receiver, conf.File = c.cfg.Logs, filepath.Join(c.cfg.StateDir, offsetsFile)
	if c.shipper, err = logship.New(conf); err != nil {
		return model.Errorf(model.CodeInvalid, "client.logs: %w", err)
	}
	return nil
}

// shippers returns the log shippers that exist.
func (c *Client) shippers() []*logship.Shipper {
	return seq.Select([]*logship.Shipper{c.podLogs, c.shipper}, func(s *logship.Shipper) bool { return s != nil })
}

// removePodLogs removes the kubelet's log files, if this node has written any.
func (c *Client) removePodLogs() error {
	offsets := filepath.Join(c.cfg.StateDir, podOffsetsFile)
	if _, err := os.Stat(offsets); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := logship.RemovePodFiles(podLogDir, c.Node().ID); err != nil {
		return err
	}
	return os.Remove(offsets)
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
		pod, uid := podname.Of(assigned.Job, group, a)
		for _, t := range group.Tasks {
			logs := cmp.Or(t.LogConfig, model.NewLogConfig())
			if logs.Disabled {
				continue
			}
			tasks = append(tasks, logship.Task{
				Namespace: a.Namespace, Job: job, Group: a.TaskGroup, Name: t.Name, Alloc: a.ID, Pod: pod, PodUID: uid, Container: podname.Container(t.Name),
				Dir: r.Dir().Path(), FileBytes: int64(max(logs.MaxFileSizeMB, 1)) << 20, Over: r.Dead(t.Name),
			})
		}
	}
	return tasks
}

// describeShipper adds the log shippers' current errors, if any, to a node's attributes.
func (c *Client) describeShipper(attrs map[string]string) {
	for _, shipper := range append(c.shippers(), c.cfg.AuditShipper) {
		if shipper == nil {
			continue
		}
		status := shipper.Status()
		if status.Problem != "" {
			attrs[model.AttrLogsProblem] = strings.TrimSpace(attrs[model.AttrLogsProblem] + " " + status.Problem)
		}
		if status.Stuck {
			attrs[alert.AttrLogsStuck] = "1"
		}
		if status.Lost {
			attrs[alert.AttrLogsLost] = "1"
		}
	}
}

// Describe reports a change in the status of Config.AuditShipper.
func (c *Client) Describe() { c.describe() }
