package broker

import (
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
)

// place says which queue or set an entry is in.
type place uint8

const (
	placeFresh      place = iota // observed, but not queued until the next step, which knows the time
	placeDelayed                 // waiting for its WaitUntil or retry backoff
	placeWaiting                 // queued as its job's next evaluation (jobQueue.head)
	placeRunning                 // delivered to a worker
	placeBlocked                 // nothing could be placed; waits for a change
	placeSuperseded              // to be canceled, because a newer evaluation of the job covers it
	placeDead                    // to be failed: it was tried too often
)

// entry tracks one pending or blocked evaluation.
type entry struct {
	eval  *model.Evaluation
	job   *jobQueue
	place place
	due   time.Time // if delayed, when it becomes ready; if running, when it times out
	by    string    // if superseded, the ID of the newer evaluation
	wake  bool      // if blocked, whether a change may have unblocked it
	lane  *lane     // if ready or running, the lane in which it competes for room, or nil
	pos   int       // index in the heap it is in, -1 for none
}

// jobKey names a job.
type jobKey struct{ namespace, id string }

// jobQueue holds a job's evaluations, grouped by the queue that they are in.
type jobQueue struct {
	key     jobKey
	size    int // number of the job's entries in all queues
	head    *entry
	running *entry
	blocked *entry
}

// newer tells whether a was created after b; ids break ties.
func newer(a, b *model.Evaluation) bool {
	if a.CreateIndex != b.CreateIndex {
		return a.CreateIndex > b.CreateIndex
	}
	return a.ID > b.ID
}

// entryHeap is a heap of entries that know their position in it.
type entryHeap struct {
	items []*entry
	less  func(a, b *entry) bool
}

// byUrgency orders ready entries: priority first, then age.
func byUrgency(a, b *entry) bool {
	if a.eval.Priority != b.eval.Priority {
		return a.eval.Priority > b.eval.Priority
	}
	return newer(b.eval, a.eval)
}

// ordered returns the entries oldest first, so that the broker's output is deterministic.
func ordered(set map[*entry]struct{}) []*entry {
	list := slices.Collect(maps.Keys(set))
	slices.SortFunc(list, func(a, b *entry) int {
		if newer(b.eval, a.eval) {
			return -1
		}
		return 1
	})
	return list
}

// byDue orders entries by due time. IDs break ties, to keep the order deterministic.
func byDue(a, b *entry) bool {
	if !a.due.Equal(b.due) {
		return a.due.Before(b.due)
	}
	return a.eval.ID < b.eval.ID
}

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (h *entryHeap) Len() int           { return len(h.items) }
func (h *entryHeap) Less(i, j int) bool { return h.less(h.items[i], h.items[j]) }

func (h *entryHeap) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	h.items[i].pos, h.items[j].pos = i, j
}

func (h *entryHeap) Push(x any) {
	e := x.(*entry)
	e.pos = len(h.items)
	h.items = append(h.items, e)
}

func (h *entryHeap) Pop() any {
	last := len(h.items) - 1
	e := h.items[last]
	h.items[last] = nil
	h.items = h.items[:last]
	e.pos = -1
	return e
}

func (h *entryHeap) add(e *entry) { heap.Push(h, e) }

func (h *entryHeap) first() *entry {
	if len(h.items) == 0 {
		return nil
	}
	return h.items[0]
}

func (h *entryHeap) remove(e *entry) {
	if e.pos >= 0 {
		heap.Remove(h, e.pos)
	}
}
