package client

import (
	"context"
	"net"
	"time"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/scrape"
	sampling "github.com/steppe-project/steppe/agent/client/usage"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/plugins"
)

// networkPatience is how long the resource usage sampler waits for an allocation whose network is being changed.
const networkPatience = 20 * time.Millisecond

// assembleUsage creates the resource usage sampler.
func (c *Client) assembleUsage() {
	proof := c.proof()
	report := atServer(c, msg.UsageReport)
	var scraper scrape.Scraper
	c.sampler = sampling.New(sampling.Config{
		Tasks: c.runningTasks, Known: c.HasAlloc, Node: c.description.current,
		Proxies: c.proxy.Counts,
		Scrape:  func(ctx context.Context) []usage.Reading { return scraper.Pass(ctx, time.Now(), c.scrapedInstances()) },
		Send: func(ctx context.Context, r usage.Report) error {
			r.Logs = c.logFilter()
			_, err := report(ctx, &msg.UsageReportRequest{NodeProof: proof, Report: r})
			return err
		},
	})
}

func (c *Client) allocUsage(_ context.Context, req *msg.AllocUsageRequest) (*msg.UsageResponse, error) {
	if err := req.Window.Validate(); err != nil {
		return nil, err
	}
	if req.Window.Since > usage.Kept {
		return nil, model.Errorf(model.CodeInvalid, "since is %s, but the usage of a task is kept for a day: ask for that of its group", req.Window.Since)
	}
	if _, err := c.allocs.Get(req.AllocID); err != nil {
		return nil, err
	}
	return &msg.UsageResponse{Tasks: c.sampler.History(req.AllocID, time.Now(), req.Window)}, nil
}

// runningTasks lists the tasks to sample. It reads the allocations' last status reports, so that it does not wake their runners.
func (c *Client) runningTasks(ctx context.Context) []sampling.Task {
	var out []sampling.Task
	for _, r := range c.allocs.All() {
		status := r.Status()
		if status == nil || !r.EndedAt().IsZero() {
			continue
		}
		soon, cancel := context.WithTimeout(ctx, networkPatience)
		of, attached, _ := r.Attachments(soon) // on an error, only the network statistics are missing
		cancel()
		if of.Group == nil {
			continue
		}
		for _, t := range of.Group.Tasks {
			if state := status.TaskStates[t.Name]; state == nil || state.State != model.TaskRunning {
				continue
			}
			task := sampling.Task{AllocID: of.Alloc.ID, Name: t.Name, Killed: r.NoteKills}
			if network := attached.Task(t.Name).Network; network != nil {
				task.Network = network.Path
			}
			if !c.builtIn(t.Driver) || t.InPod() {
				task.Stats = driverStats(r, t.Name)
			}
			out = append(out, task)
		}
	}
	return out
}

// scrapedInstances lists the running allocations whose scaling block names a metric with a port.
func (c *Client) scrapedInstances() (out []scrape.Instance) {
	for _, r := range c.allocs.All() {
		a := r.Assigned()
		group := a.Job.Group(a.Alloc.TaskGroup)
		if group == nil || group.Scaling == nil || !group.Scaling.Enabled {
			continue
		}
		metrics := seq.Select(group.Scaling.Metrics, func(m *model.ScalingMetric) bool { return m.Port != "" })
		if status := r.Status(); len(metrics) == 0 || status == nil || status.ClientStatus != model.ClientRunning {
			continue
		}
		out = append(out, scrape.Instance{AllocID: a.Alloc.ID, Metrics: metrics, Dial: func(ctx context.Context, port string) (net.Conn, error) {
			conn, err := c.dial(ctx, r, &msg.ForwardStart{AllocID: a.Alloc.ID, Port: port})
			if err != nil {
				return nil, err
			}
			return conn, nil
		}})
	}
	return out
}

// driverStats returns a function that streams a task's usage from its driver, at the sampling interval.
func driverStats(r *alloc.Runner, task string) func(context.Context) (<-chan *plugins.TaskUsage, error) {
	return func(ctx context.Context) (<-chan *plugins.TaskUsage, error) {
		live, err := r.Live(ctx, task)
		if err != nil {
			return nil, err
		}
		if len(live) == 0 {
			return nil, model.Errorf(model.CodeNotFound, "task %q is not running", task)
		}
		d, err := r.Driver(ctx, live[0])
		if err != nil {
			return nil, err
		}
		return d.TaskStats(ctx, live[0].ID, usage.Step)
	}
}
