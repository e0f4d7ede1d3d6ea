package history

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/timelog"
	"github.com/steppe-project/steppe/model/timeline"
)

const (
	day = 24 * time.Hour
	// jitter is how far the clocks of servers may differ without anything being wrong.
	jitter = 2 * time.Second
	// A checkpoint is due after checkpointBytes of rows, or checkpointShare times its own size. That bounds the work of a read,
	// and the share of checkpoints on the disk.
	checkpointBytes = 4 << 20
	checkpointShare = 4
	// checkpointRest is how many times as long as a checkpoint took the next one waits, so that they use 2 % of a core at most.
	checkpointRest = 50
	// quickCheckpoint is a duration that needs no rest.
	quickCheckpoint = 250 * time.Millisecond
	// repeatsFor is how long after a restore old reports count as repeats. It ends, because a node's clock may be far behind.
	repeatsFor = 2 * time.Minute
)

// The kinds of records. A checkpoint is a snapshot in parts, and its end.
const (
	kindRows   = 'r'
	kindBegin  = 'b'
	kindPart   = 'p'
	kindEnd    = 'e'
	kindEvents = 'v'
)

// header begins every record: its kind, the index of its log entry, and in the rows that of the record before.
type header struct {
	kind        byte
	index, prev uint64
}

const headerBytes = 17

func (h header) append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(append(b, h.kind), h.index), h.prev)
}

func parse(record []byte) (header, []byte) {
	if len(record) < headerBytes {
		return header{}, nil
	}
	return header{record[0], binary.LittleEndian.Uint64(record[1:]), binary.LittleEndian.Uint64(record[9:])}, record[headerBytes:]
}

// mark is the place of a checkpoint in the rows.
type mark struct {
	time  int64
	index uint64
}

// recording is the recorder's place in the change feed and in its logs. Times are Unix nanoseconds.
type recording struct {
	sub     *state.Subscription
	pending []state.Change // read from the feed, but newer than the snapshot of the last sync
	buffers writer
	closed  bool
	opened  int64
	// restored is when a snapshot last replaced the state, and told the time up to which all was recorded then.
	restored, told int64

	rowIndex, eventIndex uint64 // of the last entry in each log
	entryTime            int64  // of the last entry seen since Open
	rowTime              int64  // of the last record of rows
	complete             int64  // no entry up to this time is missing from the feed
	// rowGap and eventGap have begun, but not ended. Until a checkpoint ends rowGap, no rows are written.
	rowGap, eventGap *timeline.Gap

	checkpoints     []mark
	size, sinceSize int64     // bytes of the last checkpoint, and of the rows after it
	restUntil       time.Time // on the machine's clock
	damaged         bool      // a read has found the rows after the last checkpoint broken
}

func (r *Recorder) checkpointAge() time.Duration { return min(day, r.cfg.MaxAge/2) }

// lastRecord returns the header and the time of a log's last record.
func lastRecord(l *timelog.Log) (h header, last int64, err error) {
	_, end, _ := l.Extent()
	if end.IsZero() {
		return h, 0, nil
	}
	_, err = l.Scan(end, end, func(_ time.Time, record []byte) error {
		h, _ = parse(record)
		return nil
	})
	return h, end.UnixNano(), err
}

// resume finds where the logs end. Raft applies the entries after its snapshot again, and those that are recorded are skipped.
func (r *Recorder) resume() error {
	_, err := r.marks.Scan(at(0), at(math.MaxInt64), func(t time.Time, record []byte) error {
		h, _ := parse(record)
		r.checkpoints = append(r.checkpoints, mark{t.UnixNano(), h.index})
		r.size = int64(h.prev)
		return nil
	})
	row, rowTime, rowErr := lastRecord(r.rows)
	event, eventTime, eventErr := lastRecord(r.events)
	if err := errors.Join(err, rowErr, eventErr); err != nil {
		return err
	}
	r.opened = r.cfg.Now().UnixNano()
	r.rowIndex, r.eventIndex = row.index, event.index
	r.rowTime, r.complete = rowTime, max(rowTime, eventTime)
	r.sinceSize = max(checkpointBytes, checkpointShare*r.size) / 2 // not known; restarts must not put off the checkpoint for ever
	r.sub, _ = r.cfg.Store.SubscribeFrom(event.index)
	if r.complete == 0 {
		r.complete = -1
		r.lose(reasonBegin)
		return nil
	}
	markGap(r.notes, r.lastAlive()+1, r.opened, reasonDown)
	torn := slices.ContainsFunc(gapsOf(r.rows.Gaps(at(rowTime), at(math.MaxInt64))), func(g timeline.Gap) bool { return g.To > rowTime })
	switch {
	case r.missed(row.index):
		r.lose(reasonMissed)
	case torn || row.kind != kindRows && row.kind != kindEnd:
		r.loseRows(rowTime+1, reasonMissed)
	}
	return nil
}

// markAlive notes that the server runs, which the logs of a quiet cluster do not show. The note is the time of their directory.
func (r *Recorder) markAlive() {
	_ = os.Chtimes(r.cfg.Dir, time.Time{}, r.cfg.Now()) // without it, an outage only seems longer
}

// lastAlive returns when the server was last known to run before this start.
func (r *Recorder) lastAlive() int64 {
	if info, err := os.Stat(r.cfg.Dir); err == nil && info.ModTime().UnixNano() <= r.opened {
		return max(r.complete, info.ModTime().UnixNano())
	}
	return r.complete
}

// missed reports whether the state has changes after an index that the feed no longer has.
func (r *Recorder) missed(index uint64) bool {
	sub, gapless := r.cfg.Store.SubscribeFrom(index)
	sub.Close()
	tables := slices.Clone(recordedTables)
	for t := range state.UserTables {
		tables = append(tables, t)
	}
	snap := r.cfg.Store.Snapshot()
	return !gapless && slices.ContainsFunc(tables, func(t state.Table) bool { return snap.TableIndex(t) > index })
}

// lose begins a gap in both logs.
func (r *Recorder) lose(reason string) {
	r.loseRows(r.complete+1, reason)
	r.eventGap = cmp.Or(r.eventGap, &timeline.Gap{From: r.complete + 1, Reason: reason})
}

func (r *Recorder) loseRows(from int64, reason string) {
	r.rowGap = cmp.Or(r.rowGap, &timeline.Gap{From: from, Reason: reason})
}

// slice records what the store has applied. It stops after about sliceTime, so that a burst of writes never competes with a burst
// of recording. more is signalled when there is work again, and pause is the least time until the next slice.
func (r *Recorder) slice() (more <-chan struct{}, pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.syncUntil(time.Now().Add(sliceTime)) {
		return r.sub.Ready(), gather
	}
	now := make(chan struct{})
	close(now)
	return now, 0
}

func (r *Recorder) sync() { r.syncUntil(time.Time{}) }

// syncUntil reports whether it has finished before the deadline, if there is one.
func (r *Recorder) syncUntil(deadline time.Time) bool {
	if r.closed {
		return true
	}
	snap := r.cfg.Store.Snapshot()
	err := r.drain(snap, deadline)
	if err == errLate {
		return false
	}
	r.buffers = writer{}
	if err != nil {
		old := r.sub
		snap, r.sub = r.cfg.Store.Subscribe()
		old.Close() // which wakes Run, to wait for the new one
		r.pending, r.eventIndex = nil, snap.Index()
		if errors.Is(err, state.ErrRestored) {
			r.restored, r.told = r.cfg.Now().UnixNano(), r.complete
			r.lose(reasonRestored)
		} else {
			r.lose(reasonLagged)
		}
	}
	now := r.cfg.Now().UnixNano()
	if r.rowTime > now+int64(jitter) && r.entryTime <= now+int64(jitter) && snap.Index() >= r.rowIndex {
		r.setBack(now)
	}
	if r.eventGap != nil && (snap.Index() > 0 || r.eventGap.Reason != reasonBegin) { // an empty server gets the whole log yet
		r.endEventGap(now)
	}
	r.checkpointIfDue(snap, now)
	return true
}

var errLate = errors.New("the recorder's time is up")

// drain records the entries up to a snapshot.
func (r *Recorder) drain(snap *state.Snapshot, deadline time.Time) (err error) {
	for {
		if len(r.pending) == 0 {
			if r.pending, err = r.sub.PollOne(); len(r.pending) == 0 {
				return err
			}
		}
		index := r.pending[0].Index
		if index > snap.Index() {
			return nil
		}
		n := run(r.pending, func(c *state.Change) bool { return c.Index == index })
		if r.pending[0].Origin != nil {
			r.record(&r.buffers, snap, r.pending[:n])
		}
		r.pending = r.pending[n:]
		if !deadline.IsZero() && time.Now().After(deadline) {
			return errLate
		}
	}
}

// run returns how many changes at the beginning are alike.
func run(changes []state.Change, alike func(*state.Change) bool) (n int) {
	for n < len(changes) && alike(&changes[n]) {
		n++
	}
	return n
}

// writer has the buffers of a drain. They are kept only while the recorder is behind, so that an idle server keeps none.
type writer struct {
	record []byte
	kept   []state.Change
}

// record writes the changes of one entry.
func (r *Recorder) record(w *writer, snap *state.Snapshot, changes []state.Change) {
	index, t := changes[0].Index, changes[0].Origin.Time
	if index <= r.rowIndex && t > max(r.complete, r.opened) && t <= r.cfg.Now().Add(jitter).UnixNano() {
		// A new entry with an old index: the server has begun another log.
		r.lose(reasonRestored)
		r.rowIndex, r.eventIndex = 0, 0
	}
	if index > r.rowIndex {
		if t < r.entryTime-int64(jitter) {
			r.setBack(t)
		}
		r.entryTime, r.complete = t, max(r.complete, t)
		r.writeRows(w, index, t, changes)
	}
	if index > r.eventIndex {
		r.endEventGap(t - 1)
		r.writeEvents(w, snap, index, t, changes)
	}
}

// setBack begins a gap after the clock was corrected. What is in doubt is the time since the last record before the corrected time.
func (r *Recorder) setBack(to int64) {
	r.complete = to - 1
	if i := r.checkpointBefore(to, len(r.checkpoints)); i >= 0 {
		_, _ = r.rows.Scan(at(r.checkpoints[i].time), at(to), func(t time.Time, _ []byte) error { // after an error, the gap is only shorter
			r.complete = t.UnixNano()
			return nil
		})
	}
	r.rowTime, r.restUntil = to, time.Time{}
	r.lose(reasonClock)
}

// checkpointBefore returns the position of the checkpoint up to a time that was written last among the first n, or -1.
func (r *recording) checkpointBefore(t int64, n int) int {
	for n > 0 && r.checkpoints[n-1].time > t {
		n--
	}
	return n - 1
}

func (r *Recorder) endEventGap(to int64) {
	if g := r.eventGap; g != nil {
		markGap(r.events, g.From, to, g.Reason)
		r.eventGap = nil
	}
}

func (r *Recorder) writeEvents(w *writer, snap *state.Snapshot, index uint64, t int64, changes []state.Change) {
	r.eventIndex = index
	if time.Duration(t-r.restored) > repeatsFor {
		r.told = 0
	}
	w.record = header{kind: kindEvents, index: index}.append(w.record[:0])
	for r.cfg.Derive != nil && len(changes) > 0 {
		o := changes[0].Origin
		n := run(changes, func(c *state.Change) bool { return c.Origin == o })
		events := r.cfg.Derive(snap, changes[:n], *o, r.told)
		for i := range events {
			w.record, _ = events[i].MarshalMsg(w.record) // an event always encodes
		}
		changes = changes[n:]
	}
	if len(w.record) > headerBytes {
		_ = r.events.Append(at(t), w.record) // the log marks a failure as a gap
	}
}

// writeRows also writes a record without rows, which tells the next start how far the history goes.
func (r *Recorder) writeRows(w *writer, index uint64, t int64, changes []state.Change) {
	if r.rowGap != nil {
		return
	}
	if t < r.rowTime-int64(jitter) && r.sinceSize == 0 { // the checkpoint was made while the server was behind
		markGap(r.rows, t, r.rowTime-1, reasonMissed)
	}
	var err error
	w.kept = appendRecorded(w.kept[:0], changes)
	w.record, err = state.AppendChanges(header{kindRows, index, r.rowIndex}.append(w.record[:0]), w.kept)
	if err == nil {
		err = r.rows.Append(at(max(t, r.rowTime)), w.record)
	}
	if err != nil {
		r.failed(t, err)
		return
	}
	r.rowIndex, r.rowTime = index, max(t, r.rowTime)
	r.sinceSize += int64(len(w.record))
}

func (r *Recorder) failed(t int64, err error) {
	if r.rowGap == nil {
		r.cfg.Logger.Warn("the history has a gap until it can be written again", "error", err)
	}
	if errors.Is(err, timelog.ErrNoSpace) || durable.OutOfSpace(err) {
		r.loseRows(t, timelog.ReasonDiskFull)
	} else {
		r.loseRows(t, timelog.ReasonWrite)
	}
}

// checkpointIfDue writes the snapshot, up to which all is recorded, if that ends a gap or spares reads much work.
func (r *Recorder) checkpointIfDue(snap *state.Snapshot, now int64) {
	t, n := max(now, r.rowTime), len(r.checkpoints)
	switch {
	case time.Now().Before(r.restUntil):
		return
	case r.rowGap != nil:
	case snap.Index() < r.rowIndex: // Raft is still applying its log again
		return
	case r.sinceSize >= max(checkpointBytes, checkpointShare*r.size):
		t = r.rowTime
	case n > 0 && !r.damaged && now-r.checkpoints[n-1].time < int64(r.checkpointAge()):
		return
	}
	began := time.Now()
	err := r.checkpoint(snap, t)
	if took := time.Since(began); took > quickCheckpoint {
		r.restUntil = time.Now().Add(checkpointRest * took)
	}
	if err != nil {
		r.failed(t, err)
	} else if g := r.rowGap; g != nil {
		markGap(r.rows, g.From, t-1, g.Reason)
		r.rowGap = nil
	}
}

func (r *Recorder) checkpoint(snap *state.Snapshot, t int64) error {
	w := &partWriter{rows: r.rows, time: at(t), header: header{kindBegin, snap.Index(), r.rowIndex}}
	if r.rowGap != nil {
		w.header.prev = math.MaxUint64
	}
	if _, err := w.Write(nil); err != nil {
		return err
	}
	w.header.kind = kindPart
	size, err := recordedState(r.cfg.Store, snap).WriteTo(w)
	if err != nil {
		return err
	}
	w.header.kind = kindEnd
	if _, err := w.Write(nil); err != nil {
		return err
	}
	if err := r.marks.Append(at(t), header{index: snap.Index(), prev: uint64(size)}.append(nil)); err != nil {
		return err
	}
	r.checkpoints = append(r.checkpoints, mark{t, snap.Index()})
	r.rowIndex, r.rowTime = snap.Index(), t
	r.size, r.sinceSize, r.damaged = size, 0, false
	return nil
}

// partWriter makes each write a record.
type partWriter struct {
	rows   *timelog.Log
	time   time.Time
	header header
	record []byte
}

func (w *partWriter) Write(p []byte) (int, error) {
	w.record = append(w.header.append(w.record[:0]), p...)
	if err := w.rows.Append(w.time, w.record); err != nil {
		return 0, err
	}
	return len(p), nil
}

// dropOldMarks forgets the checkpoints that the limits have deleted. Without any, a new one is due.
func (r *Recorder) dropOldMarks() {
	first, _, _ := r.rows.Extent()
	r.mu.Lock()
	defer r.mu.Unlock()
	if first.Before(r.cfg.Now()) { // otherwise the first segment is from a wrong clock
		r.checkpoints = slices.DeleteFunc(r.checkpoints, func(m mark) bool { return first.IsZero() || m.time < first.UnixNano() })
	}
}
