package broker

import (
	"cmp"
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
	ready   entryHeap
	running int
	// waking is the highest priority of the blocked evaluations that are about to become ready, or 0.
	waking   int
	lastTurn uint64
}

// fairness orders the work of namespaces that compete for room. It does nothing while at most one has to wait.
type fairness struct {
	shares
	lanes map[string]*lane
	less  func(a, b *entry) bool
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
	return false
}

func (f *fairness) track(e *entry) {
	if !lacksRoom(e.eval) {
		return
	}
	l := f.lanes[e.eval.Namespace]
	if l == nil {
		l = &lane{namespace: e.eval.Namespace, weight: 1, waiting: map[*entry]struct{}{}, ready: entryHeap{less: f.less}}
		f.lanes[l.namespace] = l
	}
	l.waiting[e] = struct{}{}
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
	delete(l.waiting, e)
}

func (f *fairness) isContended() bool { return len(f.lanes) > 1 }

// refresh must come before any decision of a step.
func (f *fairness) refresh(snap *state.Snapshot) {
	for _, l := range f.lanes {
		l.weight, l.waking = snap.Namespace(l.namespace).Weight(), 0
		if len(l.waiting)+l.ready.Len()+l.running == 0 {
			delete(f.lanes, l.namespace)
		}
	}
	if f.isContended() {
		f.measure(snap)
	}
}

// admit queues a ready entry if it competes for room, and reports whether it does. New work of a namespace that already waits
// competes too. Stops and repairs never do.
func (f *fairness) admit(e *entry) bool {
	l := f.lanes[e.eval.Namespace]
	if l == nil || !f.isContended() {
		return false
	}
	_, waits := l.waiting[e]
	if isNew := e.eval.TriggeredBy == model.TriggerJobRegister || e.eval.TriggeredBy == model.TriggerPeriodicJob; !waits && !isNew {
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

// hold keeps a namespace's waiting batch work from the room that becomes free, so that enough gathers for larger work of another.
type hold struct {
	// larger is the evaluation that the room is for.
	larger *model.Evaluation
	until  time.Time
}

// holdEnd returns until when room is held for an evaluation, or zero. That is so for a third of the time, because it may never
// fit, and in spans that grow to an hour, because running work may take long to end.
func holdEnd(eval *model.Evaluation, now time.Time) time.Time {
	const cycle = 256 * time.Minute
	waited := now.Sub(time.Unix(0, eval.CreateTime)) % cycle
	for span := time.Minute; span < cycle; span *= 4 {
		if span <= waited && waited < 2*span {
			return now.Add(2*span - waited)
		}
	}
	return time.Time{}
}

// holds returns what applies to each namespace that is above its fair share, and has batch work that will end.
func (f *fairness) holds(now time.Time) map[string][]hold {
	if !f.isContended() {
		return nil
	}
	var weights float64
	for _, name := range seq.SortedKeys(f.lanes) { // a sum of floats depends on its order
		weights += f.lanes[name].weight
	}
	isAbove := func(l *lane) bool { return f.dominant(l.namespace, 0) > l.weight/weights }
	var all []hold
	for _, l := range f.lanes {
		if isAbove(l) {
			continue
		}
		if first := l.firstWaiting(); first != nil && !holdEnd(first.eval, now).IsZero() {
			all = append(all, hold{first.eval, holdEnd(first.eval, now)})
		}
	}
	held := map[string][]hold{}
	for _, l := range f.lanes {
		if isAbove(l) && f.used[l.namespace].batch > 0 {
			held[l.namespace] = all
		}
	}
	return held
}

func (l *lane) firstWaiting() (first *entry) {
	for e := range l.waiting {
		if first == nil || byUrgency(e, first) {
			first = e
		}
	}
	return first
}

// longestHold returns the one of some holds that keeps a blocked evaluation back for longest. Its end is zero if none does.
func longestHold(holds []hold, eval *model.Evaluation) (longest hold) {
	for _, h := range holds {
		yields := eval.Type == model.JobTypeBatch && eval.Priority <= h.larger.Priority && lacksRoom(eval)
		if yields && h.until.After(longest.until) && wantSameNodes(eval, h.larger) {
			longest = h
		}
	}
	return longest
}

func wantSameNodes(a, b *model.Evaluation) bool {
	for class, eligible := range a.ClassEligibility {
		if eligible && b.ClassEligibility[class] {
			return true
		}
	}
	return false
}
