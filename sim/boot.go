package sim

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/coldstart"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
)

// powerFails crashes all servers and nodes. When it is undone, the machines come back at random times.
func powerFails(w *world) func() {
	crashAll(w)
	for _, n := range w.nodes {
		n.reboot()
	}
	return func() {
		for _, s := range w.servers {
			w.After(w.Between(0, 5*time.Second), s.up)
		}
		for _, n := range w.nodes {
			w.After(w.Between(0, 15*time.Second), n.up)
		}
	}
}

// openGate starts the production coldstart.Gate, which makes allocations wait for their dependencies after a
// reboot.
func (n *node) openGate() {
	n.power.powerOn(n.w.Now, n.disk.boot != nil)
	at := n.ticks().Add(n.power.bootedAt.Sub(n.w.Now))
	n.gate = coldstart.New(coldstart.Config{
		Ask: n.mayBegin, Tell: n.tell, Keep: n.disk.putBoot, Now: func() time.Duration { return n.ticks().Sub(at) }, Rest: n.rest, Logger: quiet,
	}, n.disk.contents(), n.power.bootID())
	life, gate := n.life, n.gate
	life.After(0, func() { life.Spawn(func(ctx context.Context) { _ = gate.Run(ctx) }) })
}

func (n *node) rest(ctx context.Context, d time.Duration) error {
	life := n.life
	_, err := engine.Await(ctx, func(done func(struct{})) { life.After(max(d, 0), func() { done(struct{}{}) }) })
	return err
}

// mayBegin asks whether allocations may start after a reboot. The request goes to the node's server, which asks
// the leader.
func (n *node) mayBegin(ctx context.Context, r *msg.NodeMayBeginRequest) (*msg.NodeMayBeginResponse, error) {
	ss := n.session
	if ss == nil {
		return nil, model.Errorf(model.CodeUnavailable, "no server is known")
	}
	var resp *msg.NodeMayBeginResponse
	err, cut := engine.Await(ctx, func(done func(error)) {
		n.w.Call(n.name, ss.s.name, func(reply func(error)) {
			ss.srv.Run(func() {
				ss.s.ask(func(ctx context.Context, at *server) (err error) {
					got, err := msg.NodeMayBegin.Call(ctx, at.rpc.Caller(), r)
					if err == nil {
						resp = got
					}
					return err
				}, reply)
			})
		}, done)
	})
	if cut != nil {
		return nil, cut
	}
	return resp, err
}

// tell makes an allocation check again whether it may start.
func (n *node) tell(id, _ string) {
	n.life.After(0, func() {
		if r := n.runners[id]; r != nil {
			r.report(false)
			r.settle()
		}
	})
}

// misses reports whether the runner still does not know, for one of its tasks, whether it survived the reboot.
func (r *runner) misses() bool {
	return slices.ContainsFunc(r.tasks, func(in *instance) bool { return in.missed })
}

// found records that the runner now knows whether the i-th task survived the reboot. An allocation that is still running need
// not wait for its dependencies.
func (r *runner) found(i int) {
	if !r.tasks[i].missed {
		return
	}
	r.tasks[i].missed = false
	if r.misses() {
		return
	}
	for i := range r.tasks {
		if t, s := r.core.Task(i); t.Lifecycle == nil && s.Up() {
			r.n.gate.Open(r.id)
		}
	}
	r.report(true)
}

// waitedAfterBoot is the Report counter of main tasks with dependencies that were restarted after a reboot.
const waitedAfterBoot = "begun in order after a boot"

// ended records the end of a running process, whatever the cause.
func (n *node) ended(p *proc) {
	if !p.ended {
		n.w.checks.pulse.ended(p.alloc, n.w.Now)
	}
}

// again checks that an allocation's first main task after a reboot starts only once its group's dependencies are
// running, or after MaxWait.
func (c *checks) again(n *node, r *runner, p *proc) {
	c.pulse.began(p.alloc)
	t, _ := r.core.Task(taskIndex(r, p.task))
	up := c.w.Now.Sub(n.power.bootedAt)
	if t.Lifecycle != nil || !n.power.firstAfterReboot(r.id) || up > coldstart.MaxWait-10*time.Second { // the margin allows for differences between the clocks
		return
	}
	waits, why := c.Again(r.id, func(id string) bool { return c.pulse.ranSince(id, n.power.bootedAt) })
	if why != "" {
		c.w.Fail("%s starts %s again %s after its boot, and %s", n.name, p.id, up, why)
	}
	if waits {
		c.waited++
	}
}
