// Package readiness determines which groups of a job are waiting for their dependencies, which are their stated links.
//
//   - A group without a live instance waits to start (ToStart) while one of its dependencies is not met.
//   - A running group waits to be updated (ToUpdate) if the same job update changed a group that it depends on,
//     until the new version of that group meets the condition.
//   - No other group waits.
//
// Contract and invariants:
//
//   - A group with a live instance never waits to start. Failed and lost instances are replaced and new ones are
//     added, whatever has happened to its dependencies since. A short outage of a dependency must not keep a
//     service from recovering.
//   - Nothing is ever stopped because of a dependency.
//   - The result is a pure function of the state and a time. If a dependency will be met just by time passing,
//     Wait.At says when. In all other cases the result only changes when the job, a job it depends on, or their
//     allocations change, or a node is deleted.
//
// Example:
//
//	for group, wait := range readiness.WaitingGroups(state, job, now) {
//		fmt.Println(group, wait.For) // web [waits until group db of job postgres is healthy: 1 of 3]
//	}
package readiness

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxReasons limits the length of Wait.For.
const maxReasons = 8

// State is the part of the cluster state that this package reads.
type State interface {
	links.State
	// AllocsByJob returns all allocations of a job, each with its Job set.
	AllocsByJob(namespace, id string) []*model.Allocation
	// LastRun returns the newest child of a periodic job, or nil.
	LastRun(parent *model.Job) *model.Job
	Node(id string) *model.Node
	// MayServe is false for the replica of a database.
	MayServe(*model.Allocation) bool
}

// Wait is what a group waits for.
type Wait struct {
	Kind reconcile.Wait
	For  []string  // descriptions for users; at least one
	At   time.Time // when a dependency may be met just by time passing; zero for never
	// OnOwnJob is set if one of the unmet dependencies is a group of the same job.
	OnOwnJob bool
}

// WaitingGroups returns the groups of a job that are waiting, by name, or nil if there are none.
func WaitingGroups(s State, job *model.Job, now time.Time) map[string]*Wait {
	if !links.HasStated(job) || job.Stop || job.IsTemplate() {
		return nil
	}
	r := &reader{state: s, job: job, now: now}
	var out map[string]*Wait
	for _, g := range job.TaskGroups {
		if w := r.group(g); len(w.For) > 0 {
			seq.Put(&out, g.Name, w)
		}
	}
	return out
}

// Stalled reports whether nothing of a batch job runs, while some of its groups wait for others of its own.
func Stalled(job *model.Job, allocs []*model.Allocation, waits map[string]*Wait) bool {
	isLive := func(a *model.Allocation) bool { return !a.ClientTerminal() }
	waitsForOwn := seq.Any(maps.Values(waits), func(w *Wait) bool { return w.OnOwnJob })
	return waitsForOwn && job.Type == model.JobTypeBatch && !slices.ContainsFunc(allocs, isLive)
}

// Kinds reduces each group's dependency wait to just its kind, which is the form that reconcile.Input takes.
func Kinds(waits map[string]*Wait) map[string]reconcile.Wait {
	out := make(map[string]reconcile.Wait, len(waits))
	for name, w := range waits {
		out[name] = w.Kind
	}
	return out
}

// reader evaluates the dependencies of one job. It loads the allocations of each job only once.
type reader struct {
	state  State
	job    *model.Job
	now    time.Time
	allocs map[model.NamespacedID]map[string][]*model.Allocation // by group
	// confirmed is set after a reboot, and reports whether an instance's stored status is up to date. If it is nil,
	// the state is trusted.
	confirmed func(*model.Allocation) bool
}

// groupAllocs returns the allocations of a group, without those of an earlier job with the same id.
func (r *reader) groupAllocs(job *model.Job, group string) []*model.Allocation {
	id := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	byGroup, read := r.allocs[id]
	if !read {
		byGroup = make(map[string][]*model.Allocation)
		for _, a := range r.state.AllocsByJob(job.Namespace, job.ID) {
			if a.Job == nil || a.Job.CreateIndex == job.CreateIndex {
				byGroup[a.TaskGroup] = append(byGroup[a.TaskGroup], a)
			}
		}
		seq.Put(&r.allocs, id, byGroup)
	}
	return byGroup[group]
}

// group returns what a group is waiting for.
func (r *reader) group(g *model.TaskGroup) *Wait {
	w := &Wait{Kind: reconcile.ToStart}
	if g.Count <= 0 {
		return w
	}
	for _, a := range r.groupAllocs(r.job, g.Name) {
		if !a.Terminal() {
			w.Kind = reconcile.ToUpdate
		}
	}
	if w.Kind == reconcile.ToUpdate {
		r.updates(w, g)
		return w
	}
	for _, l := range links.Before(r.state, r.job, g) {
		if l.Dependency == nil || !r.released(g, l.Dependency) {
			r.link(w, l)
		}
	}
	return w
}

// released reports whether a dependency is a migration of a later release, for a service that has run before. A release updates
// the service only after its migration, so one that runs or has failed must not keep the earlier code from starting again.
func (r *reader) released(g *model.TaskGroup, d *model.Dependency) bool {
	id := r.job.DependencyTarget(d)
	gate := r.state.Job(id.Namespace, id.ID)
	isOwnGate := gate != nil && gate.Meta[apps.MetaRevision] != "" && gate.RunsToCompletion() && apps.NameOf(gate) == apps.NameOf(r.job)
	return isOwnGate && !r.job.RunsToCompletion() && (r.job.Stable || len(r.groupAllocs(r.job, g.Name)) > 0)
}

// updates adds to w the groups of the same job that must be updated before g.
func (r *reader) updates(w *Wait, g *model.TaskGroup) {
	before := links.GroupsBefore(r.job, g.Name)
	if len(before) == 0 {
		return
	}
	older := map[uint64]*model.Job{} // older versions whose instances must be replaced
	for _, a := range r.groupAllocs(r.job, g.Name) {
		if !a.Terminal() && a.JobVersion != r.job.Version && older[a.JobVersion] == nil && reconcile.Changed(a.Job, r.job, g.Name) {
			older[a.JobVersion] = a.Job
		}
	}
	for _, t := range r.job.TaskGroups {
		if before[t.Name] == "" {
			continue
		}
		for _, v := range older {
			if reconcile.Find(v, t.Name) != nil && reconcile.Changed(v, r.job, t.Name) {
				c := r.count(r.job, t, before[t.Name], true)
				c.addUnmet(w, fmt.Sprintf("is updated after group %s, until that is %s in its new version", t.Name, before[t.Name]))
				break
			}
		}
	}
}

// link adds to w what a stated link waits for.
func (r *reader) link(w *Wait, l links.Link) {
	if l.Dependency != nil {
		r.dependency(w, l.Dependency, l.Optional)
	} else {
		r.provider(w, l)
	}
}

// dependency adds to w a description of each unmet part of a depends_on block.
func (r *reader) dependency(w *Wait, d *model.Dependency, isOptional bool) {
	id := r.job.DependencyTarget(d)
	own := r.job.IsLocalDependency(d)
	name := r.job.DependencyText(d)
	target := r.job
	if !own {
		target = r.state.Job(id.Namespace, id.ID)
	}
	isPeriodic := !own && target != nil && target.Periodic != nil && !target.IsParameterized()
	if isPeriodic {
		target, name = r.state.LastRun(target), "the last run of "+name
	}
	why := "it has not run yet"
	if target != nil || !isPeriodic {
		why = obstacle(target, d)
	}
	until := "waits until " + name + " is " + d.Asks()
	if why != "" {
		if r.confirmed == nil && !isOptional {
			w.add(until + ": " + why)
		}
		return
	}
	for _, g := range target.DependencyGroups(d) {
		if isOptional && r.hasFailed(target, g) {
			continue
		}
		c := r.count(target, g, d.Asks(), false)
		w.OnOwnJob = w.OnOwnJob || own && c.have < c.want
		if d.GroupName() == "" {
			c.addUnmet(w, "waits until group "+g.Name+" of "+name+" is "+d.Asks())
		} else {
			c.addUnmet(w, until)
		}
	}
}

// obstacle says why a job, which may be nil, cannot meet a dependency as it is, or returns "".
func obstacle(target *model.Job, d *model.Dependency) string {
	switch {
	case target == nil:
		return "there is no such job yet"
	case target.Stop:
		return "the job is stopped"
	case target.IsTemplate():
		return "the job only launches others, and has no instances of its own"
	case len(target.DependencyGroups(d)) == 0:
		return "the job has no such group"
	}
	if message, hint := target.ConditionProblem(d.Asks()); message != "" {
		return message + ": write " + hint
	}
	return ""
}

// hasFailed reports whether an instance of a group's present version has crashed, or fails a check.
func (r *reader) hasFailed(job *model.Job, g *model.TaskGroup) bool {
	return slices.ContainsFunc(r.groupAllocs(job, g.Name), func(a *model.Allocation) bool {
		fails := a.ClientStatus == model.ClientFailed || verdict.Reported(a).Fails()
		return fails && !a.ServerTerminal() && !outdated(a, job)
	})
}

func (w *Wait) add(text string) {
	if len(w.For) < maxReasons {
		w.For = append(w.For, text)
	}
}

// count is how many instances meet a condition, and how many must.
type count struct {
	have, want int
	at         time.Time // when the next instance will meet the condition just by time passing
}

func (c count) addUnmet(w *Wait, text string) {
	if c.have >= c.want {
		return
	}
	w.add(fmt.Sprintf("%s: %d of %d", text, c.have, c.want))
	if !c.at.IsZero() && (w.At.IsZero() || c.at.Before(w.At)) {
		w.At = c.at
	}
}

// count counts the instances of a group that meet a condition, each name at most once. If the parameter present is
// true, outdated instances do not count. For a system job, the required number is the number of nodes that have an
// instance.
func (r *reader) count(job *model.Job, g *model.TaskGroup, condition string, present bool) count {
	system := job.Type == model.JobTypeSystem || job.Type == model.JobTypeSysbatch
	c := count{want: g.Count}
	if apps.Replicated(job) {
		c.want = verdict.Wanted(job, g)
	}
	names := make(map[string]bool)
	for _, a := range r.groupAllocs(job, g.Name) {
		if condition == model.ConditionCompleted && r.isOwed(a, job) {
			names[a.NodeID] = names[a.NodeID] || false
		}
		if a.ServerTerminal() || !system && a.Index() >= g.Count || !r.state.MayServe(a) {
			continue
		}
		name := a.Name
		if system {
			name = a.NodeID
		}
		if a.ClientStatus != model.ClientLost && a.ClientStatus != model.ClientUnknown {
			names[name] = names[name] || false
		}
		ok, at := r.meets(a, job, g, condition, present)
		if ok {
			names[name] = true
		} else if !at.IsZero() && (c.at.IsZero() || at.Before(c.at)) {
			c.at = at
		}
	}
	for _, ok := range names {
		if ok {
			c.have++
		}
	}
	if system && g.Count > 0 {
		c.want = max(1, len(names))
	}
	if r.confirmed != nil && job.RunsToCompletion() {
		c.want = len(names) // garbage-collected instances have already finished
	}
	return c
}

// LastDependencyChange returns when an allocation that a group depends on last changed, or zero if there is none.
// If begun is true, meaning that the group has begun to run, only dependencies within its own job count.
func LastDependencyChange(s State, job *model.Job, g *model.TaskGroup, begun bool) time.Time {
	newest := int64(0)
	look := func(id model.NamespacedID, on func(group string) bool) {
		for _, a := range s.AllocsByJob(id.Namespace, id.ID) {
			if on(a.TaskGroup) {
				newest = max(newest, a.ModifyTime)
			}
		}
	}
	if before := links.GroupsBefore(job, g.Name); len(before) > 0 {
		look(model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, func(group string) bool { return before[group] != "" })
	}
	for _, l := range links.Stated(job, g) {
		for _, p := range l.Providers(s) {
			if !begun && !l.LeadsTo(job) {
				look(model.NamespacedID{Namespace: p.Job.Namespace, ID: p.Job.ID}, func(group string) bool { return group == p.Group.Name })
			}
		}
	}
	if newest == 0 {
		return time.Time{}
	}
	return time.Unix(0, newest).UTC()
}

// HasDeferredWork reports whether an evaluation deferred any work because of a dependency.
func HasDeferredWork(e *model.Evaluation) bool {
	return seq.Any(maps.Values(e.FailedTGAllocs), func(m *model.AllocationMetric) bool { return m != nil && len(m.Waits) > 0 })
}

// OnlyDependenciesBlock reports whether all the work that an evaluation left undone is waiting for dependencies, so that free
// capacity would not help. A metric with NodePool set means that a placement was attempted and failed too, even if
// there were no nodes at all.
func OnlyDependenciesBlock(e *model.Evaluation) bool {
	for _, m := range e.FailedTGAllocs {
		if m == nil || len(m.Waits) == 0 || m.NodePool != "" {
			return false
		}
	}
	return len(e.FailedTGAllocs) > 0
}
