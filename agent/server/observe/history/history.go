// Package history records the past on every server, from the change feed and so off the path of writes.
//
//	change feed ─┬─► rows     changed rows and checkpoints of the state ─► a scratch store ─► reads of the past
//	             │   marks    where the checkpoints are
//	             └─► events   what the timeline tells
//	Note ──────────► notes    what only this server has seen
//
// Contract and invariants:
//
//   - Only the tables in recordedTables enter the rows, and without their secrets.
//   - Each record of rows names the one before it. A state is built only from a checkpoint and an unbroken chain after it.
//   - What a server has missed is a gap. It asks the other servers for that time, and reports only what none of them has.
//   - A failure of the history never fails a write, or the server.
package history

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/query"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/timelog"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/timeline"
)

const (
	// gather is how long changes collect before they are recorded, so that a busy server wakes the recorder seldom.
	gather    = 50 * time.Millisecond
	tickEvery = 10 * time.Second
	// The recorder rests so that it uses 1/cpuShare of all processors at most. The change feed holds a burst meanwhile; a
	// longer one at the server's full speed leaves a gap, and does not slow the writes.
	cpuShare = 100
	maxRest  = time.Minute
	// sliceTime is how long the recorder works between two rests.
	sliceTime = 3 * time.Millisecond
	// peerPatience is how long another server may take to catch up, or to list its gaps.
	peerPatience = 3 * time.Second
	// smallLog limits each of the logs of marks and notes.
	smallLog = 1 << 20
)

// The reasons of gaps, besides those of package timelog.
const (
	reasonBegin    = "the history had not begun"
	reasonExpired  = "it is older than history.max_age"
	reasonOff      = "the history is turned off"
	reasonMissed   = "the server was not recording"
	reasonLagged   = "changes came faster than they could be recorded"
	reasonRestored = "the state was restored from a snapshot"
	reasonClock    = "the clock was set back"
	// reasonDown is no loss of changes, which the Raft log repeats, but another server has better notes.
	reasonDown   = "the server was down"
	reasonOutage = "none of the present servers was running"
)

// Limits say where the history is kept and how much of it. Without Dir, nothing is recorded.
type Limits struct {
	Dir      string
	MaxAge   time.Duration
	MaxBytes int64
}

// Config is what a Recorder needs. Store, Now and Logger are required.
type Config struct {
	Limits
	Store *state.Store
	// Derive returns the events of changes that have one origin. What nodes say of times up to told is recorded already.
	Derive func(after *state.Snapshot, changes []state.Change, o state.Origin, told int64) []timeline.Event
	// Now is the cluster's time. While TimeInDoubt, nothing is deleted for its age.
	Now         func() time.Time
	TimeInDoubt func() bool
	Consensus   query.Consensus
	// Guard checks the permissions of reads of the past.
	Guard rpc.Guard
	// Peers returns the other live servers.
	Peers func() []rpc.Caller
	// Short replaces the look at the disk's free space, in tests.
	Short  func() bool
	Logger *slog.Logger
}

// Recorder writes and reads one server's history.
type Recorder struct {
	cfg Config
	// off says why nothing is recorded. The logs are nil then.
	off                        string
	rows, marks, events, notes *timelog.Log
	scratch                    scratch

	mu sync.Mutex
	recording
}

// Open opens the history, and follows the store from where the history ends. If it cannot be opened, nothing is recorded.
func Open(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg, off: reasonOff, scratch: scratch{turn: keylock.NewPool(1)}}
	if cfg.Dir == "" {
		return r
	}
	var errs error
	open := func(name string, age, segment time.Duration, bytes int64) *timelog.Log {
		l, err := timelog.Open(filepath.Join(cfg.Dir, name), timelog.Options{MaxAge: age, MaxBytes: bytes, SegmentAge: segment, Short: cfg.Short})
		errs = errors.Join(errs, err)
		return l
	}
	// The oldest time that is kept needs the checkpoint before it.
	age, bytes := cfg.MaxAge+r.checkpointAge(), cfg.MaxBytes-2*smallLog
	r.rows = open("rows", age, 0, bytes/4*3)
	r.marks = open("marks", age, 7*day, smallLog)
	r.events = open("events", age, 0, bytes/4)
	r.notes = open("notes", age, 7*day, smallLog)
	if errs == nil {
		errs = r.resume()
	}
	if errs != nil {
		cfg.Logger.Error("no history is recorded until the agent starts again", "error", errors.Join(errs, r.closeLogs()))
		r.off = "the server could not open its history"
		return r
	}
	r.off = ""
	return r
}

// Register adds the handlers.
func (r *Recorder) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.HistoryRead, r.read)
	rpc.HandleStream(srv, msg.HistoryEvents, r.serveEvents)
}

// Run records until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	if r.off != "" {
		return nil
	}
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	for due := false; ; {
		began := time.Now()
		more, pause := r.slice()
		if due {
			r.Tick()
		}
		took := time.Since(began)
		wake.Sleep(ctx, min(max(pause, took*cpuShare/time.Duration(runtime.GOMAXPROCS(0))-took), maxRest))
		select {
		case <-more:
			due = false
		case <-tick.C:
			due = true
		case <-ctx.Done():
			return nil
		}
	}
}

// Tick does what is due with time: the limits, and dropping the scratch store.
func (r *Recorder) Tick() {
	now := r.cfg.Now()
	leads := r.cfg.Consensus != nil && r.cfg.Consensus.Leadership().Self
	r.mu.Lock()
	r.sync()
	if leads { // no entry is committed without the leader
		r.complete = max(r.complete, now.Add(-jitter).UnixNano())
	}
	r.mu.Unlock()
	if r.cfg.TimeInDoubt != nil && r.cfg.TimeInDoubt() {
		now = time.Unix(0, 0)
	}
	for _, l := range r.logs() {
		l.Trim(now)
	}
	r.markAlive()
	r.dropOldMarks()
	r.scratch.dropIfIdle()
}

// Close records what is left and closes the files. Call it after Raft has stopped, or the last entries may leave a gap.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.off != "" || r.closed {
		return nil
	}
	r.sync()
	r.markAlive()
	r.closed = true
	r.sub.Close()
	return r.closeLogs()
}

func (r *Recorder) logs() []*timelog.Log { return []*timelog.Log{r.rows, r.marks, r.events, r.notes} }

func (r *Recorder) closeLogs() (err error) {
	for _, l := range r.logs() {
		if l != nil {
			err = errors.Join(err, l.Close())
		}
	}
	return err
}

func (r *Recorder) peers() []rpc.Caller {
	if r.cfg.Peers == nil {
		return nil
	}
	return r.cfg.Peers()
}

// await waits until this server has applied what the asking one has.
func (r *Recorder) await(ctx context.Context, applied uint64) error {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	_, err := r.cfg.Store.SnapshotAt(ctx, applied)
	return err
}

func at(ns int64) time.Time { return time.Unix(0, ns) }

// gapsOf converts the gaps of a log. It leaves out the log's own for a clock that stepped back: that one spans the wrong
// times, which may be years, while the recorder marks the time that is really in doubt.
func gapsOf(found []timelog.Gap) (gaps []timeline.Gap) {
	for _, g := range found {
		if g.Reason != timelog.ReasonClock {
			gaps = append(gaps, timeline.Gap{From: g.From.UnixNano(), To: g.To.UnixNano(), Reason: g.Reason})
		}
	}
	return gaps
}

func markGap(l *timelog.Log, from, to int64, reason string) {
	l.MarkGap(timelog.Gap{From: at(min(from, to)), To: at(to), Reason: reason})
}
