package history

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/timelog"
	"github.com/steppe-project/steppe/model/timeline"
)

// scratchLife is how long the state of a past time is kept after its last use. A command makes several reads of one time.
const scratchLife = time.Minute

// scratch is the one state of the past that is in memory.
type scratch struct {
	turn  *keylock.Pool // held to use the other fields, and the store
	time  int64
	store *state.Store
	used  time.Time
}

func (s *scratch) dropIfIdle() {
	if release, ok := s.turn.TryAcquire(""); ok {
		defer release()
		if time.Since(s.used) > scratchLife {
			s.store = nil
		}
	}
}

// StateAt returns this server's record of the state at a time, or the gap in which the time lies. The store is only for reading.
func (r *Recorder) StateAt(ctx context.Context, t int64) (*state.Store, *timeline.Gap, error) {
	release, err := r.scratch.turn.Acquire(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	defer release()
	return r.stateAt(ctx, t)
}

// stateAt is StateAt for the holder of the turn.
func (r *Recorder) stateAt(ctx context.Context, t int64) (*state.Store, *timeline.Gap, error) {
	if r.off != "" {
		return nil, &timeline.Gap{To: t, Reason: r.off}, nil
	}
	now := r.cfg.Now()
	if oldest := now.Add(-r.cfg.MaxAge).UnixNano(); t < oldest {
		return nil, &timeline.Gap{To: oldest, Reason: reasonExpired}, nil
	}
	if outage := r.outageAt(ctx, t); outage != nil {
		return nil, outage, nil
	}
	s := &r.scratch
	s.used = time.Now()
	if s.store != nil && s.time == t {
		return s.store, nil, nil
	}
	s.store = nil
	store, gap, err := r.build(ctx, t)
	if t <= now.UnixNano() { // otherwise the state of that time can still change
		s.time, s.store = t, store
	}
	return store, gap, err
}

// outageAt returns the time around t in which this server was down and nothing happened, or nil. Unless another server was up, the
// rows of such a time only repeat the moment before it. The timeline shows the same gaps.
func (r *Recorder) outageAt(ctx context.Context, t int64) *timeline.Gap {
	for _, g := range gapsOf(r.notes.Gaps(at(t), at(t))) {
		if g.Reason != reasonDown || t < g.From || t > g.To || time.Duration(g.To-g.From) < minOutage {
			continue
		}
		if _, err := r.ownEvents(ctx, msg.HistoryRange{From: g.From, To: g.To}, func([]byte) error { return errEnough }); err == nil {
			return &timeline.Gap{From: g.From, To: g.To, Reason: reasonOutage}
		}
	}
	return nil
}

// build finds the checkpoint before a time, and applies the rows after it. If the checkpoint is damaged, the one before may do.
func (r *Recorder) build(ctx context.Context, t int64) (*state.Store, *timeline.Gap, error) {
	r.mu.Lock()
	r.sync()
	known := recording{checkpoints: slices.Clone(r.checkpoints), rowGap: r.rowGap}
	r.mu.Unlock()
	now := r.cfg.Now().UnixNano()
	if g := known.rowGap; g != nil && t >= g.From {
		return nil, &timeline.Gap{From: g.From, To: now, Reason: g.Reason}, nil
	}
	last := known.checkpointBefore(t, len(known.checkpoints))
	gap := timeline.Gap{To: now, Reason: reasonBegin}
	if last+1 < len(known.checkpoints) {
		gap.To = known.checkpoints[last+1].time - 1
	}
	for i := last; i >= 0; i = known.checkpointBefore(t, i) {
		l := &loader{ctx: ctx, from: known.checkpoints[i], reached: known.checkpoints[i].time - 1}
		found, err := r.rows.Scan(at(l.from.time), at(t), l.next)
		if ctx.Err() != nil || err != nil && !errors.Is(err, errBroken) {
			return nil, nil, errors.Join(ctx.Err(), err)
		}
		// A gap that began before the checkpoint ended with it.
		lost := slices.DeleteFunc(gapsOf(found), func(g timeline.Gap) bool { return g.To <= l.reached || g.From < l.from.time })
		if l.txn != nil && err == nil && len(lost) == 0 {
			l.txn.Publish()
			return l.store, nil, nil
		}
		gap.From, gap.Reason = l.reached+1, timelog.ReasonDamaged
		if l.txn != nil || i < last {
			break
		}
	}
	// The rows are of no use up to the next checkpoint. The first gap before that says why.
	for _, g := range gapsOf(r.rows.Gaps(at(gap.From), at(t))) {
		if last >= 0 || g.To >= t || g.Reason != reasonBegin {
			gap.From, gap.Reason = max(gap.From, g.From), g.Reason
			break
		}
	}
	if last == len(known.checkpoints)-1 {
		r.mu.Lock()
		r.damaged = true
		r.mu.Unlock()
	}
	return nil, &gap, nil
}

var errBroken = errors.New("the chain of records is broken")

// loader builds a store from the records of the rows.
type loader struct {
	ctx      context.Context
	from     mark
	snapshot *bytes.Buffer // while the checkpoint is read
	store    *state.Store
	txn      *state.Txn // once it has been read
	index    uint64
	reached  int64 // the time of the last record that was used
}

func (l *loader) next(t time.Time, record []byte) error {
	h, data := parse(record)
	switch {
	case l.ctx.Err() != nil:
		return timelog.Stop
	case l.txn == nil:
		return l.checkpoint(t.UnixNano(), h, data)
	case h.kind == kindPart || h.kind == kindEnd: // of a later checkpoint
		return nil
	case h.prev != l.index || h.prev == math.MaxUint64:
		return errBroken
	}
	if err := l.txn.Redo(h.index, data); err != nil {
		return errBroken
	}
	l.index, l.reached = h.index, t.UnixNano()
	return nil
}

func (l *loader) checkpoint(t int64, h header, data []byte) error {
	switch {
	case t != l.from.time || h.index != l.from.index:
	case h.kind == kindBegin:
		l.snapshot = new(bytes.Buffer)
	case h.kind == kindPart && l.snapshot != nil:
		l.snapshot.Write(data)
	case h.kind == kindEnd && l.snapshot != nil:
		l.store = state.New()
		if err := l.store.Restore(l.snapshot); err != nil {
			return errBroken
		}
		l.snapshot, l.txn = nil, l.store.Begin(h.index)
		l.index, l.reached = h.index, t
	}
	return nil
}
