// Package restarts restarts the instances of a job or an app in batches, as an operation that the leader drives.
//
//	choose ─► restart ─► await ─► the next batch
//
// Contract and invariants:
//
//   - Where two may run and there is room, an instance stops only once a successor is steady. Otherwise it restarts in place.
//   - Instances that do not serve go first. A batch begins when the one before it is steady.
//   - The first instance that does not come back ends the operation. If it was a successor, the old one stays.
//   - The record names only the present batch, so its size does not grow with the job.
package restarts

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/restart"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// Kind is that of the operation.
const Kind = "job restart"

// The steps.
const (
	stepChoose  = "choose"
	stepRestart = "restart"
	stepAwait   = "await"
)

// maxListed bounds the absent instances in a plan.
const maxListed = 20

// Config is what Handlers needs.
type Config struct {
	Store  *state.Store
	Host   loop.Host
	Driver *operations.Driver
	Node   func(id string) rpc.Caller
	Now    func() time.Time
}

// Handlers starts restarts, and has their steps.
type Handlers struct{ cfg Config }

// New makes the handlers, and adds their kind of operation to the driver.
func New(cfg Config) *Handlers {
	h := &Handlers{cfg: cfg}
	const noGoal = "each batch has its own"
	cfg.Driver.Add(operations.Kind{Name: Kind, Needs: msg.JobRestart.Needs, Undo: operations.Decoded(h.undo), NoGoal: noGoal, Steps: []operations.Step{
		{Name: stepChoose, Run: operations.Decoded(h.choose)},
		{Name: stepRestart, Run: operations.Decoded(h.restart)},
		{Name: stepAwait, Run: operations.Decoded(h.await)},
	}})
	return h
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) { rpc.Handle(srv, msg.JobRestart, h.start) }

func (h *Handlers) start(ctx context.Context, r *msg.RestartRequest) (*msg.RestartResponse, error) {
	if err := r.Restart.Validate(); err != nil {
		return nil, err
	}
	if len(r.Restart.Allocations) > restart.MaxBatch {
		return nil, model.Errorf(model.CodeInvalid, "a restart can name at most %d allocations", restart.MaxBatch)
	}
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap, namespace := h.cfg.Store.Snapshot(), r.RequestNamespace()
	if first := operations.StartedBy(snap, r.RequestID); first != nil {
		return &msg.RestartResponse{Plan: restart.Plan{Operation: first}}, nil
	}
	jobs, err := jobsOf(snap, r)
	if err != nil {
		return nil, err
	}
	p := &progress{Request: r.Restart, Jobs: seq.Map(jobs, func(job *model.Job) string { return job.ID }), Since: snap.Index()}
	p.noteTroubled(snap, namespace, h.cfg.Now())
	allocs := p.remaining(snap, namespace)
	if len(allocs) == 0 {
		return nil, errNothingRuns(snap, r.Name, jobs[0])
	}
	p.Total, p.Size = len(allocs), min(r.Restart.Batch(len(allocs)), restart.MaxBatch)
	plan := restart.Plan{
		Allocations: seq.Map(allocs, func(a *model.Allocation) string { return a.ID }),
		Absent:      p.absent(snap, jobs), Warnings: p.warnings(snap, allocs, h.cfg.Now()),
	}
	plan.Operation, err = h.cfg.Driver.Start(ctx, operations.Request{
		Kind: Kind, Namespace: namespace, Subject: r.Name, Holds: holds(allocs), Data: p, RequestID: r.RequestID, DryRun: r.Restart.DryRun,
	})
	return &msg.RestartResponse{Plan: plan}, err
}

// jobsOf returns the job that a request names, or the services of its app.
func jobsOf(snap *state.Snapshot, r *msg.RestartRequest) ([]*model.Job, error) {
	if !r.App {
		job := snap.Job(r.RequestNamespace(), r.Name)
		if job == nil {
			return nil, model.Errorf(model.CodeNotFound, "there is no job %.100q: steppe ps lists what runs", r.Name)
		}
		return []*model.Job{job}, nil
	}
	jobs := slices.Collect(seq.Filter(snap.JobsOfApp(r.RequestNamespace(), r.Name), func(job *model.Job) bool {
		return job.Type == model.JobTypeService || job.Type == model.JobTypeSystem
	}))
	if len(jobs) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "there is no app %.100q with a process: see steppe app list", r.Name)
	}
	return jobs, nil
}

func errNothingRuns(snap *state.Snapshot, name string, job *model.Job) error {
	status, _ := standing.CutOutput(standing.OfJob(job, stubsOf(snap, job)).String()) // no mask takes a task's output out of an error
	return model.Errorf(model.CodeInvalid, "no such task of %q runs now. It is %s", name, status)
}

func stubsOf(snap *state.Snapshot, job *model.Job) []*model.AllocListStub {
	return seq.Map(slices.Collect(snap.AllocsByJob(job.Namespace, job.ID)), standing.Stub)
}

// holds keeps two restarts from taking one group's instances down together.
func holds(allocs []*model.Allocation) []string {
	names := seq.Map(allocs, func(a *model.Allocation) string { return "restart of " + a.JobID + "." + a.TaskGroup })
	slices.Sort(names)
	return slices.Compact(names)
}

// absent describes the selected instances that should run, but have no running task to restart.
func (p *progress) absent(snap *state.Snapshot, jobs []*model.Job) (texts []string) {
	for _, job := range jobs {
		for _, stub := range standing.Newest(stubsOf(snap, job)) {
			a, status := snap.Alloc(stub.ID), standing.OfAlloc(stub)
			fine := slices.Contains([]string{model.ClientRunning, standing.Complete, standing.Stopped}, status.Word)
			shouldRestart := p.selects(a) && standing.Wanted(job, stub)
			if shouldRestart && !fine && len(p.tasksOf(a)) == 0 {
				texts = append(texts, fmt.Sprintf("%s does not run now: %s", describe(a), status))
			}
		}
	}
	return seq.Abridge(texts, maxListed)
}

// warnings names the groups whose services will have no instance for a time.
func (p *progress) warnings(snap *state.Snapshot, allocs []*model.Allocation, now time.Time) (texts []string) {
	if p.Size < p.Batch(len(allocs)) {
		texts = append(texts, fmt.Sprintf("at most %d instances restart at one time", p.Size))
	}
	type group struct{ job, name string }
	serves := func(a *model.Allocation) bool {
		return len(a.Services) > 0 && snap.MayServe(a) && verdict.Instance(snap, a, now).Reaches(verdict.Passing)
	}
	serving := map[group]int{}
	for _, id := range p.Jobs {
		for a := range seq.Filter(snap.AllocsByJob(allocs[0].Namespace, id), serves) {
			serving[group{id, a.TaskGroup}]++
		}
	}
	for batch := range slices.Chunk(allocs, p.Size) {
		down := map[group]int{}
		for _, a := range batch {
			if !serves(a) || p.methodFor(snap, a) == handOver {
				continue
			}
			g := group{a.JobID, a.TaskGroup}
			down[g]++
			if down[g] == serving[g] {
				texts = append(texts, interruption(a))
			}
		}
	}
	return texts
}

func interruption(a *model.Allocation) string {
	switch {
	case verdict.IsDatabase(a.Job):
		return "the database " + a.JobID + " takes no connections while it restarts"
	case a.Job.Group(a.TaskGroup).HasRoutes():
		return a.JobID + " has no instance while it restarts, so requests wait for up to a minute"
	}
	return a.JobID + " has no instance while it restarts"
}

func describe(a *model.Allocation) string { return a.Name + " on " + a.NodeName }
