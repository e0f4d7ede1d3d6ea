package broker

import (
	"container/heap"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
)

const (
	// MaxAttempts bounds how often an evaluation is delivered without progress. With backoff that takes about ten
	// seconds, which outlasts transient failures but still reports the failure while a user is watching.
	MaxAttempts = 8
	// backoffMin and backoffMax bound the wait between attempts. The first retry usually follows a conflict with
	// another plan, and needs almost no wait.
	backoffMin = 20 * time.Millisecond
	backoffMax = 4 * time.Second
	// AnswerTimeout is how long a worker may take for an evaluation. It is far longer than any scheduling and
	// commit, so it only expires if the work was lost.
	AnswerTimeout = time.Minute
	// FollowUpDelay is how long after an evaluation has used up its attempts the job is evaluated again.
	FollowUpDelay = time.Minute
	// MaxWakes bounds how many blocked evaluations one step wakes, most urgent first. Freed capacity usually
	// serves only a few, and the rest are woken after those have been processed.
	MaxWakes = 256
	// MaxCommandEvals bounds the evaluations of one command, so that it stays
	// far below the size limit of a log entry.
	MaxCommandEvals = 1024
)

// Broker is the leader component that queues evaluations for the workers. Its methods must not be called
// concurrently.
type Broker struct {
	evals map[string]*entry
	jobs  map[jobKey]*jobQueue
	fresh []*entry

	delayed entryHeap
	ready   entryHeap
	running entryHeap
	counts  [placeDead + 1]int

	superseded map[*entry]struct{}
	dead       map[*entry]struct{}
	idle       map[*entry]struct{} // blocked evaluations whose job has a newer blocked one
	blocked    blockedTable
	fair       fairness
	heldUntil  time.Time // when the first hold on a blocked evaluation ends, or zero
	paused     bool
	held       bool                      // scheduling is paused after a snapshot restore (see RestoreHold)
	enabled    func(jobType string) bool // see Enable
}

// New makes an empty broker. Reset loads it from the state.
func New() *Broker {
	b := &Broker{enabled: func(string) bool { return true }}
	b.clear()
	return b
}

func (b *Broker) clear() {
	*b = Broker{
		evals:      make(map[string]*entry),
		jobs:       make(map[jobKey]*jobQueue),
		superseded: make(map[*entry]struct{}),
		dead:       make(map[*entry]struct{}),
		idle:       make(map[*entry]struct{}),
		delayed:    entryHeap{less: byDue},
		ready:      entryHeap{less: b.leavesFirst},
		enabled:    b.enabled,
		running:    entryHeap{less: byDue},
		blocked:    newBlockedTable(),
		fair:       fairness{lanes: make(map[string]*lane), less: b.leavesFirst},
	}
}

// Enable chooses the job types whose evaluations are delivered to workers. Evaluations of other types stay queued, without
// using up their delivery attempts. Reset does not change this choice.
func (b *Broker) Enable(enabled func(jobType string) bool) {
	b.enabled = enabled
	heap.Init(&b.ready)
	for _, l := range b.fair.lanes {
		heap.Init(&l.ready)
	}
}

// enqueue makes an entry ready for a worker.
func (b *Broker) enqueue(e *entry) {
	if !b.fair.admit(e) {
		b.ready.add(e)
	}
}

// dequeue takes an entry out of the ready ones, if it is among them.
func (b *Broker) dequeue(e *entry) {
	if e.lane == nil {
		b.ready.remove(e)
	} else if e.pos >= 0 {
		e.lane.ready.remove(e)
		b.fair.ready--
	}
}

// leavesFirst orders ready entries. Disabled types come last, so that they do not block the others.
func (b *Broker) leavesFirst(x, y *entry) bool {
	if x.eval.Type != y.eval.Type && b.enabled(x.eval.Type) != b.enabled(y.eval.Type) {
		return b.enabled(x.eval.Type)
	}
	return byUrgency(x, y)
}

// Name implements loop.Component.
func (b *Broker) Name() string { return "broker" }

// Reads implements loop.Component.
func (b *Broker) Reads() []state.Table {
	return []state.Table{state.TableEvals, state.TableNodes, state.TableAllocs, state.TableJobs, state.TableConfig, state.TableVolumes, state.TableCSIVolumes}
}

// Reset implements loop.Component.
func (b *Broker) Reset(snap *state.Snapshot) {
	b.clear()
	config := snap.SchedulerConfig()
	b.observeConfig(config)
	b.blocked.allAt = max(config.ModifyIndex, snap.TableIndex(state.TableVolumes), snap.TableIndex(state.TableCSIVolumes))
	for n := range snap.Nodes(state.Range{}) {
		b.blocked.observeNode(n.ID, n, n.ModifyIndex)
	}
	blocked := false
	for e := range snap.EvalsByStatus(model.EvalBlocked) {
		if !blocked {
			// Capacity freed while there was no leader shows only in the allocations. Reading them all is
			// worthwhile only if an evaluation is blocked.
			b.blocked.readHistory(snap)
			for job := range snap.Jobs(state.Range{}) {
				if job.HasStatefulGroup() { // its priority may have been lowered, making its allocations preemptible
					b.blocked.allAt = max(b.blocked.allAt, job.JobModifyIndex)
				}
			}
			blocked = true
		}
		b.track(e)
	}
	for e := range snap.EvalsByStatus(model.EvalPending) {
		b.track(e)
	}
}

// Observe implements loop.Component.
func (b *Broker) Observe(changes []state.Change) {
	for i := range changes {
		c := &changes[i]
		switch c.Table {
		case state.TableEvals:
			after, _ := c.After.(*model.Evaluation)
			b.observeEval(c.Key, after)
		case state.TableNodes:
			after, _ := c.After.(*model.Node)
			b.blocked.observeNode(c.Key, after, c.Index)
			b.fair.total = amounts{}
		case state.TableAllocs:
			before, after := state.Rows[model.Allocation](c)
			b.blocked.observeAlloc(before, after, c.Index)
			b.fair.observeAlloc(before, after, c.Index)
		case state.TableJobs:
			before, after := state.Rows[model.Job](c)
			if before != nil && after != nil && after.Priority < before.Priority {
				// A job's new priority also applies to its allocations that stay at an older version, for example
				// those that a partitioned update skips. They may have become preemptible.
				b.blocked.observeAll(c.Index)
			}
		case state.TableVolumes, state.TableCSIVolumes:
			b.blocked.observeAll(c.Index)
		case state.TableConfig:
			if after, ok := c.After.(*model.SchedulerConfiguration); ok {
				b.observeConfig(after)
				b.blocked.observeAll(c.Index)
			}
		}
	}
}

func (b *Broker) observeConfig(config *model.SchedulerConfiguration) {
	b.held = config != nil && config.RestoreHold
	b.paused = config != nil && config.PauseEvalBroker
	b.blocked.preempts = func(jobType string) bool {
		return sched.Preempts(config, jobType)
	}
}

func (b *Broker) observeEval(id string, after *model.Evaluation) {
	if e := b.evals[id]; e != nil {
		b.drop(e)
	}
	if after != nil && (after.Status == model.EvalPending || after.Status == model.EvalBlocked) {
		b.track(after)
	}
}

// track starts tracking a pending or blocked evaluation.
func (b *Broker) track(eval *model.Evaluation) {
	if b.held && eval.TriggeredBy != model.TriggerJobDeregister {
		return // Reset picks it up when scheduling resumes after the snapshot restore
	}
	key := jobKey{eval.Namespace, eval.JobID}
	q := b.jobs[key]
	if q == nil {
		q = &jobQueue{key: key}
		b.jobs[key] = q
	}
	e := &entry{eval: eval, job: q, pos: -1, place: placeFresh}
	q.size++
	b.counts[placeFresh]++
	b.evals[eval.ID] = e
	b.fair.track(e)
	if eval.Status == model.EvalBlocked {
		b.block(e)
		return
	}
	b.fresh = append(b.fresh, e)
}

// move records which queue e is now in, and updates the counters. The caller must move e between the heaps and sets itself.
func (b *Broker) move(e *entry, to place) {
	b.counts[e.place]--
	b.counts[to]++
	e.place = to
}

// block makes e the blocked evaluation of its job. If the job has a newer blocked one, e is canceled instead.
func (b *Broker) block(e *entry) {
	b.move(e, placeBlocked)
	old := e.job.blocked
	if old != nil && newer(old.eval, e.eval) {
		e.by = old.eval.ID
		b.idle[e] = struct{}{}
		return
	}
	if old != nil {
		old.by = e.eval.ID
		b.idle[old] = struct{}{}
	}
	e.job.blocked = e
	b.blocked.add(e)
}

// drop forgets e, wherever it is.
func (b *Broker) drop(e *entry) {
	q := e.job
	delete(b.evals, e.eval.ID)
	b.counts[e.place]--
	switch e.place {
	case placeFresh:
		b.fresh = slices.DeleteFunc(b.fresh, func(other *entry) bool { return other == e })
	case placeDelayed:
		b.delayed.remove(e)
	case placeWaiting:
		b.dequeue(e)
		q.head = nil
	case placeRunning:
		b.running.remove(e)
		q.running = nil
		if q.head != nil {
			b.enqueue(q.head)
		}
	case placeBlocked:
		delete(b.idle, e)
		b.blocked.remove(e)
		if q.blocked == e {
			q.blocked = nil
		}
	case placeSuperseded:
		delete(b.superseded, e)
	case placeDead:
		delete(b.dead, e)
	}
	b.fair.forget(e)
	q.size--
	if q.size == 0 {
		delete(b.jobs, q.key)
	}
}

// Counts holds the number of evaluations in each queue.
type Counts struct{ Ready, Waiting, Running, Delayed, Blocked int }

// Counts returns the sizes of the queues. Ready evaluations wait only for a worker. Waiting ones must also wait for
// another evaluation of their job.
func (b *Broker) Counts() Counts {
	ready := b.ready.Len() + b.fair.ready
	return Counts{
		Ready:   ready,
		Waiting: b.counts[placeWaiting] + b.counts[placeFresh] - ready,
		Running: b.counts[placeRunning],
		Delayed: b.counts[placeDelayed],
		Blocked: b.counts[placeBlocked],
	}
}
