package watch

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// An all-or-nothing group that stays incomplete past max_partial counts as a violation only after this many more log entries
// and this much more time, because there may be no leader, and plans may be lost.
const (
	lateEntries = 300
	lateTime    = 2 * time.Minute
)

// gangs holds the history of all-or-nothing groups that the checks need and the state does not record.
type gangs struct {
	partial map[gangKey]since
	placed  map[gangKey]int // placements per gang in the current log entry
	touched map[gangKey]bool
	// whole counts the placements of all-or-nothing groups, and disbanded the instances that were stopped because their group was incomplete.
	whole, disbanded int
	stopped          map[gangKey][]*model.Allocation // allocations that the current entry stopped because their gang was partial
}

type gangKey struct{ namespace, job, group string }

// since records when an all-or-nothing group became incomplete.
type since struct {
	index uint64
	real  int64 // virtual time; see Watch.real
}

func newGangs() gangs {
	return gangs{partial: map[gangKey]since{}, placed: map[gangKey]int{}, touched: map[gangKey]bool{}, stopped: map[gangKey][]*model.Allocation{}}
}

// gang records a change to an allocation of an all-or-nothing group. An allocation that is stopped because the group is
// incomplete may be from a job version that had no gang block yet.
func (c *Watch) gang(before, after *model.Allocation) {
	key := gangKey{after.Namespace, after.JobID, after.TaskGroup}
	if before != nil && !before.ServerTerminal() && after.ServerTerminal() {
		switch after.DesiredDescription {
		case reconcile.DescGangPartial:
			c.gangs.stopped[key] = append(c.gangs.stopped[key], after)
			fallthrough
		case reconcile.DescGangBroken:
			c.gangs.touched[key] = true
			c.gangs.disbanded++
		}
	}
	if g := reconcile.Find(after.Job, after.TaskGroup); g == nil || g.Gang == nil {
		return
	}
	c.gangs.touched[key] = true
	if before == nil {
		c.gangs.placed[key]++
	}
}

// muster checks the all-or-nothing groups that a log entry touched. A placement must make its group complete, except for
// instances that were lost after the plan was made.
func (c *Watch) muster() {
	snap := c.store.Snapshot()
	for key := range c.gangs.touched {
		m := musterOf(snap, key)
		if c.gangs.placed[key] > 0 {
			c.gangs.whole++
			delete(c.gangs.partial, key)
			if why := m.unexplained(snap); why != "" {
				c.fail("entry %d places %d instances of gang %v, which has %d of %d then: %s", snap.Index(), c.gangs.placed[key], key, m.there, m.size, why)
			}
		}
		if !m.partial() {
			delete(c.gangs.partial, key)
		} else if _, known := c.gangs.partial[key]; !known {
			c.gangs.partial[key] = since{snap.Index(), c.real}
		}
		if stopped := c.gangs.stopped[key]; lacksNothing(snap, key, stopped) {
			c.fail("entry %d stops %d instances of gang %v as the rest of it, but nothing was missing", snap.Index(), len(stopped), key)
		}
	}
	clear(c.gangs.stopped)
	clear(c.gangs.touched)
	clear(c.gangs.placed)
	for key, from := range c.gangs.partial {
		m := musterOf(snap, key)
		over := time.Duration(c.real - from.real)
		if m.partial() && over > m.allowed+lateTime && snap.Index() > from.index+lateEntries {
			c.fail("gang %v has %d of %d instances for %s, max_partial is %s%s",
				key, m.there, m.size, over, m.allowed, EvalsOf(snap, snap.Job(key.namespace, key.job)))
		}
		if m.partial() && int64(over) > soonTime && snap.Index() > from.index+soonEntries && !pending(snap, key) {
			c.fail("gang %v has %d of %d instances for %s, and nobody will look%s", key, m.there, m.size, over, EvalsOf(snap, snap.Job(key.namespace, key.job)))
		}
	}
}

// pending reports whether a gang's job has an evaluation that is ready to run or delayed.
func pending(snap *state.Snapshot, key gangKey) bool {
	return seq.Any(snap.EvalsByJob(key.namespace, key.job), func(e *model.Evaluation) bool { return e.Status == model.EvalPending })
}

// roll is the membership of an all-or-nothing group (a gang). Its size is the smaller of two counts: the current job's, and
// that of the newest version that a live instance runs. Instances of an earlier version keep running until they are replaced if
// none of them is missing, and otherwise only for max_partial. An instance is present if any of its allocations is live, or has
// completed the work of the newest version. Canaries from before the group became a gang do not count.
type roll struct {
	key               gangKey
	live, there, size int
	allowed           time.Duration
	newest            map[int]*model.Allocation // by instance index: a present allocation, or else the newest
	placed            *model.Allocation         // the newest live allocation
	latest            *model.Job                // the newest job version that a live allocation runs
}

func musterOf(snap *state.Snapshot, key gangKey) *roll {
	m := &roll{key: key, newest: map[int]*model.Allocation{}}
	var all, live []*model.Allocation
	for a := range snap.AllocsByJob(key.namespace, key.job) {
		if a.TaskGroup != key.group || a.IsCanary() {
			continue
		}
		all = append(all, a)
		if a.Terminal() {
			continue
		}
		live = append(live, a)
		if m.placed == nil || a.CreateIndex > m.placed.CreateIndex {
			m.placed = a
		}
	}
	now := reconcile.Find(snap.Job(key.namespace, key.job), key.group)
	if len(live) == 0 || now == nil || now.Gang == nil {
		return m
	}
	m.latest = latestOf(live)
	m.live = len(live)
	m.allowed = now.Gang.MaxPartial
	m.size = min(reconcile.Find(m.latest, key.group).Count, now.Count)
	there := func(a *model.Allocation) bool { return a != nil && (!a.Terminal() || completed(a, m.latest)) }
	for _, a := range all {
		if now := m.newest[a.Index()]; there(a) || !there(now) && (now == nil || a.CreateIndex > now.CreateIndex) {
			m.newest[a.Index()] = a
		}
	}
	for i := range m.size {
		if there(m.newest[i]) {
			m.there++
		}
	}
	return m
}

// latestOf returns the newest job version among the given allocations.
func latestOf(allocs []*model.Allocation) *model.Job {
	return slices.MaxFunc(allocs, func(a, b *model.Allocation) int {
		return cmp.Or(cmp.Compare(a.Job.CreateIndex, b.Job.CreateIndex), cmp.Compare(a.Job.Version, b.Job.Version))
	}).Job
}

// completed reports whether a batch allocation has successfully done the work of the given job version.
func completed(a *model.Allocation, of *model.Job) bool {
	return !a.ServerTerminal() && a.ClientStatus == model.ClientComplete && a.Job.Type == model.JobTypeBatch &&
		a.Job.CreateIndex == of.CreateIndex && !reconcile.Changed(a.Job, of, a.TaskGroup)
}

// lacksNothing reports whether an all-or-nothing group that a log entry stops as incomplete was in fact complete. It counts the
// stopped instances and those that had finished when the plan was made.
func lacksNothing(snap *state.Snapshot, key gangKey, stopped []*model.Allocation) bool {
	j := snap.Job(key.namespace, key.job)
	now := reconcile.Find(j, key.group)
	decided := uint64(0)
	for e := range snap.EvalsByJob(key.namespace, key.job) {
		if e.ModifyIndex == snap.Index() && e.SnapshotIndex > 0 && (decided == 0 || e.SnapshotIndex < decided) {
			decided = e.SnapshotIndex
		}
	}
	if len(stopped) == 0 || now == nil || j.JobModifyIndex > decided {
		return false
	}
	latest := latestOf(stopped)
	there := map[int]bool{}
	for _, a := range stopped {
		there[a.Index()] = true
	}
	for a := range snap.AllocsByJob(key.namespace, key.job) {
		if a.TaskGroup == key.group && a.ModifyIndex <= decided && completed(a, latest) {
			there[a.Index()] = true
		}
	}
	size := min(reconcile.Find(latest, key.group).Count, now.Count)
	if slices.ContainsFunc(stopped, func(a *model.Allocation) bool { return !reconcile.Changed(a.Job, j, key.group) }) {
		size = now.Count // an in-place update would have moved the gang to the newest version
	}
	for i := range size {
		if !there[i] {
			return false
		}
	}
	return true
}

func (m *roll) partial() bool { return m.live > 0 && m.there < m.size }

// unexplained describes an instance that is missing from a just-placed all-or-nothing group, and was not lost after the plan
// was made. It returns "" if there is none.
func (m *roll) unexplained(snap *state.Snapshot) string {
	if !m.partial() {
		return ""
	}
	decided := uint64(0)
	if e := snap.Eval(m.placed.EvalID); e != nil {
		decided = e.SnapshotIndex
	}
	for i := range m.size {
		a := m.newest[i]
		if a == nil || a.Terminal() && a.ModifyIndex <= decided && !completed(a, m.latest) {
			return fmt.Sprintf("nothing of index %d", i)
		}
	}
	return ""
}

// Torn describes an all-or-nothing group that is still incomplete at the end of a run, or returns "".
func Torn(snap *state.Snapshot) string {
	for j := range snap.Jobs(state.Range{}) {
		for _, g := range j.TaskGroups {
			if g.Gang == nil || j.Stop {
				continue
			}
			if m := musterOf(snap, gangKey{j.Namespace, j.ID, g.Name}); m.partial() {
				return fmt.Sprintf("gang %s of %s has %d of %d instances%s", g.Name, j.ID, m.there, m.size, EvalsOf(snap, j))
			}
		}
	}
	return ""
}
