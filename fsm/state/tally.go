package state

import (
	"cmp"
	"maps"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// jobRef names a job.
type jobRef struct{ namespace, id string }

// tally holds the counts from which a job's status and summary are derived. Only the writer uses it. It tracks
// every row change, including rollbacks. It is not part of the state, and a restore rebuilds it.
type tally struct {
	allocs   int // all allocations
	live     int // allocations that are not terminal
	evals    int // all evaluations
	open     int // evaluations that are not terminal
	groups   map[string]*groupTally
	children model.JobChildrenSummary
}

// groupTally counts a group's allocations by client status.
type groupTally struct {
	rows   int
	counts model.TaskGroupSummary
}

// tallyCache holds the most recently used tally, since all rows of a plan belong to one job.
type tallyCache struct {
	ref   jobRef
	tally *tally
	name  string
	group *groupTally
}

// tally returns the job's counts for updating, and notes that its status and summary must be recomputed.
func (x *Txn) tally(namespace, id string) *tally {
	if x.last.tally != nil && x.last.ref.id == id && x.last.ref.namespace == namespace {
		return x.last.tally
	}
	ref := jobRef{namespace, id}
	t := x.store.tallies[ref]
	if t == nil {
		t = x.store.initialTally(ref)
		x.store.tallies[ref] = t
	}
	if !x.staleSet[ref] {
		x.staleSet[ref] = true
		x.stale = append(x.stale, ref)
	}
	x.last = tallyCache{ref: ref, tally: t}
	return t
}

// group returns the tally of one group in t.
func (x *Txn) group(t *tally, name string) *groupTally {
	if x.last.tally == t && x.last.group != nil && x.last.name == name {
		return x.last.group
	}
	g := t.groups[name]
	if g == nil {
		g = &groupTally{}
		seq.Put(&t.groups, name, g)
	}
	if x.last.tally == t {
		x.last.name, x.last.group = name, g
	}
	return g
}

func (x *Txn) tallyAlloc(before, after *model.Allocation) {
	if before != nil {
		x.countAlloc(before, -1)
	}
	if after != nil {
		x.countAlloc(after, 1)
	}
}

func (x *Txn) countAlloc(a *model.Allocation, by int) {
	t := x.tally(a.Namespace, a.JobID)
	t.allocs += by
	if !a.Terminal() {
		t.live += by
	}
	g := x.group(t, a.TaskGroup)
	g.rows += by
	switch a.ClientStatus {
	case model.ClientPending:
		g.counts.Starting += by
	case model.ClientRunning:
		g.counts.Running += by
	case model.ClientComplete:
		g.counts.Complete += by
	case model.ClientFailed:
		g.counts.Failed += by
	case model.ClientLost:
		g.counts.Lost += by
	case model.ClientUnknown:
		g.counts.Unknown += by
	}
}

func (x *Txn) tallyEval(before, after *model.Evaluation) {
	if before != nil {
		x.countEval(before, -1)
	}
	if after != nil {
		x.countEval(after, 1)
	}
}

func (x *Txn) countEval(e *model.Evaluation, by int) {
	if e.JobID == "" {
		return
	}
	t := x.tally(e.Namespace, e.JobID)
	t.evals += by
	if !e.Terminal() {
		t.open += by
	}
}

func (x *Txn) tallyJob(before, after *model.Job) {
	x.linkJob(before, after)
	if before != nil {
		x.countJob(before, -1)
	}
	if after != nil {
		x.countJob(after, 1)
	}
}

func (x *Txn) countJob(j *model.Job, by int64) {
	x.tally(j.Namespace, j.ID)
	if x.store.origin == nil { // private copies of the store skip this; they would have to count all jobs first
		x.store.demand.Count(j, int(by))
	}
	if j.ParentID == "" {
		return
	}
	c := &x.tally(j.Namespace, j.ParentID).children
	switch j.Status {
	case model.JobStatusPending:
		c.Pending += by
	case model.JobStatusRunning:
		c.Running += by
	case model.JobStatusDead:
		c.Dead += by
	}
}

// Demand returns an upper bound on the resources that a namespace's jobs request in a region. System jobs are left out of that
// sum and returned separately. ok is false in a private copy of the store (see Fork), where the caller must read the jobs
// instead.
func (x *Txn) Demand(namespace, region string) (use tenancy.Use, system []*model.Job, ok bool) {
	if x.store.origin != nil {
		return use, nil, false
	}
	use, system = x.store.demand.Of(namespace, region)
	return use, system, true
}

// SetQueued records how many instances of each group an evaluation could not place. The counts are copied into the
// job's summary.
func (x *Txn) SetQueued(namespace, id string, queued map[string]int) {
	if x.queued == nil {
		x.queued = make(map[jobRef]map[string]int, 1)
	}
	ref := jobRef{namespace, id}
	x.queued[ref] = queued
	x.tally(namespace, id)
}

// forget resets the per-command bookkeeping.
func (x *Txn) forget() {
	x.stale = x.stale[:0]
	clear(x.staleSet)
	clear(x.queued)
	x.last = tallyCache{}
}

// settle brings the status and the summary of every job that the command
// touched up to date. A status that changes may in turn touch a parent.
func (x *Txn) settle() {
	for i := 0; i < len(x.stale); i++ {
		ref := x.stale[i]
		delete(x.staleSet, ref)
		x.last = tallyCache{}
		x.settleJob(ref)
	}
	x.forget()
}

func (x *Txn) settleJob(ref jobRef) {
	t := x.store.tallies[ref]
	job, summary := x.Job(ref.namespace, ref.id), x.JobSummary(ref.namespace, ref.id)
	if job == nil {
		if summary != nil {
			drop(x, summarySchema, summary)
		}
		if x.store.origin == nil && t.allocs == 0 && t.evals == 0 && t.children == (model.JobChildrenSummary{}) {
			delete(x.store.tallies, ref)
		}
		return
	}
	maps.DeleteFunc(t.groups, func(_ string, g *groupTally) bool { return g.rows == 0 })
	if next := summarize(job, summary, t, x.queued[ref]); next != nil {
		next.CreateIndex = cmp.Or(next.CreateIndex, x.index)
		next.ModifyIndex = x.index
		put(x, summarySchema, next)
	}
	if status := deriveStatus(job, t); status != job.Status {
		next := *job
		next.Status = status
		next.ModifyIndex = x.index
		put(x, jobSchema, &next)
	}
}

// summarize builds a job's summary from its tally, or returns nil if the current summary is still right. It covers
// the groups of the current version, and any others that still have allocations.
func summarize(job *model.Job, now *model.JobSummary, t *tally, queued map[string]int) *model.JobSummary {
	next := &model.JobSummary{JobID: job.ID, Namespace: job.Namespace, Summary: make(map[string]model.TaskGroupSummary, len(job.TaskGroups))}
	for name, g := range t.groups {
		next.Summary[name] = g.counts
	}
	for _, group := range job.TaskGroups {
		s := next.Summary[group.Name]
		if n, ok := queued[group.Name]; ok {
			s.Queued = n
		} else if now != nil {
			s.Queued = now.Summary[group.Name].Queued
		}
		next.Summary[group.Name] = s
	}
	children := t.children
	next.Children = &children
	if now == nil {
		return next
	}
	next.CreateIndex = now.CreateIndex
	if maps.Equal(now.Summary, next.Summary) && now.Children != nil && *now.Children == children {
		return nil
	}
	return next
}

// deriveStatus computes a job's status: running while it has a live allocation or an idle group, pending while it has an
// open evaluation, and otherwise dead. Periodic, parameterized and system jobs stay running until they are stopped.
func deriveStatus(job *model.Job, t *tally) string {
	switch {
	case job.IsTemplate() && !job.Stop:
		return model.JobStatusRunning
	case t.live > 0 || len(job.Idle) > 0:
		return model.JobStatusRunning
	case t.open > 0:
		return model.JobStatusPending
	case job.Stop:
		return model.JobStatusDead
	case job.Type == model.JobTypeSystem:
		return model.JobStatusRunning
	case t.evals+t.allocs > 0 || job.Status == model.JobStatusDead:
		return model.JobStatusDead
	}
	return model.JobStatusPending
}
