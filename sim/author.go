package sim

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/workload"
)

// authorConfig configures an author, the simulated user who writes jobs.
type authorConfig struct {
	name  string
	jobs  []string // the IDs of the jobs that it owns
	write writeFunc
	// state returns the newest committed state.
	state func() *state.Snapshot
	// node returns the id of some node.
	node func() string
	// over reports whether fault injection has ended, at which point the simulated user stops.
	over func() bool
	// mark is the meta key that holds each job version's unique marker.
	mark string
	// volumesAndServices adds volumes and services to the jobs.
	volumesAndServices bool
	// autoscaling makes the simulated user change the counts of services, as the autoscaler would.
	autoscaling bool
}

// author is a user who registers and stops jobs, and operates nodes and deployments, while faults
// happen. It makes one write at a time, and records the acknowledged ones for the checks.
type author struct {
	// marks holds, for each job, the unique meta values that identify its acknowledged versions, in order.
	marks map[string][]string
	// stopped is the set of jobs that this simulated user has stopped.
	stopped map[string]bool

	*engine.Engine
	cfg  authorConfig
	n    int
	busy bool
}

func newAuthor(e *engine.Engine, cfg authorConfig) *author {
	return &author{Engine: e, cfg: cfg, marks: map[string][]string{}, stopped: map[string]bool{}}
}

// begin starts the simulated user, which makes random writes until fault injection ends.
func (u *author) begin() { u.After(u.Between(0, time.Second), u.act) }

func (u *author) write(handle func(ctx context.Context, to rpc.Caller, rid string) error, done func(error)) {
	u.busy = true
	u.cfg.write(handle, func(err error) {
		u.busy = false
		done(err)
	})
}

// act makes one random write, and schedules the next when the outcome is known.
func (u *author) act() {
	if u.cfg.over() {
		return
	}
	next := func() { u.After(u.Between(50*time.Millisecond, 4*time.Second), u.act) }
	id := u.cfg.jobs[u.Rand.IntN(len(u.cfg.jobs))]
	admin := operator{engine: u.Engine, write: u.write}
	switch roll := u.Rand.IntN(100); {
	case u.cfg.autoscaling && roll < 35 && len(u.marks[id]) > 0:
		u.scale(id, next)
	case roll < 62 || len(u.marks[id]) == 0:
		u.register(id, next)
	case roll < 72:
		u.deregister(id, roll < 68, next)
	case roll < 82:
		u.stopOne(id, next)
	case roll < 86:
		admin.steerDeployment(u.cfg.state(), id, next)
	case roll < 94:
		admin.toggleNode(u.cfg.node(), next)
	default:
		u.write(sending(msg.JobEvaluate, msg.JobEvaluateRequest{JobID: id}), func(error) { next() })
	}
}

// register submits a new version of a job, with a unique marker.
func (u *author) register(id string, next func()) {
	u.n++
	mark := fmt.Sprintf("%s-%d", u.cfg.name, u.n)
	job := workload.Job(u.Rand, id, map[string]string{u.cfg.mark: mark})
	if u.cfg.volumesAndServices {
		workload.AddVolumes(u.Rand, job)
		workload.AddServices(u.Rand, job)
	}
	if u.cfg.autoscaling {
		workload.AddScaling(job)
	}
	u.write(sending(msg.JobRegister, msg.JobRegisterRequest{Job: job}), func(err error) {
		switch {
		case err == nil:
			u.marks[id] = append(u.marks[id], mark)
			u.stopped[id] = false
		case errtext.NoAddress.In(err): // expected: the address range is deliberately small
		default:
			u.Fail("%s cannot register %s: %v", u.cfg.name, id, err)
		}
		next()
	})
}

func (u *author) deregister(id string, purge bool, next func()) {
	u.write(sending(msg.JobDeregister, msg.JobDeregisterRequest{JobID: id, Purge: purge}), func(err error) {
		if err == nil {
			u.stopped[id] = true
		}
		if purge {
			u.marks[id] = nil
		}
		next()
	})
}

// scale changes the count of an autoscaled group.
func (u *author) scale(id string, next func()) {
	job := u.cfg.state().Job(model.DefaultNamespace, id)
	if job == nil {
		next()
		return
	}
	group := job.TaskGroups[u.Rand.IntN(len(job.TaskGroups))]
	if !group.Autoscaled() {
		next()
		return
	}
	count := u.Rand.Int64N(workload.MaxAutoscaled + 1)
	u.write(sending(msg.JobScale, msg.JobScaleRequest{JobID: id, Group: group.Name, Count: &count, EnforceIndex: true, JobModifyIndex: job.JobModifyIndex}),
		func(error) { next() })
}

// stopOne stops a single allocation of a job, so that it is replaced.
func (u *author) stopOne(id string, next func()) {
	var pick string
	for a := range u.cfg.state().AllocsByJob(model.DefaultNamespace, id) {
		if !a.Terminal() && (pick == "" || u.Chance(0.3)) {
			pick = a.ID
		}
	}
	if pick == "" {
		next()
		return
	}
	u.write(sending(msg.AllocStop, msg.AllocStopRequest{AllocID: pick}), func(error) { next() })
}

// sending returns one attempt at a write. Each attempt sends its own copy of the request, with the given request id.
func sending[Req, Resp any](method rpc.Method[Req, Resp], request Req) func(context.Context, rpc.Caller, string) error {
	return func(ctx context.Context, to rpc.Caller, rid string) error {
		r := request
		reflect.ValueOf(&r).Elem().FieldByName("RequestID").SetString(rid)
		_, err := method.Call(ctx, to, &r)
		return err
	}
}
