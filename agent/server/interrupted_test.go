package server_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/operation"
)

// The faults. A machine loses its power just before a step. The leader hands over when the step first waits, and ends when the step
// has done its work but is not recorded, so the step is repeated from both points.
const (
	leaderEnds = "leader ends"
	nodeAway   = "node away"
	nodeGone   = "node gone"
	cancelled  = "cancelled" // by the user, once the step has done its work
)

// absence is how long a machine is away, or gone before the user says so. Its node counts as down by then.
const absence = 10 * time.Second

// registeredSteps returns the steps of all kinds of operations.
func registeredSteps(t *testing.T) map[string][]string {
	steps := map[string][]string{}
	inVirtualTime(t, func(t *testing.T) {
		newSite(t, 1, func(_ *cluster, kind *operations.Kind) {
			steps[kind.Name] = seq.Map(kind.Steps, func(s operations.Step) string { return s.Name })
		})
	})
	return steps
}

func TestEveryKindHasAScenario(t *testing.T) {
	for kind := range registeredSteps(t) {
		if !slices.ContainsFunc(scenarios, func(sc scenario) bool { return sc.kind == kind && sc.steps == nil }) {
			t.Errorf("no scenario interrupts all steps of %s: add one to scenarios_test.go", kind)
		}
	}
}

// TestInterruptions tries every fault at every step of every operation.
func TestInterruptions(t *testing.T) {
	tier.CI(t)
	registered := registeredSteps(t)
	for _, sc := range scenarios {
		steps := registered[sc.kind]
		if sc.steps != nil {
			steps = sc.steps
		}
		for _, step := range steps {
			faults := []string{leaderEnds, nodeAway, nodeGone}
			if slices.Contains(sc.cancellable, step) {
				faults = append(faults, cancelled)
			}
			for _, fault := range faults {
				name := strings.TrimSpace(sc.kind+" "+sc.variant) + "/" + step + "/" + fault
				runBubble(t, name, func(t *testing.T) {
					if err := (&interruption{scenario: sc, step: step, fault: fault}).run(t); err != nil {
						t.Error(err)
					}
				})
			}
		}
	}
}

// interruption is one case.
type interruption struct {
	*site
	scenario
	step, fault string
	// before and after are what the user has if the operation is undone, and if it is done.
	before, after picture
	// was is the disk of db at the start.
	was disk

	armed, handedOver atomic.Bool
	struck            atomic.Pointer[blow]
}

// blow is a fault that has happened. Only those of nodes have a machine.
type blow struct {
	at      time.Time
	machine *fakeMachine
}

// intercept puts the fault into the step.
func (in *interruption) intercept(c *cluster, kind *operations.Kind) {
	at := slices.IndexFunc(kind.Steps, func(s operations.Step) bool { return s.Name == in.step })
	if kind.Name != in.kind || at < 0 {
		return
	}
	step := kind.Steps[at].Run
	kind.Steps[at].Run = func(ctx context.Context, run *operations.Run) error {
		if in.fault == nodeAway || in.fault == nodeGone {
			in.strike(c)
			return step(ctx, run)
		}
		err := step(ctx, run)
		switch {
		case !in.armed.Load() || ctx.Err() != nil:
		case !retry.Transient(err):
			in.strike(c)
			<-ctx.Done()
		case in.fault == leaderEnds && !in.handedOver.Swap(true):
			_ = c.host.TransferLeadership(ctx, followers(in.servers)[0].id) // the term's end may come before the answer
		}
		return err
	}
}

// strike causes the fault, once.
func (in *interruption) strike(lead *cluster) {
	if !in.armed.Swap(false) {
		return
	}
	b := &blow{at: time.Now()}
	defer in.struck.Store(b)
	if in.fault == cancelled {
		if _, err := msg.OperationCancel.Call(in.ctx, in.call, &msg.OperationCancelRequest{ID: in.last(in.kind).ID}); err != nil {
			in.t.Error(err)
		}
		return
	}
	if in.fault == leaderEnds {
		in.region.fail(lead.id, true)
		in.running.Go(lead.stop)
		return
	}
	in.locked(func() {
		b.machine = in.machines[in.victim(in.site)]
		b.machine.powerOff()
	})
	if in.fault == nodeAway {
		in.later(absence, b.machine.powerOn)
	}
}

func (in *interruption) run(t *testing.T) error {
	servers := 1 // each costs time
	if in.fault == leaderEnds {
		servers = 3
	}
	in.site = newSite(t, servers, in.intercept)
	in.open(in.replicated)
	start := in.prepare(in.site)
	in.before = in.picture()
	in.after = in.before
	in.locked(func() { in.was = *in.diskOf(in.volume()) })
	if in.effect != nil {
		in.effect(&in.after)
	}
	in.armed.Store(true)
	start()
	op, declared := in.last(in.kind), false
	verdict := in.watch(op)
	in.until("all operations have ended", func() bool {
		all := in.operations()
		if op.Status.Active() {
			op = seq.Find(slices.Values(all), func(now *operation.Operation) bool { return now.ID == op.ID })
			verdict = in.watch(op)
		}
		if in.fault == nodeGone && !declared {
			declared = in.declareLost()
			return false
		}
		if declared && in.failsToRecover() {
			verdict = errors.New(describe(in.last("node lost")))
		}
		return verdict != nil || !slices.ContainsFunc(all, func(op *operation.Operation) bool { return op.Status.Active() })
	})
	t.Log(describe(op))
	if verdict != nil {
		return verdict
	}
	return in.judgeEnd(op)
}

// declareLost runs steppe node lost once the machine has been gone for a while.
func (in *interruption) declareLost() bool {
	b := in.struck.Load()
	due := b != nil && time.Since(b.at) > absence
	if due {
		ask(in.site, msg.NodeLost, &msg.NodeLostRequest{Machine: b.machine.Name})
	}
	return due
}

// failsToRecover reports whether steppe node lost has failed, other than for a new database that has no backup yet.
func (in *interruption) failsToRecover() bool {
	op := in.last("node lost")
	return op.Status == operation.Failed && !(in.makesDatabase && strings.Contains(describe(op), "no replica, standby or backup"))
}

// watch looks at the operation, for the last time when that has ended.
func (in *interruption) watch(op *operation.Operation) error {
	switch {
	case op.Kind == kindRelease && op.Step == in.step:
		in.strike(in.leader())
	case op.Status.Active():
		covers := func(sc scenario) bool {
			return sc.kind == op.Kind && (sc.steps == nil || slices.Contains(sc.steps, op.Step))
		}
		if !slices.ContainsFunc(scenarios, covers) { // the statuses of a release have no registry
			in.fail("no scenario interrupts a %s at %s", op.Kind, op.Step)
		}
	case in.struck.Load() == nil:
		in.fail("it has ended without reaching the step")
	case op.Status == operation.Done:
		return in.judgeClaim()
	case strings.Contains(op.Failure, "exit code 2"):
		return fmt.Errorf("it has not waited for a server that was starting: %s", describe(op))
	case in.fault == leaderEnds && !slices.Contains(in.mayFail, in.step):
		return fmt.Errorf("it has not outlived its leader: %s", describe(op))
	}
	return nil
}

// judgeClaim checks an "ok", once. Nothing has to run on a machine that has had no time to start.
func (in *interruption) judgeClaim() error {
	if got := in.picture(); got != in.after {
		return fmt.Errorf("it is done, but the site has %+v instead of %+v", got, in.after)
	}
	if b := in.struck.Load(); b.machine != nil && time.Since(b.at) <= absence {
		return nil
	}
	err := in.trouble()
	if err == nil && !in.keepsServer {
		in.locked(func() { err = in.unreachable() })
	}
	if err == nil && in.check != nil {
		in.locked(func() { err = in.check(in) })
	}
	if err != nil {
		return fmt.Errorf("it is done, but %w", err)
	}
	return nil
}

// unreachable names a database that works, but whose name does not lead its apps to it yet. The caller has the lock.
func (s *site) unreachable() error {
	snap := s.state()
	for job := range snap.JobsIn(model.DefaultNamespace) {
		for _, name := range apps.DatabasesOf(job) {
			if db := s.serving(snap, snap.Job(job.Namespace, name)); db != nil && !db.passes() {
				return fmt.Errorf("%s cannot reach %s, whose check has not passed", job.ID, name)
			}
		}
	}
	return nil
}

// judgeEnd lets the site get over the fault, with the commands that the operations name. It must then be wholly as before or as after.
func (in *interruption) judgeEnd(op *operation.Operation) error {
	said := strings.Join(seq.Map(in.operations(), describe), "\n")
	in.takeAdvice(said)
	in.until("the site serves", func() bool { return in.trouble() == nil })
	var allowed []picture
	forkIsLost := in.kind == "fork" && in.fault == nodeGone // its data has no backup
	if op.Status != operation.Done || forkIsLost {
		allowed = append(allowed, in.before)
	}
	if in.fault != cancelled && !strings.Contains(strings.ToLower(op.Failure), "nothing was") {
		allowed = append(allowed, in.after)
	}
	if in.fault == nodeGone && strings.Contains(said, "from its backup. Writes after") { // the operation's own writes may be among them
		unsaved := in.after
		unsaved.Rows, unsaved.Aside = in.before.Rows, in.before.Aside
		allowed = append(allowed, unsaved)
	}
	if got := in.picture(); !slices.Contains(allowed, got) {
		return fmt.Errorf("in the end the site has %+v, want one of %+v:\n%s", got, allowed, said)
	}
	return nil
}

// takeAdvice runs the commands that the operations have named as the way out.
func (in *interruption) takeAdvice(said string) {
	s, names := in.site, func(command string) bool { return strings.Contains(said, command) }
	if names("steppe job start web") {
		job := s.state().Job(model.DefaultNamespace, "web").Copy()
		job.Stop = false
		ask(s, msg.JobRegister, &msg.JobRegisterRequest{Job: job})
		in.after.Code = in.before.Code
	}
	if names("steppe db reopen db") {
		ask(s, msg.DatabaseReopen, new(theDatabase))
		s.complete("db reopen")
	}
	if names("steppe db delete next") {
		ask(s, msg.DatabaseDelete, &msg.DatabaseDeleteRequest{Name: "next"})
		s.complete("db delete")
	}
	if names("steppe var delete " + importSource) {
		ask(s, msg.VariableDelete, &msg.VariableRequest{Path: importSource})
	}
	gone := in.struck.Load().machine
	isStranded := func(v *model.HostVolume) bool { return v.NodeID == gone.ID }
	if names("With -empty") && seq.Any(s.state().Volumes(state.Range{}), isStranded) {
		ask(s, msg.NodeLost, &msg.NodeLostRequest{Machine: gone.Name, Request: loss.Request{Empty: true}})
		s.complete("node lost")
		if in.after.Uses == "db" { // a finished copy may be lost before its first backup, but not the app's data
			in.after.Copy = "nothing"
		}
	}
}
