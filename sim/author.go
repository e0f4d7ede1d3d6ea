// This file has a user of a simulated cluster write jobs, stop them, and meddle with
// nodes and deployments, one after the other, while faults happen.
//
// Contract: it insists on each write until it knows the end of that; what it then knows to
// be written are Marks and Stopped.
//
// Example:
//
//	a := newAuthor(engine, authorConfig{Name: "u1", Jobs: []string{"s1"}, Write: write, State: truth, ...})
//	a.Begin()

package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/workload"
)

// authorConfig is what an author acts on.
type authorConfig struct {
	Name string
	Jobs []string // its own
	// Write carries a write to the leader, again and again with one request id, until
	// somebody knows how it ended.
	Write func(handle func(ctx context.Context, to rpc.Caller, rid string) error, done func(error))
	// State is the newest committed state.
	State func() *state.Snapshot
	// Node is the id of some node.
	Node func() string
	// Over tells whether the faults are; then nothing more is done.
	Over func() bool
	// Mark is the meta key under which a version carries its mark.
	Mark string
}

// author is the user.
type author struct {
	// Marks are those of acknowledged versions in order, by job.
	Marks map[string][]string
	// Stopped are the jobs that it has stopped.
	Stopped map[string]bool

	*engine.Engine
	cfg  authorConfig
	n    int
	busy bool
}

// newAuthor makes one.
func newAuthor(e *engine.Engine, cfg authorConfig) *author {
	return &author{Engine: e, cfg: cfg, Marks: map[string][]string{}, Stopped: map[string]bool{}}
}

// Busy tells whether there is a write of which the end is not known.
func (u *author) Busy() bool { return u.busy }

// Begin has the author act until the faults are over.
func (u *author) Begin() { u.After(u.Between(0, time.Second), u.act) }

func (u *author) write(handle func(ctx context.Context, to rpc.Caller, rid string) error, done func(error)) {
	u.busy = true
	u.cfg.Write(handle, func(err error) {
		u.busy = false
		done(err)
	})
}

// act does one thing and goes on when it has ended.
func (u *author) act() {
	if u.cfg.Over() {
		return
	}
	if u.cfg.State().FeatureLevel() < feature.Newest { // what is new is refused
		u.After(50*time.Millisecond, u.act)
		return
	}
	next := func() { u.After(u.Between(50*time.Millisecond, 4*time.Second), u.act) }
	id := u.cfg.Jobs[u.Rand.IntN(len(u.cfg.Jobs))]
	admin := Operator{Engine: u.Engine, Write: u.write}
	switch roll := u.Rand.IntN(100); {
	case roll < 62 || len(u.Marks[id]) == 0:
		u.register(id, next)
	case roll < 72:
		u.deregister(id, roll < 68, next)
	case roll < 82:
		u.stopOne(id, next)
	case roll < 86:
		admin.Steer(u.cfg.State(), id, next)
	case roll < 94:
		admin.Toggle(u.cfg.Node(), next)
	default:
		u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
			r := &msg.JobEvaluateRequest{WriteOptions: msg.WriteOptions{RequestID: rid}, JobID: id}
			_, err := msg.JobEvaluate.Call(ctx, to, r)
			return err
		}, func(error) { next() })
	}
}

// register writes a version of a job that carries a mark of its own.
func (u *author) register(id string, next func()) {
	u.n++
	mark := fmt.Sprintf("%s-%d", u.cfg.Name, u.n)
	job := workload.Job(u.Rand, id, map[string]string{u.cfg.Mark: mark})
	u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
		r := &msg.JobRegisterRequest{Job: job}
		r.RequestID = rid
		_, err := msg.JobRegister.Call(ctx, to, r)
		return err
	}, func(err error) {
		if err == nil {
			u.Marks[id] = append(u.Marks[id], mark)
			u.Stopped[id] = false
		} else {
			u.Fail("%s cannot register %s: %v", u.cfg.Name, id, err)
		}
		next()
	})
}

func (u *author) deregister(id string, purge bool, next func()) {
	u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
		r := &msg.JobDeregisterRequest{JobID: id, Purge: purge}
		r.RequestID = rid
		_, err := msg.JobDeregister.Call(ctx, to, r)
		return err
	}, func(err error) {
		if err == nil {
			u.Stopped[id] = true
		}
		if purge {
			u.Marks[id] = nil
		}
		next()
	})
}

// stopOne has one instance of a job started elsewhere.
func (u *author) stopOne(id string, next func()) {
	var pick string
	for a := range u.cfg.State().AllocsByJob(model.DefaultNamespace, id) {
		if !a.Terminal() && (pick == "" || u.Chance(0.3)) {
			pick = a.ID
		}
	}
	if pick == "" {
		next()
		return
	}
	u.write(func(ctx context.Context, to rpc.Caller, rid string) error {
		r := &msg.AllocStopRequest{WriteOptions: msg.WriteOptions{RequestID: rid}, AllocID: pick}
		_, err := msg.AllocStop.Call(ctx, to, r)
		return err
	}, func(error) { next() })
}
