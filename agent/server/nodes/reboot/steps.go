package reboot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// progress is the operation's data.
type progress struct {
	// Left has the machines that are not back yet. The fields from Boot on are about the first.
	Left    []msg.RebootMachine
	Force   bool
	Timeout time.Duration
	// BeginBy, if set, is the end of the window, after which the operation must not begin with its only machine.
	BeginBy time.Time `json:",omitzero"`

	// Boot is the ID of the boot that is to end.
	Boot string
	// Drains is set if the operation closes the node for work. DrainedFor is the last step that has started a drain.
	Drains     bool
	DrainedFor string
	// Stopped has the groups of services that had an instance on the machine. Back is set once the machine is done.
	Stopped []stoppedGroup
	Back    bool
}

// stoppedGroup describes a group as it was before the machine was drained.
type stoppedGroup struct {
	Group group
	// Count is how many instances served or were starting.
	Count int
	// Moves is set if its instances can leave the machine, and InSync for a database whose replica could take over.
	Moves, InSync bool
}

// turn is one call of a step, for the first machine that is left.
type turn struct {
	Config
	progress
	run *operations.Run
	m   msg.RebootMachine
}

func (h *Handlers) step(do func(*turn, context.Context) error) func(context.Context, *operations.Run) error {
	return func(ctx context.Context, run *operations.Run) error {
		t := &turn{Config: h.cfg, run: run}
		if err := run.Data(&t.progress); err != nil {
			return err
		}
		if t.Back && run.Step == "check" {
			t.progress = progress{Left: t.Left[1:], Force: t.Force, Timeout: t.Timeout}
		}
		t.m = t.Left[0]
		err := do(t, ctx)
		switch {
		case err == nil:
			return nil
		case retry.Transient(err) && !t.late():
			return operations.Wait("%s: %v", t.m.Name, err)
		case retry.Transient(err):
			return fmt.Errorf("%s is not ready after %v: %s", t.m.Name, t.Timeout, err.Error())
		}
		return fmt.Errorf("%s: %w", t.m.Name, err)
	}
}

func (t *turn) late() bool { return time.Since(t.run.Began) > t.Timeout }

// status returns what a healthy machine says of itself.
func (t *turn) status(ctx context.Context, m msg.RebootMachine) (*msg.UpkeepStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, answerPatience)
	defer cancel()
	s, err := t.Order(ctx, &msg.UpkeepRequest{AgentID: m.ID})
	switch {
	case err != nil:
		return nil, operations.Wait("it does not answer: %v", err)
	case s.Trouble != "":
		return nil, operations.Wait("%s", s.Trouble)
	}
	return s, nil
}

// spare waits until the other servers can do without the machine. One or two servers never can, so there it is enough that all are healthy.
func (t *turn) spare(ctx context.Context) error {
	voters := t.Voters()
	others := seq.Select(voters, func(m msg.RebootMachine) bool { return m.ID != t.m.ID })
	if len(others) == len(voters) {
		return nil
	}
	ill := seq.Select(others, func(m msg.RebootMachine) bool {
		_, err := t.status(ctx, m)
		return err != nil
	})
	if len(ill) > 0 && 2*(len(others)-len(ill)) <= len(voters) {
		return operations.Wait("the servers would have no majority during its restart: first repair or remove %s", strings.Join(namesOf(ill), " "))
	}
	return nil
}

// fitness returns the status of the machine, if it can reboot now.
func (t *turn) fitness(ctx context.Context) (*msg.UpkeepStatus, error) {
	s, err := t.status(ctx, t.m)
	if err != nil {
		return nil, err
	}
	if why := cmp.Or(s.Refusal, s.RebootRefusal); why != "" {
		return nil, errors.New(why)
	}
	return s, t.spare(ctx)
}

func (t *turn) check(ctx context.Context) error {
	if !t.BeginBy.IsZero() && !t.Now().Before(t.BeginBy) {
		return errors.New("the window has ended")
	}
	s, err := t.fitness(ctx)
	if err != nil {
		return err
	}
	snap := t.run.Snapshot()
	if _, err := interruptions(snap, t.m, t.Force); err != nil {
		return err
	}
	n := snap.Node(t.m.ID)
	t.Boot, t.Drains = s.Boot, n != nil && takesWork(n)
	t.noteGroups(snap)
	return t.run.Save(ctx, t.progress)
}

// noteGroups adds the groups that are new on the machine. It forgets none, because the drain stops a database's server by itself.
func (t *turn) noteGroups(snap *state.Snapshot) {
	for _, a := range work(snap, t.m.ID) {
		g := groupOf(a)
		known := slices.ContainsFunc(t.Stopped, func(s stoppedGroup) bool { return s.Group == g })
		if !known && a.Job.Type == model.JobTypeService {
			t.Stopped = append(t.Stopped, stoppedGroup{Group: g, Count: promising(snap, g, t.Now()), Moves: !stays(snap, a), InSync: inSync(snap, g)})
		}
	}
}

// awaitGroup waits until a group serves as it did before the drain.
func (t *turn) awaitGroup(s stoppedGroup) error {
	snap := t.run.Snapshot()
	job := snap.Job(s.Group.Namespace, s.Group.Job)
	g := job.Group(s.Group.Name)
	if g == nil || verdict.Wanted(job, g) == 0 {
		return nil
	}
	if err := t.has(s.Group, "", min(s.Count, g.Count)); err != nil {
		goal := t.run.Starts()
		goal.Jobs, goal.Tolerance = []model.NamespacedID{{Namespace: job.Namespace, ID: job.ID}}, verdict.RunningApp
		p := goal.Progress(snap, t.Now())
		if p.Code == verdict.Crashed {
			return t.run.Pending(p)
		}
		t.run.Watch(p.At)
		return err
	}
	if s.InSync && apps.Replicated(job) && !inSync(snap, s.Group) {
		return operations.Wait("the replica of %s is not in sync yet: see steppe db list", hint.Qualified(job.Namespace, job.ID))
	}
	return nil
}

// setDrain starts a drain, or without a spec opens the node for work.
func (t *turn) setDrain(ctx context.Context, spec *model.DrainSpec) error {
	return t.Drain(ctx, &msg.NodeDrainRequest{
		NodeID: t.m.ID, Spec: spec, MarkEligible: spec == nil, Meta: map[string]string{"message": drainMessage},
		AcceptLoss: true, // the reboot has asked
	})
}

// ensureDrain starts the present step's drain unless it has done so, and returns the node.
func (t *turn) ensureDrain(ctx context.Context, spec *model.DrainSpec) (*model.Node, error) {
	if t.DrainedFor != t.run.Step {
		if err := t.setDrain(ctx, spec); err != nil {
			return nil, err
		}
		t.DrainedFor = t.run.Step
		if err := t.run.Save(ctx, t.progress); err != nil {
			return nil, err
		}
	}
	n := t.run.Snapshot().Node(t.m.ID)
	if n == nil || n.SchedulingEligibility == model.NodeEligible {
		return nil, errors.New("somebody has removed its node, or opened it for work again")
	}
	return n, nil
}

// drain moves the machine's work away, and waits until that serves again.
func (t *turn) drain(ctx context.Context) error {
	if !t.Drains {
		return nil
	}
	if err := t.run.Say(ctx, "%s is being drained", t.m.Name); err != nil {
		return err
	}
	if _, err := t.ensureDrain(ctx, new(model.DrainSpec)); err != nil {
		return err
	}
	snap := t.run.Snapshot()
	var waiting error
	t.noteGroups(snap)
	for _, a := range work(snap, t.m.ID) {
		if waiting == nil {
			waiting = t.mayStop(a)
		}
	}
	for _, s := range t.Stopped {
		if waiting == nil && s.Moves {
			waiting = t.awaitGroup(s)
		}
	}
	if waiting != nil && !(t.Force && t.late()) {
		return waiting
	}
	return t.run.Save(ctx, t.progress)
}

// mayStop waits until an allocation has left, or can be interrupted.
func (t *turn) mayStop(a *model.Allocation) error {
	snap, g := t.run.Snapshot(), a.Job.Group(a.TaskGroup)
	if pull := a.AwaitedPull(); pull != nil && pull.Error != "" {
		return operations.Wait("%s stays, because its image cannot be pulled: %s", a.Name, pull.Error)
	}
	if !stays(snap, a) {
		return operations.Wait("%s has not left: see steppe explain %s", a.Name, a.JobID)
	}
	if what := dataWork(snap, a); what != "" {
		return operations.Wait("%s, and needs %s", what, a.JobID)
	}
	if g.DisruptionBudget == nil {
		return nil
	}
	return t.has(groupOf(a), t.m.ID, g.DisruptionBudget.Keeps(g.Count))
}

func (t *turn) has(g group, exceptNode string, want int) error {
	got, short := available(t.run.Snapshot(), g, exceptNode, t.Now())
	switch {
	case got >= want:
		return nil
	case short.Code == "":
		return operations.Wait("%s.%s needs %d available instances, and has %d", g.Job, g.Name, want, got)
	}
	return operations.Wait("%s.%s needs %d available instances, and has %d; %s", g.Job, g.Name, want, got, short)
}

// stop ends the remaining tasks in good order.
func (t *turn) stop(ctx context.Context) error {
	if !t.Drains {
		return nil
	}
	if t.Floats != nil && t.Floats(t.m.ID) && time.Since(t.run.Began) < floatPatience {
		return operations.Wait("the floating address has not moved")
	}
	n, err := t.ensureDrain(ctx, &model.DrainSpec{Deadline: -1})
	if err == nil && n.DrainStrategy != nil {
		return operations.Wait("its last tasks have not ended")
	}
	return err
}

func (t *turn) reboot(ctx context.Context) error {
	if err := t.spare(ctx); err != nil {
		return err
	}
	if len(t.Left) == 1 { // the shutdown may interrupt the command, which must not cancel anything then
		if err := t.run.MakeFinal(ctx); err != nil {
			return err
		}
	}
	if err := t.run.Say(ctx, "%s reboots", t.m.Name); err != nil {
		return err
	}
	_, err := t.Order(ctx, &msg.UpkeepRequest{AgentID: t.m.ID, Op: msg.UpkeepReboot, Boot: t.Boot})
	return err
}

func (t *turn) boot(ctx context.Context) error {
	s, err := t.status(ctx, t.m)
	if err == nil && s.Boot == t.Boot {
		return operations.Wait("it has not restarted")
	}
	return err
}

func (t *turn) open(ctx context.Context) error {
	if n := t.run.Snapshot().Node(t.m.ID); !t.Drains || n == nil || n.SchedulingEligibility == model.NodeEligible {
		return nil
	}
	return t.setDrain(ctx, nil)
}

// reopen opens the node for work, and waits for the instances that could not move.
func (t *turn) reopen(ctx context.Context) error {
	if err := t.open(ctx); err != nil {
		return err
	}
	for _, s := range t.Stopped {
		if err := t.awaitGroup(s); err != nil && !(s.Moves && t.Force) {
			return err
		}
	}
	if err := t.run.AwaitNodes(ctx); err != nil {
		return err
	}
	if err := t.run.Say(ctx, "%s is back", t.m.Name); err != nil {
		return err
	}
	if len(t.Left) > 1 {
		t.run.Continue("check")
	}
	t.Back = true
	return t.run.Save(ctx, t.progress)
}

// undo opens the node for work, but not while it may be about to go down.
func (t *turn) undo(ctx context.Context) error {
	if t.run.Cancelled && t.run.Step == msg.RebootStepBoot {
		if err := t.boot(ctx); err != nil && !t.late() {
			return err
		}
	}
	if err := t.open(ctx); err != nil {
		return fmt.Errorf("it may still be closed for work; run steppe node drain -disable %s: %w", t.m.Name, err)
	}
	return t.run.Say(ctx, "To go on later: steppe node reboot %s", strings.Join(namesOf(t.Left), " "))
}
