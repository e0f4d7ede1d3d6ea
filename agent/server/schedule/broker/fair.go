package broker

import (
	"cmp"
	"maps"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxCompeting bounds the competing evaluations that workers have at once. Each takes whatever room is free when it is
	// decided, so a long line of them would take what becomes free meanwhile, out of turn.
	maxCompeting = 16
	// Every rotation-th turn goes to the namespace that has had none for longest. Otherwise work that never fits could keep
	// all workers busy, because its namespace's share never grows.
	rotation = 8
)

// lane holds the work of one namespace that waits for room.
type lane struct {
	namespace string
	weight    float64
	// waiting has the evaluations that have found no room, also while they are tried again.
	waiting map[*entry]struct{}
	// priorities counts those by their priority. lowest is the lowest priority of the batch work that the lane has seen, or 0.
	priorities map[int]int
	lowest     int
	ready      entryHeap
	running    int
	// waking is the highest priority of the blocked evaluations that are about to become ready, or 0.
	waking   int
	lastTurn uint64
}

// fairness orders the work of namespaces that compete for room. It does nothing while at most one has to wait, and that at one priority.
type fairness struct {
	shares
	lanes map[string]*lane
	less  func(a, b *entry) bool
	// held has the holds on each namespace, as of the last refresh.
	held map[string][]hold
	// ready and running are the sums of all lanes.
	ready, running int
	turns          uint64
}

// lacksRoom reports whether an evaluation stands for instances that have fitted on no node.
func lacksRoom(eval *model.Evaluation) bool {
	if eval.TriggeredBy != model.TriggerQueuedAllocs {
		return false
	}
	for _, m := range eval.FailedTGAllocs {
		if m != nil && m.NodesExhausted > 0 {
			return true
		}
	}
	return metHold(eval)
}

func (f *fairness) track(e *entry) {
	if !lacksRoom(e.eval) {
		return
	}
	l := f.lanes[e.eval.Namespace]
	if l == nil {
		l = &lane{namespace: e.eval.Namespace, weight: 1, waiting: map[*entry]struct{}{}, priorities: map[int]int{}, ready: entryHeap{less: f.less}}
		f.lanes[l.namespace] = l
	}
	l.waiting[e] = struct{}{}
	l.priorities[e.eval.Priority]++
	l.see(e.eval)
}

func (l *lane) see(eval *model.Evaluation) {
	if eval.Type == model.JobTypeBatch {
		l.lowest = min(cmp.Or(l.lowest, eval.Priority), eval.Priority)
	}
}

// hasUrgent reports whether work waits that is more urgent than some batch work of the same namespace.
func (l *lane) hasUrgent() bool {
	return l.lowest > 0 && seq.Any(maps.Keys(l.priorities), func(priority int) bool { return priority > l.lowest })
}

// forget is for an entry that is in no heap any more.
func (f *fairness) forget(e *entry) {
	l := f.lanes[e.eval.Namespace]
	if l == nil {
		return
	}
	if e.lane != nil && e.place == placeRunning {
		l.running--
		f.running--
	}
	if _, waits := l.waiting[e]; waits {
		l.priorities[e.eval.Priority]--
		if l.priorities[e.eval.Priority] == 0 {
			delete(l.priorities, e.eval.Priority)
		}
	}
	delete(l.waiting, e)
}

func (f *fairness) isContended() bool {
	return len(f.lanes) > 1 || seq.Any(maps.Values(f.lanes), (*lane).hasUrgent)
}

// refresh must come before any decision of a step.
func (f *fairness) refresh(now time.Time, snap *state.Snapshot) {
	for _, l := range f.lanes {
		l.weight, l.waking = snap.Namespace(l.namespace).Weight(), 0
		if len(l.waiting)+l.ready.Len()+l.running == 0 {
			delete(f.lanes, l.namespace)
		}
	}
	f.held = nil
	if f.isContended() {
		f.measure(snap)
		f.held = f.holds(now, snap)
	}
}

// admit queues a ready entry if it competes for room, and reports whether it does. New work of a namespace that already waits
// competes too, and so does all its batch work, whose next instances are placed when earlier ones end. Repairs of services never do.
func (f *fairness) admit(e *entry) bool {
	l := f.lanes[e.eval.Namespace]
	if l == nil {
		return false
	}
	l.see(e.eval)
	if !f.isContended() {
		return false
	}
	_, waits := l.waiting[e]
	isNew := e.eval.TriggeredBy == model.TriggerJobRegister || e.eval.TriggeredBy == model.TriggerPeriodicJob
	goesOn := e.eval.Type == model.JobTypeBatch && e.eval.TriggeredBy != model.TriggerJobDeregister
	if !waits && !isNew && !goesOn {
		return false
	}
	e.lane = l
	l.ready.add(e)
	f.ready++
	return true
}

// claim is a lane's weighted share, with the work that is being decided. The smallest goes first.
func (f *fairness) claim(l *lane) float64 { return f.dominant(l.namespace, l.running) / l.weight }

// next returns the competing entry whose turn it is, or nil, and whether it may be delivered now.
func (f *fairness) next(enabled func(jobType string) bool) (best *entry, mayGo bool) {
	if f.ready == 0 {
		return nil, false
	}
	rotates := f.turns%rotation == rotation-1
	for _, l := range f.lanes {
		if e := l.ready.first(); e != nil && enabled(e.eval.Type) && (best == nil || f.precedes(e, best, rotates)) {
			best = e
		}
	}
	if best == nil || f.running >= maxCompeting {
		return best, false
	}
	for _, l := range f.lanes {
		isOnItsWay := l.waking > 0 && l.ready.Len() == 0 && !rotates
		if isOnItsWay && cmp.Or(cmp.Compare(best.eval.Priority, l.waking), cmp.Compare(f.claim(l), f.claim(best.lane))) < 0 {
			return best, false
		}
	}
	return best, true
}

func (f *fairness) precedes(a, b *entry, rotates bool) bool {
	x, y := a.lane, b.lane
	order := cmp.Or(cmp.Compare(f.claim(x), f.claim(y)), cmp.Compare(x.running, y.running))
	if rotates {
		order = cmp.Compare(x.lastTurn, y.lastTurn)
	}
	if a.eval.Priority != b.eval.Priority || order == 0 {
		return byUrgency(a, b)
	}
	return order < 0
}

// begin counts an entry that has left its lane for a worker.
func (f *fairness) begin(e *entry) {
	f.turns++
	f.running++
	e.lane.running++
	e.lane.lastTurn = f.turns
}
