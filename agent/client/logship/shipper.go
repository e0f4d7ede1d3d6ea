package logship

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/internal/ratelog"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// batchBytes is the size limit of a batch. Proxies commonly refuse requests above 1 MB.
	batchBytes = 512 << 10
	// minShare is the smallest byte budget that a stream gets in a batch. Streams that do not fit go first in the next batch.
	minShare = 16 << 10
)

// Shipper ships the logs of one node. Only Run's goroutine uses the fields that are not atomic.
type Shipper struct {
	cfg    Config
	timing timing
	sink   sink
	// files is the sink, if that writes the files of pods. unswept is set once a task has left the node, until its files have gone too.
	files   *podFiles
	unswept bool
	audit   *auditTail // nil if it ships the output of tasks
	// receiver names the receiver without the parts of its URL that may be secret.
	receiver string
	warnings ratelog.Lines
	tick     *time.Ticker

	streams map[streamID]*stream
	queue   []*stream // all streams; the one that has waited longest for its turn is first
	pending [][]mark  // the unconfirmed batches, oldest first

	firstRun bool // no offsets were stored, and the log files have not been scanned yet
	unsaved  bool
	saved    time.Time

	failure string        // why deliveries fail, or ""
	pause   time.Duration // the backoff delay after the last failure
	sending time.Time     // when the current delivery began; zero between deliveries
	// nextRetry is the earliest time at which any log stream that the receiver rejected may be retried.
	nextRetry time.Time
	lastLoss  time.Time

	published   outline
	publishedAt time.Time

	status                     atomic.Pointer[Status]
	shipped, failures, backlog atomic.Int64
	lost                       [len(losses)]atomic.Int64
}

// mark records a sent chunk until the receiver confirms it.
type mark struct {
	stream   *stream
	from, to fs.Cursor
	lines    int
}

// New checks the files that the receiver's configuration names, and returns a shipper. It connects only when Run has lines to send.
func New(cfg Config) (*Shipper, error) { return newShipper(cfg, defaultTiming) }

func newShipper(cfg Config, t timing) (*Shipper, error) {
	if cfg.PodDir != "" {
		files := newPodFiles(cfg.PodDir, cfg.NodeID)
		return &Shipper{cfg: cfg, timing: t, sink: files, files: files, unswept: true, receiver: cfg.PodDir, streams: map[streamID]*stream{}}, nil
	}
	out, err := newSink(cfg.Receiver, t)
	if err != nil {
		return nil, err
	}
	u := cfg.Receiver.URL
	s := &Shipper{cfg: cfg, timing: t, sink: out, receiver: u.Scheme + "://" + u.Host, streams: map[streamID]*stream{}}
	if cfg.Audit != nil {
		s.audit = &auditTail{log: cfg.Audit}
	}
	return s, nil
}

// Run ships logs until ctx ends. Failures are retried, and reported by Status.
func (s *Shipper) Run(ctx context.Context) error {
	s.tick = time.NewTicker(s.timing.poll)
	defer s.tick.Stop()
	defer s.sink.close()
	defer s.save()
	s.load()
	s.survey()
	for ctx.Err() == nil {
		s.sweep()
		batch := s.gather()
		if len(s.pending) > 0 {
			s.deliver(ctx, batch)
		}
		if len(batch) > 0 {
			continue
		}
		select {
		case <-s.tick.C:
			s.survey()
		case <-ctx.Done():
		}
	}
	return nil
}

func (s *Shipper) sweep() {
	if s.files == nil || !s.unswept {
		return
	}
	s.unswept = false
	if err := s.files.sweep(s.cfg.Tasks()); err != nil {
		s.warnings.Log(s.cfg.Logger, slog.LevelWarn, "sweep", "cannot remove the log files of former pods", "error", err)
	}
}

// gather reads the next batch, and adds it to the pending ones unless it is empty.
func (s *Shipper) gather() []chunk {
	now := time.Now()
	sharing := seq.Count(slices.Values(s.queue), func(st *stream) bool { return st.ready && !st.alone(now) })
	var batch []chunk
	var marks []mark
	var served []*stream
	room := batchBytes
	s.queue = slices.DeleteFunc(s.queue, func(st *stream) bool {
		alone := st.alone(now)
		if room <= 0 || alone && len(batch) > 0 || s.waits(st, now) {
			return false
		}
		budget := batchBytes
		if !alone {
			budget = max(batchBytes/max(sharing, 1), minShare)
		}
		read := s.read(st, budget)
		if read == nil {
			st.release()
			return false
		}
		room -= read.Cost
		if alone {
			room = 0
		}
		batch = append(batch, chunk{st.labels, read.Lines, st.fallback, st.task})
		marks = append(marks, mark{st, read.From, read.To, len(read.Lines)})
		served = append(served, st)
		return true
	})
	s.queue = append(s.queue, served...)
	if len(marks) > 0 {
		s.pending = append(s.pending, marks)
	}
	return batch
}

// read returns the next lines of a stream, or nil.
func (s *Shipper) read(st *stream, budget int) (read *fs.Lines) {
	if !st.ready || !st.present {
		return nil
	}
	if s.audit != nil {
		var err error
		if read, err = s.audit.read(st.sent, budget); err != nil {
			s.fail("the audit log cannot be read: " + err.Error())
		}
		st.unreadable = err != nil
	} else {
		s.withFiles(st, func(root *os.Root) (err error) {
			read, err = fs.ReadLines(root, fs.LinesRequest{Task: st.Task, Type: st.Type, From: st.sent, Budget: budget, Over: st.task.Over})
			return err
		})
	}
	st.ready = read != nil && read.More
	if read == nil || len(read.Lines) == 0 {
		return nil
	}
	st.sent = read.To
	st.unconfirmed++
	st.Lines += int64(len(read.Lines))
	for _, line := range read.Lines {
		st.Bytes += int64(len(line.Text) + 1)
	}
	return read
}

// deliver sends a batch and handles the result. After a failure it also sleeps for the backoff delay.
func (s *Shipper) deliver(ctx context.Context, batch []chunk) {
	var got receipt
	var err error
	s.sending = time.Now()
	s.surveyDuring(func() { got, err = s.sink.send(ctx, batch) })
	s.sending = time.Time{}
	if err == nil {
		s.confirm(got)
		return
	}
	if ctx.Err() != nil {
		return
	}
	marks := s.pending[0]
	s.rewind()
	s.failures.Add(1)
	var pause time.Duration
	answer, answered := errors.AsType[*response](err)
	if answered {
		pause = answer.retryAfter
	}
	switch {
	case !answered || !answer.mayConcernOneStream():
		s.fail(text([]byte(cause(err).Error())))
		s.pause = s.longer(s.pause)
		pause = max(pause, retry.Jitter(s.pause))
	case len(marks) == 1:
		s.holdBack(marks[0].stream, answer)
		return
	default:
		for _, m := range marks {
			m.stream.suspect = true
		}
	}
	s.surveyDuring(func() { wake.Sleep(ctx, pause) })
}

// surveyDuring calls wait, and keeps scanning the log files until it returns, so that lost lines are counted even while a receiver hangs.
func (s *Shipper) surveyDuring(wait func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		wait()
	}()
	for {
		select {
		case <-done:
			return
		case <-s.tick.C:
			if s.stalled() {
				s.fail(fmt.Sprintf("the receiver has not responded for more than %v", s.timing.stall))
			}
			s.survey()
		}
	}
}

// stalled reports whether the current delivery has hung for long enough to be reported.
func (s *Shipper) stalled() bool {
	return !s.sending.IsZero() && time.Since(s.sending) > s.timing.stall
}

// confirm advances the offsets past the batches that the receiver has confirmed.
func (s *Shipper) confirm(got receipt) {
	if got.batches == 0 {
		return
	}
	lines := 0
	for _, m := range slices.Concat(s.pending[:got.batches]...) {
		if skipped := m.from.File - m.stream.Confirmed.File; skipped > 0 && s.audit != nil {
			s.lose(lostAudit, int64(skipped), "first", m.stream.Confirmed.File+1)
		} else if skipped > 0 {
			s.skipTo(m.stream, m.from, lostRotated)
		}
		m.stream.Confirmed = m.to
		m.stream.unconfirmed--
		m.stream.release()
		if got.switched && len(s.pending[0]) == 1 {
			m.stream.fallback = !m.stream.fallback
		}
		if got.refused > 0 && len(s.pending[0]) == 1 {
			m.stream.refusedAt = time.Now()
		}
		lines += m.lines
	}
	s.pending = slices.Delete(s.pending, 0, got.batches)
	s.unsaved = true
	s.lose(lostRefused, int64(got.refused), "receiver", s.receiver, "answer", got.reason)
	s.shipped.Add(int64(lines - got.refused))
	if s.failure != "" {
		s.warnings.Log(s.cfg.Logger, slog.LevelInfo, "again", "logs are shipped again", "receiver", s.receiver)
	}
	s.failure = ""
	s.pause = 0
}

// rewind resets the streams to their confirmed offsets, so that unconfirmed lines are sent again.
func (s *Shipper) rewind() {
	for _, m := range slices.Concat(s.pending...) {
		m.stream.sent = m.stream.Confirmed
		m.stream.unconfirmed = 0
		m.stream.ready = true
	}
	s.pending = nil
}
