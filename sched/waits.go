package sched

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// followWindow is how far apart delayed replacements may be and still share one evaluation. The earliest of them is
// delayed by up to this much.
const followWindow = time.Second

// scheduleFollowUps creates delayed evaluations of the job: for failed instances with a reschedule delay, and for
// the next step of a rolling update.
func (p *process) scheduleFollowUps(out *reconcile.Output) {
	p.followFailed(out.Later)
	var at time.Time
	for _, g := range out.Groups {
		roll := g.NextStep
		if p.filled[g.Group.Name] && !g.NextStepIfPlaced.IsZero() {
			roll = g.NextStepIfPlaced
		}
		if !roll.IsZero() && (at.IsZero() || roll.Before(at)) {
			at = roll
		}
	}
	if again := out.ReevaluateAt; !again.IsZero() && (at.IsZero() || again.Before(at)) {
		at = again
	}
	if at.IsZero() {
		return
	}
	for _, e := range p.delayedEvals() {
		if e.TriggeredBy == model.TriggerRollingUpdate && !e.WaitUntil.After(at.Add(followWindow)) {
			p.eval.NextEval = e.ID // reuse that evaluation; if it runs too early, it schedules another
			return
		}
	}
	next := p.newEval(model.TriggerRollingUpdate, at)
	next.StatusDescription = "replaces the next instances of an older version"
	if at.Equal(out.ReevaluateAt) {
		next.StatusDescription = "looks at what stateful instances wait for"
	}
	p.eval.NextEval = next.ID
}

// maxWaits limits how many waiting stateful instances an evaluation's description lists.
const maxWaits = 8

// describeOrdinalWaits puts the reasons why instances of stateful groups are waiting into the evaluation's description.
func (p *process) describeOrdinalWaits(out *reconcile.Output) {
	var waits []string
	for _, g := range out.Groups {
		waits = append(waits, g.Waits...)
	}
	p.ordinalWaits = waits
	if len(waits) == 0 || p.eval.Status != model.EvalComplete {
		return
	}
	if more := len(waits) - maxWaits; more > 0 {
		waits = append(slices.Clone(waits[:maxWaits]), fmt.Sprintf("%d more wait", more))
	}
	p.eval.StatusDescription = model.OrdinalWaitPrefix + strings.Join(waits, "; ")
}

// delayedEvals returns the job's other pending evaluations whose WaitUntil is in the future.
func (p *process) delayedEvals() []*model.Evaluation {
	return seq.Select(p.state.EvalsByJob(p.eval.Namespace, p.eval.JobID), func(e *model.Evaluation) bool {
		return e.Status == model.EvalPending && e.ID != p.eval.ID && e.WaitUntil.After(p.env.Now)
	})
}

// followFailed schedules evaluations for the allocations that need one later, such as failed ones with a reschedule
// delay. Allocations that are due close together share an evaluation.
func (p *process) followFailed(list []reconcile.Followup) {
	if len(list) == 0 {
		p.cancelDisconnectTimers()
		return
	}
	due, late := make(map[string]*model.Evaluation), make(map[string]*model.Evaluation)
	for _, e := range p.delayedEvals() {
		due[e.ID] = e
	}
	fits := func(l reconcile.Followup) bool { // whether the follow-up runs in time; if too early, it schedules another
		e := due[l.Alloc.FollowupEvalID]
		return e != nil && !e.WaitUntil.After(l.At.Add(followWindow))
	}
	for _, l := range list {
		if e := due[l.Alloc.FollowupEvalID]; e != nil {
			late[e.ID] = e
		}
	}
	for _, l := range list {
		if fits(l) {
			delete(late, l.Alloc.FollowupEvalID)
		}
	}
	p.cancel(late, "what it was to look at is due earlier")
	list = slices.DeleteFunc(slices.Clone(list), fits)
	slices.SortFunc(list, func(a, b reconcile.Followup) int {
		if c := a.At.Compare(b.At); c != 0 {
			return c
		}
		return strings.Compare(a.Alloc.ID, b.Alloc.ID)
	})
	for len(list) > 0 {
		n := 1
		for n < len(list) && !list[n].At.After(list[0].At.Add(followWindow)) {
			n++
		}
		e := p.newEval(model.TriggerRetryFailed, list[n-1].At)
		e.StatusDescription = list[0].Description
		for _, l := range list[:n] {
			p.plan.Stops = append(p.plan.Stops, &model.PlanStop{ID: l.Alloc.ID, FollowupEvalID: e.ID, KeepDesired: true})
		}
		list = list[n:]
	}
}

// cancelDisconnectTimers cancels the evaluations that wait for a batch job's lost_after, once all its allocations are back.
// They would keep the finished job pending.
func (p *process) cancelDisconnectTimers() {
	isUnknown := func(a *model.Allocation) bool { return a.ClientStatus == model.ClientUnknown }
	if p.job == nil || !p.job.RunsToCompletion() || slices.ContainsFunc(p.allocs, isUnknown) {
		return
	}
	timers := map[string]*model.Evaluation{}
	for _, e := range p.delayedEvals() {
		if e.StatusDescription == reconcile.DescDisconnected {
			timers[e.ID] = e
		}
	}
	p.cancel(timers, "the allocations are back")
}

// cancel cancels follow-up evaluations.
func (p *process) cancel(evals map[string]*model.Evaluation, why string) {
	for _, id := range seq.SortedKeys(evals) {
		over := *evals[id]
		over.Status, over.StatusDescription = model.EvalCancelled, why
		over.ModifyTime = p.env.Now.UnixNano()
		p.plan.NewEvals = append(p.plan.NewEvals, &over)
	}
}

// newEval adds a pending evaluation of the job to the plan.
func (p *process) newEval(trigger string, at time.Time) *model.Evaluation {
	e := &model.Evaluation{
		ID: p.ids.next(), Namespace: p.eval.Namespace, JobID: p.eval.JobID, JobModifyIndex: p.eval.JobModifyIndex,
		Priority: p.eval.Priority, Type: p.eval.Type, TriggeredBy: trigger, Status: model.EvalPending,
		WaitUntil: at, PreviousEval: p.eval.ID,
		CreateTime: p.env.Now.UnixNano(), ModifyTime: p.env.Now.UnixNano(),
	}
	if p.job != nil {
		e.JobModifyIndex = p.job.JobModifyIndex
		e.Priority = p.job.Priority
		e.Type = p.job.Type
	}
	p.plan.NewEvals = append(p.plan.NewEvals, e)
	return e
}

// block leaves one blocked evaluation behind if something could not be placed. It reuses the job's existing one, or
// else this evaluation if it was blocked before, and otherwise creates a new one.
func (p *process) block() {
	if len(p.failed) == 0 && !p.deferred {
		return
	}
	if p.isStuck() {
		p.endRun()
		return
	}
	blocked := p.blocked()
	blocked.Status = model.EvalBlocked
	// The job may have changed since the evaluation was blocked. Use its current priority, which decides what it
	// may preempt and therefore which changes wake it.
	blocked.JobModifyIndex = p.job.JobModifyIndex
	blocked.Priority = p.job.Priority
	blocked.Type = p.job.Type
	blocked.StatusDescription = p.blockedFor()
	blocked.WaitUntil, blocked.Gang = time.Time{}, ""
	// Copy the failures, so that the blocked evaluation can explain its wait even after the original evaluation is garbage collected.
	blocked.FailedTGAllocs, blocked.QueuedAllocations = p.eval.FailedTGAllocs, p.eval.QueuedAllocations
	for _, e := range p.plan.NewEvals {
		if e.Status == model.EvalComplete { // a finished max_partial timer must not cancel the blocked evaluation
			e.BlockedEval = blocked.ID
		}
	}
	blocked.SnapshotIndex = p.state.Index()
	blocked.ModifyTime = p.env.Now.UnixNano()
	blocked.ClassEligibility = make(map[string]bool)
	blocked.EscapedComputedClass = false
	for _, k := range p.failed {
		classes, escaped := k.ClassEligibility()
		for class, ok := range classes {
			blocked.ClassEligibility[class] = blocked.ClassEligibility[class] || ok
		}
		blocked.EscapedComputedClass = blocked.EscapedComputedClass || escaped
	}
}

// isStuck reports whether the remaining groups of a batch job can never start: each waits for another of the job, and nothing runs,
// or will be tried again.
func (p *process) isStuck() bool {
	isPending := func(e *model.Evaluation) bool { return e.Status == model.EvalPending }
	goesOn := len(p.plan.Groups) > 0 || len(p.failed) > 0 || slices.ContainsFunc(p.plan.NewEvals, isPending)
	if goesOn || !readiness.Stalled(p.job, p.allocs, p.waits) || len(p.delayedEvals()) > 0 {
		return false
	}
	return !seq.Any(maps.Keys(p.eval.FailedTGAllocs), func(group string) bool { return p.waits[group] == nil || !p.waits[group].OnOwnJob })
}

// endRun leaves nothing waiting for a job that is stuck, which makes it dead. A forced reschedule of its failed group takes it up again.
func (p *process) endRun() {
	groups := strings.Join(seq.Abridge(seq.SortedKeys(p.eval.FailedTGAllocs), maxReasons), ", ")
	p.eval.StatusDescription = "the run has failed, and these groups do not start: " + groups
	for name := range p.eval.FailedTGAllocs {
		p.eval.QueuedAllocations[name] = 0
	}
	p.eval.FailedTGAllocs = nil
}

// blockedFor returns the status description of a blocked evaluation.
func (p *process) blockedFor() string {
	var list []string
	if len(p.gangShortfalls) > 0 {
		list = append(list, strings.Join(p.gangShortfalls, "; ")+": waits for nodes or resources that let all be placed")
	} else if len(p.failed) > 0 {
		list = append(list, "waits for nodes or resources that let the rest be placed")
	}
	for _, g := range p.job.TaskGroups {
		if m := p.eval.FailedTGAllocs[g.Name]; m != nil && len(m.Waits) > 0 {
			list = append(list, "group "+g.Name+" "+m.Waits[0])
		}
	}
	return strings.Join(seq.Abridge(list, maxReasons), "; ")
}

// maxReasons limits how many reasons a blocked evaluation's description lists.
const maxReasons = 4

func (p *process) blocked() *model.Evaluation {
	for _, e := range p.state.EvalsByJob(p.eval.Namespace, p.eval.JobID) {
		if e.Status != model.EvalBlocked || e.ID == p.eval.ID {
			continue
		}
		same := *e
		same.PreviousEval = p.eval.ID
		p.plan.NewEvals = append(p.plan.NewEvals, &same)
		p.eval.BlockedEval = same.ID
		return &same
	}
	if p.eval.TriggeredBy == model.TriggerQueuedAllocs {
		return p.eval
	}
	e := p.newEval(model.TriggerQueuedAllocs, time.Time{})
	p.eval.BlockedEval = e.ID
	return e
}
