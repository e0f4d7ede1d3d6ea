package sim

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/client/coldstart"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
)

// powerFails ends everything everywhere. When there is power again, one machine is up
// after the other.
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

// openGate is production's: what depends on others waits after a boot.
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

// mayBegin asks the server of the session, which asks the leader.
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

// tell has an allocation look again whether it may begin.
func (n *node) tell(id, _ string) {
	n.life.After(0, func() {
		if r := n.runners[id]; r != nil {
			r.report(false)
			r.settle()
		}
	})
}

// misses tells whether it is not known yet what a boot has left of a task.
func (r *runner) misses() bool {
	for _, in := range r.tasks {
		if in.missed {
			return true
		}
	}
	return false
}

// found notes that it is known of the i-th task. What runs on does not wait for anything.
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

// waitedAfterBoot counts, in a Report, main tasks that a machine started again after a boot
// and that depend on others.
const waitedAfterBoot = "begun in order after a boot"

// ended notes the end of a process that runs, whatever ends it.
func (n *node) ended(p *proc) {
	if !p.ended {
		n.w.checks.pulse.ended(p.alloc, n.w.Now)
	}
}

// again: the first main task that a machine starts of an allocation after its boot waits
// until what its group depends on runs, or for MaxWait.
func (c *checks) again(n *node, r *runner, p *proc) {
	c.pulse.began(p.alloc)
	t, _ := r.core.Task(taskIndex(r, p.task))
	up := c.w.Now.Sub(n.power.bootedAt)
	if t.Lifecycle != nil || !n.power.firstAfterReboot(r.id) || up > coldstart.MaxWait-10*time.Second { // clocks differ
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
