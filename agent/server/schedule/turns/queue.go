package turns

import (
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
)

type group struct{ namespace, job, name string }

// turn is one allocation's request for the leader's permission to restart, in the queue of its group.
type turn struct {
	allocID string
	change  bool // the restart applies changed variables
	limit   int  // max_parallel of its job version; 0 means no limit
	tasks   int  // how many of the allocation's tasks share the permission
	held    bool
	granted chan struct{}
}

// queue holds one group's requests for permission to restart, both granted and waiting.
type queue struct {
	turns  []*turn // in order of arrival
	trials trials
}

// queues holds the queues of all groups.
type queues struct {
	snapshot func() *state.Snapshot

	mu     sync.Mutex
	groups map[group]*queue

	term  uint64 // the current term of leadership
	index uint64 // the state's index when the term began
	began time.Time
}

// begin records a term when it is first seen. It returns the time and the index at which the term began.
func (qs *queues) begin(term, index uint64) (time.Time, uint64) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if term > qs.term {
		qs.term = term
		qs.index = index
		qs.began = time.Now()
	}
	return qs.began, qs.index
}

// join queues an allocation's request to restart. If an earlier leader had granted it, it stays granted.
func (qs *queues) join(g group, r *msg.RestartTurnRequest, limit int) *turn {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.groups[g]
	if q == nil {
		q = &queue{}
		qs.groups[g] = q
	}
	i := slices.IndexFunc(q.turns, func(t *turn) bool { return t.allocID == r.AllocID && t.change == r.Change })
	if i < 0 {
		i = len(q.turns)
		q.turns = append(q.turns, &turn{allocID: r.AllocID, change: r.Change, limit: limit, granted: make(chan struct{})})
	}
	t := q.turns[i]
	t.tasks++
	if r.Held && !t.held {
		t.grant()
	}
	qs.update(g, q)
	q.advance()
	return t
}

func (qs *queues) leave(g group, t *turn) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.groups[g]
	t.tasks--
	q.turns = slices.DeleteFunc(q.turns, func(t *turn) bool { return t.tasks == 0 })
	if len(q.turns) == 0 {
		delete(qs.groups, g)
		return
	}
	qs.update(g, q)
	q.advance()
}

// review is called when a group's allocations change. It grants the waiting restart requests that can now proceed.
func (qs *queues) review(g group) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if q := qs.groups[g]; q != nil && qs.update(g, q) {
		q.advance()
	}
}

// update recomputes which of the group's instances have applied changed variables but are not yet healthy (see trials). It does
// nothing and returns false if that information is already up to date.
func (qs *queues) update(g group, q *queue) bool {
	snap := qs.snapshot()
	if q.trials.open != nil && q.trials.index == trialIndex(snap) {
		return false
	}
	q.trials = trialsOf(snap, g)
	return true
}

func (t *turn) grant() {
	t.held = true
	close(t.granted)
}

// advance grants restart requests in order of arrival. An instance that failed with changed variables blocks only the
// other restarts for changed variables, so that the group still restarts when service addresses change.
func (q *queue) advance() {
	busy := map[string]bool{}
	for id, failed := range q.trials.open {
		if !failed {
			busy[id] = true
		}
	}
	for _, t := range q.turns {
		if t.held {
			busy[t.allocID] = true
		}
	}
	for _, t := range q.turns {
		switch {
		case t.held:
		case t.limit > 0 && t.change && q.trials.stop(t.allocID):
		case t.limit == 0 || busy[t.allocID] || len(busy) < t.limit:
			busy[t.allocID] = true
			t.grant()
		}
	}
}
