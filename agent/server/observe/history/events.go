package history

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/timelog"
	"github.com/steppe-project/steppe/model/timeline"
)

// sendBytes is about the size of a message with events.
const sendBytes = 256 << 10

var errEnough = errors.New("the reader has enough events")

// Note records an event that is no change of the state, at the present time.
func (r *Recorder) Note(e timeline.Event) {
	if r.off == "" {
		record, _ := e.MarshalMsg(nil)          // an event always encodes
		_ = r.notes.Append(r.cfg.Now(), record) // fails only if the events cannot be written either
	}
}

// source reads one server's events: it passes runs of encoded events to emit, and returns its gaps.
type source func(ctx context.Context, span msg.HistoryRange, emit func(events []byte) error) ([]timeline.Gap, error)

// Events visits the events of a time in Unix nanoseconds, oldest first, until visit returns false. For this server's gaps it
// reads another's events. It returns the gaps that all have. An event is valid only during its visit.
func (r *Recorder) Events(ctx context.Context, from, to int64, visit func(*timeline.Event) bool) ([]timeline.Gap, error) {
	var e timeline.Event
	span := msg.HistoryRange{From: max(from, 0), To: min(to, r.cfg.Now().Add(jitter).UnixNano()), Applied: r.cfg.Store.Snapshot().Index()}
	gaps, err := r.merge(ctx, span, true, func(events []byte) (err error) {
		for len(events) > 0 {
			e = timeline.Event{}
			if events, err = e.UnmarshalMsg(events); err != nil {
				return err
			}
			if !visit(&e) {
				return errEnough
			}
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return gaps, err
}

// minOutage is how long all servers must have been down for a gap to be shown. A restart takes less.
const minOutage = time.Minute

// piece is a time whose events are read from one source. Reason is set if that has a gap too, or was down.
type piece struct {
	timeline.Gap
	source int
}

// merge reads each piece of a span from the source that has it best. Damage that shows only while reading is made up for once.
func (r *Recorder) merge(ctx context.Context, span msg.HistoryRange, retry bool, emit func([]byte) error) (gaps []timeline.Gap, err error) {
	sources, known, err := r.sourcesFor(ctx, span)
	if err != nil {
		return nil, err
	}
	for _, p := range divide(span.From, span.To, known) {
		lost, quiet := p.Reason != "" && p.Reason != reasonOutage, true
		if lost {
			gaps = append(gaps, p.Gap)
		}
		found, err := sources[p.source](ctx, msg.HistoryRange{From: p.From, To: p.To, Applied: span.Applied}, func(events []byte) error {
			quiet = false // so a server ran that does not answer now
			return emit(events)
		})
		if err != nil {
			return gaps, err
		}
		if p.Reason == reasonOutage && quiet && time.Duration(p.To-p.From) >= minOutage {
			gaps = append(gaps, p.Gap)
		}
		for _, g := range found {
			if lost || g.Reason != timelog.ReasonDamaged || !retry {
				continue
			}
			rest, err := r.merge(ctx, msg.HistoryRange{From: max(g.From+1, p.From), To: min(g.To, p.To), Applied: span.Applied}, false, emit)
			gaps = append(gaps, rest...)
			if err != nil {
				return gaps, err
			}
		}
	}
	return gaps, nil
}

// sourcesFor returns this server and, if it has gaps, the others that answer, each with its gaps.
func (r *Recorder) sourcesFor(ctx context.Context, span msg.HistoryRange) (sources []source, known [][]timeline.Gap, err error) {
	span.OnlyGaps = true
	own, err := r.ownEvents(ctx, span, nil)
	sources, known = []source{r.ownEvents}, [][]timeline.Gap{own}
	if len(own) == 0 || err != nil {
		return sources, known, err
	}
	for _, peer := range r.peers() {
		soon, cancel := context.WithTimeout(ctx, peerPatience)
		gaps, err := eventsOf(peer)(soon, span, nil)
		cancel()
		if err == nil {
			sources, known = append(sources, eventsOf(peer)), append(known, gaps)
		}
	}
	return sources, known, nil
}

// divide gives each moment to the first source without a gap there, else to one that was only down, else to the first.
func divide(from, to int64, known [][]timeline.Gap) (pieces []piece) {
	cuts := []int64{from, to + 1}
	for _, g := range slices.Concat(known...) {
		cuts = append(cuts, g.From, g.To+1)
	}
	slices.Sort(cuts)
	cuts = slices.DeleteFunc(slices.Compact(cuts), func(t int64) bool { return t < from || t > to+1 })
	for i := 1; i < len(cuts); i++ {
		best, least := piece{}, 3
		for n, gaps := range known {
			if harm, reason := harmAt(gaps, cuts[i-1]); harm < least {
				best, least = piece{timeline.Gap{From: cuts[i-1], To: cuts[i] - 1, Reason: reason}, n}, harm
			}
		}
		if last := len(pieces) - 1; last >= 0 && pieces[last].source == best.source && pieces[last].Reason == best.Reason {
			pieces[last].To = best.To
		} else {
			pieces = append(pieces, best)
		}
	}
	return pieces
}

// harmAt is 0 for a time without a gap, 1 if only notes are missing, and 2 if events are. The reason holds if no source is better.
func harmAt(gaps []timeline.Gap, t int64) (harm int, reason string) {
	for _, g := range gaps {
		switch {
		case t < g.From || t > g.To:
		case g.Reason == reasonDown:
			harm, reason = 1, reasonOutage
		default:
			return 2, g.Reason
		}
	}
	return harm, reason
}

// ownEvents is the source of this server's events and notes.
func (r *Recorder) ownEvents(ctx context.Context, span msg.HistoryRange, emit func([]byte) error) ([]timeline.Gap, error) {
	if r.off != "" {
		return []timeline.Gap{{From: span.From, To: span.To, Reason: r.off}}, nil
	}
	from, to := at(span.From), at(span.To)
	r.mu.Lock()
	r.sync()
	open := r.eventGap
	r.mu.Unlock()
	if !span.OnlyGaps {
		if err := r.scanEvents(ctx, from, to, emit); err != nil {
			return nil, err
		}
	}
	gaps := gapsOf(r.events.Gaps(from, to))
	if open != nil && open.From <= span.To {
		gaps = append(gaps, timeline.Gap{From: open.From, To: span.To, Reason: open.Reason})
	}
	if oldest := r.cfg.Now().Add(-r.cfg.MaxAge - r.checkpointAge()).UnixNano(); span.From < oldest {
		gaps = append(gaps, timeline.Gap{From: span.From, To: oldest, Reason: reasonExpired})
	}
	down := slices.DeleteFunc(gapsOf(r.notes.Gaps(from, to)), func(g timeline.Gap) bool { return g.Reason != reasonDown })
	return append(gaps, down...), nil
}

// scanEvents emits the events with the notes among them.
func (r *Recorder) scanEvents(ctx context.Context, from, to time.Time, emit func([]byte) error) error {
	type note struct {
		time  time.Time
		event []byte
	}
	var notes []note
	_, err := r.notes.Scan(from, to, func(t time.Time, event []byte) error {
		notes = append(notes, note{t, slices.Clone(event)})
		return nil
	})
	notesUntil := func(t time.Time) (err error) {
		for ; err == nil && len(notes) > 0 && !notes[0].time.After(t); notes = notes[1:] {
			err = emit(notes[0].event)
		}
		return err
	}
	if err == nil {
		_, err = r.events.Scan(from, to, func(t time.Time, record []byte) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := notesUntil(t); err != nil {
				return err
			}
			_, events := parse(record)
			return emit(events)
		})
	}
	if err != nil {
		return err
	}
	return notesUntil(to)
}

// eventsOf returns the source of another server's events.
func eventsOf(peer rpc.Caller) source {
	return func(ctx context.Context, span msg.HistoryRange, emit func([]byte) error) (gaps []timeline.Gap, err error) {
		st, err := msg.HistoryEvents.Open(ctx, peer)
		if err != nil {
			return nil, err
		}
		defer st.Close()
		_ = st.Send(&span) // Recv reports a failure
		for {
			m, err := st.Recv()
			if errors.Is(err, io.EOF) {
				return gaps, nil
			}
			if err == nil && len(m.Events) > 0 {
				err = emit(m.Events)
			}
			if err != nil {
				return nil, err
			}
			gaps = m.Gaps
		}
	}
}

func (r *Recorder) serveEvents(ctx context.Context, st *rpc.Stream[msg.HistoryRecords, msg.HistoryRange]) error {
	span, err := st.Recv()
	if err != nil {
		return err
	}
	if err := r.await(ctx, span.Applied); err != nil {
		return err
	}
	m := new(msg.HistoryRecords)
	gaps, err := r.ownEvents(ctx, *span, func(events []byte) (err error) {
		if m.Events = append(m.Events, events...); len(m.Events) >= sendBytes {
			err = st.Send(m)
			m = new(msg.HistoryRecords)
		}
		return err
	})
	if err != nil {
		return err
	}
	m.Gaps = gaps
	return st.Send(m)
}
