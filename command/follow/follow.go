// Package follow shows the progress of a job that a command has changed, in these stages:
//
//	read   watchers wake, then a consistent snapshot of evaluations, job and allocations is read
//	 │
//	measure   pure: how far each instance has come, and whether to keep following
//	 │
//	display   in place on a terminal, else a line for every change
//	 │
//	conclude  why it ended, what would help, the exit code
//
// Invariants: the display is never older than the conclusion drawn from it; a temporary server outage does
// not end the command; following never changes the job.
package follow

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

const (
	// followWait is the timeout of a blocking query. It can be long, because any change ends the wait.
	followWait = 60 * time.Second
	// quietAfter is how long the follower stays silent, without a terminal, before it says what it is waiting for.
	quietAfter = 15 * time.Second
	// redraw is how often the elapsed time is redrawn on a terminal.
	redraw = time.Second
	// pace is the least time between two blocking queries of the same list.
	pace = 30 * time.Millisecond
	// The list of a large job's instances is read less often, so that following it does not slow the servers down. Its end is
	// still seen at once, from its deployment.
	pacePerInstance, slowestPace = time.Millisecond, 20 * time.Second
	// silence is the delay before a blocking query is retried after an error.
	silence = 2 * time.Second
	// maxReads limits the attempts to get a consistent snapshot of the job.
	maxReads = 5
)

// Job follows a job, starting at an evaluation, until its tasks are running (or, for batch jobs, complete) or
// have failed. It returns an Exit on failure.
func Job(ctx context.Context, o *base.IO, jobID, namespace, evalID string, verbose bool) error {
	return New(o, jobID, namespace, evalID, verbose).run(ctx)
}

// Container is like Job for the first run of an image, but does not wait for a port on which nothing listens. Its program may
// need a setup through steppe exec first, and there is no earlier version to protect.
func Container(ctx context.Context, o *base.IO, jobID, namespace, evalID string, verbose bool) error {
	f := New(o, jobID, namespace, evalID, verbose)
	f.closedPorts = true
	return f.run(ctx)
}

// New returns a follower that starts at an evaluation.
func New(o *base.IO, jobID, namespace, evalID string, verbose bool) *Follower {
	return &Follower{o: o, evalID: evalID, jobID: jobID, namespace: namespace, display: NewDisplay(o, verbose)}
}

// Follower follows one evaluation's job.
type Follower struct {
	o                        *base.IO
	evalID, jobID, namespace string
	display                  *Display
	closedPorts              bool // a closed port ends the following, with a warning

	instances atomic.Int64 // how many the job has or wants

	restarts map[string]uint64 // restart counts of tasks that were already running
	since    time.Time         // when all instances were first seen running
	needed   time.Duration     // how long they must run from then on
	total    uint64            // total restart count at the time in since
}

func (f *Follower) run(ctx context.Context) error {
	watched, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	changed := make(chan struct{}, 1)
	group.Go(func() { watch(watched, changed, f.blocking("evaluations"), func() time.Duration { return pace }) })
	group.Go(func() { watch(watched, changed, f.blockingDeployments, func() time.Duration { return pace }) })
	group.Go(func() { watch(watched, changed, f.blocking("allocations"), f.instancePace) })
	err := f.loop(ctx, changed)
	if errors.Is(err, context.Canceled) {
		f.o.Say("No longer following; the job continues. See: steppe job status %s", base.InNamespace(f.namespace, f.jobID))
	}
	return err
}

// loop rereads the job after every change, until there is nothing more to follow.
func (f *Follower) loop(ctx context.Context, changed <-chan struct{}) error {
	f.display.begin(f.jobID, f.evalID)
	timer := time.NewTimer(0)
	defer timer.Stop()
	reads := base.Poll(f.o, 0, f.Read)
	reads.OnSilence = f.o.SaySilence(f.display.Say)
	var v *rollout.View
	var readAt time.Time
	for look := true; ; {
		if look {
			next, err := reads.Next(ctx)
			if err != nil {
				return err
			}
			v, readAt = next, time.Now()
		}
		p := rollout.Measure(v)
		f.instances.Store(int64(max(p.Desired, len(v.Allocs))))
		rest := f.settling(p, v)
		if rest > 0 {
			p.Outcome = rollout.Waiting
		}
		f.display.show(p)
		if p.Outcome != rollout.Waiting {
			return f.conclude(ctx, v, p)
		}
		if why := closedPort(p); f.closedPorts && why != "" {
			f.display.Final(base.Yellow, "Job %q runs, but gets no requests: %s. See: steppe job status %s",
				base.Clean(f.jobID), base.Clean(why), base.InNamespace(f.namespace, f.jobID))
			return nil
		}
		timer.Reset(f.pause(rest))
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			look = true
		case <-timer.C:
			look = rest > 0 || v.Waits != nil || time.Since(readAt) > followWait // an agent that is gone reports no change
		}
	}
}

// closedPort returns the node's complaint if all instances run, and none has opened the port of its route. Otherwise it returns "".
func closedPort(p *rollout.Progress) (why string) {
	for _, i := range p.Instances {
		_, rest, closed := strings.Cut(i.FailingCheck, string(errtext.PortClosed))
		if !closed || i.Phase != rollout.Running || len(p.Instances) < p.Desired {
			return ""
		}
		why = string(errtext.PortClosed) + rest
	}
	return why
}

// settling returns how much longer new instances, and those that have crashed, must keep running to count as a success.
func (f *Follower) settling(p *rollout.Progress, v *rollout.View) time.Duration {
	n := rollout.TotalRestarts(v.Allocs)
	if p.Outcome != rollout.Reached || v.Job.RunsToCompletion() {
		f.since = time.Time{}
		return 0
	}
	if f.since.IsZero() || n != f.total {
		f.since, f.total, f.needed = time.Now(), n, p.Probation(v.Job, time.Now())
	}
	return max(f.needed-time.Since(f.since), 0)
}

// pause returns how long to wait before the next poll or redraw if nothing changes.
func (f *Follower) pause(rest time.Duration) time.Duration {
	d := quietAfter
	if f.o.Live {
		d = redraw
	}
	if rest > 0 {
		d = min(d, rest)
	}
	return d
}

func (f *Follower) query() *api.Query { return &api.Query{Namespace: f.namespace} }

// deployment finds the deployment of the job version that an evaluation belongs to.
func (f *Follower) deployment(ctx context.Context, e *model.Evaluation) (*model.Deployment, error) {
	list, _, err := f.o.Client.Jobs().Deployments(ctx, f.jobID, false, f.query())
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return nil, err
	}
	for _, d := range list {
		if d != nil && d.JobSpecModifyIndex == e.JobModifyIndex {
			return d, nil
		}
	}
	return nil, nil
}

// A blockingQuery waits until a list has changed since an index. It returns the new index, and a summary that differs if the change matters.
type blockingQuery func(ctx context.Context, since uint64) (index uint64, summary string, err error)

// blocking returns the query for one of the job's lists, of which every change matters.
func (f *Follower) blocking(list string) blockingQuery {
	return func(ctx context.Context, since uint64) (uint64, string, error) {
		meta, err := f.o.Client.Get(ctx, "/v1/job/"+url.PathEscape(f.jobID)+"/"+list, f.queryAfter(since), nil)
		return meta.Index, fmt.Sprint(meta.Index), err
	}
}

// blockingDeployments leaves the counts of instances out, which change with the list of those.
func (f *Follower) blockingDeployments(ctx context.Context, since uint64) (uint64, string, error) {
	list, meta, err := f.o.Client.Jobs().Deployments(ctx, f.jobID, false, f.queryAfter(since))
	summary := "deployments"
	for _, d := range list {
		if d != nil {
			summary += d.ID + d.Status + d.StatusDescription
		}
	}
	return meta.Index, summary, err
}

func (f *Follower) queryAfter(index uint64) *api.Query {
	return &api.Query{Namespace: f.namespace, Index: index, Wait: followWait}
}

func (f *Follower) instancePace() time.Duration {
	return min(max(pace, time.Duration(f.instances.Load())*pacePerInstance), slowestPace)
}

// watch wakes the main loop when a list changes. It also wakes the loop on an error, so that the loop's own read hits and handles that.
func watch(ctx context.Context, changed chan<- struct{}, query blockingQuery, pause func() time.Duration) {
	var since uint64
	for known := ""; ctx.Err() == nil; {
		index, summary, err := query(ctx, since)
		if err != nil || summary != known {
			wake.Signal(changed)
		}
		since, known = index, summary
		if err != nil {
			since, known = 0, ""
			wake.Sleep(ctx, silence)
		} else {
			wake.Sleep(ctx, pause())
		}
	}
}

// Read takes a consistent snapshot of the job. It reads the evaluations before and after the allocations and
// retries if they differ, since the two lists could otherwise disagree.
func (f *Follower) Read(ctx context.Context) (*rollout.View, error) {
	jobs := f.o.Client.Jobs()
	evals, before, err := jobs.Evaluations(ctx, f.jobID, f.query())
	if err != nil {
		return nil, err
	}
	v := &rollout.View{}
	for range maxReads {
		v.Job, _, err = jobs.Get(ctx, f.jobID, f.query())
		if model.CodeOf(err) == model.CodeNotFound {
			v.Job, err = nil, nil
		}
		if err != nil {
			return nil, err
		}
		if v.Allocs, _, err = jobs.Allocations(ctx, f.jobID, v.Job == nil, f.query()); err != nil {
			return nil, err
		}
		var after api.Meta
		if evals, after, err = jobs.Evaluations(ctx, f.jobID, f.query()); err != nil {
			return nil, err
		}
		if before.Index == after.Index {
			break
		}
		before = after
	}
	v.Evals = evals
	for _, e := range evals {
		if e.ID == f.evalID {
			v.Eval = e
		}
	}
	if v.Eval == nil {
		if v.Eval, _, err = f.o.Client.Evaluations().Get(ctx, f.evalID, f.query()); err != nil {
			return nil, err
		}
	}
	if v.Deployment, err = f.deployment(ctx, v.Eval); err != nil {
		return nil, err
	}
	if f.restarts == nil {
		f.restarts = rollout.RestartCounts(v.Allocs, v.Eval.CreateIndex)
	}
	v.Restarts, v.Waits = f.restarts, f.waits(ctx, v)
	return v, nil
}

// waits asks the servers what the groups of a blocked job are currently waiting for. It returns nil if the request fails.
func (f *Follower) waits(ctx context.Context, v *rollout.View) map[string][]string {
	if _, blocked := rollout.Missing(v); blocked == "" || !links.HasStated(v.Job) {
		return nil
	}
	e, _, err := f.o.Client.Forecasts().ExplainJob(ctx, f.jobID, f.query())
	if err != nil {
		return nil
	}
	waits := map[string][]string{}
	for _, g := range e.Groups {
		waits[g.Name] = g.Waits
	}
	return waits
}
