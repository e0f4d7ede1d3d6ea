package fs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	cursorFormat = "%d.%d-%d.%d"
	// chunkCost is the encoding overhead of one chunk in a frame.
	chunkCost = 32
	// maxScans limits the attempts to get a consistent snapshot of both streams.
	maxScans = 4
)

// Output sends a task's stdout and stderr, merged by time. over reports whether the task has finished writing; it
// is called only when following.
func Output(ctx context.Context, root *os.Root, r *msg.OutputRequest, over func() bool, send func(*msg.OutputFrame) error) error {
	if r.Type != "" && r.Type != "stdout" && r.Type != "stderr" {
		return model.Errorf(model.CodeInvalid, `log type must be "stdout" or "stderr", or left out for both, not %q`, r.Type)
	}
	m := &merger{
		out: newTrack(root, r.Task, "stdout", r.Type == "stderr"), err: newTrack(root, r.Task, "stderr", r.Type == "stdout"), send: send,
	}
	defer m.out.close()
	defer m.err.close()
	if err := m.begin(r); err != nil {
		return err
	}
	for last := !r.Follow; ; {
		if err := m.copy(ctx, last); err != nil || last {
			return err
		}
		if !wake.Sleep(ctx, poll) {
			return ctx.Err()
		}
		last = over() // check before scanning, so that the final output is not missed
		if err := m.scan(); err != nil {
			return err
		}
	}
}

// merger interleaves a task's stdout and stderr in the order in which they were written.
type merger struct {
	out, err *track
	send     func(*msg.OutputFrame) error
	sent     time.Time
}

// scan rescans stdout and stderr alternately until one of them has not grown. Otherwise the stream scanned later
// could include output that is newer than output which the earlier scan missed.
func (m *merger) scan() error {
	for i := range maxScans {
		changed, err := []*track{m.out, m.err}[i%2].scan()
		if err != nil || i > 0 && !changed {
			return err
		}
	}
	return nil
}

// begin seeks to the request's starting position.
func (m *merger) begin(r *msg.OutputRequest) error {
	if r.Cursor != "" {
		o, e := &m.out.at, &m.err.at
		if _, err := fmt.Sscanf(r.Cursor, cursorFormat, &o.number, &o.offset, &e.number, &e.offset); err != nil || o.offset < 0 || e.offset < 0 {
			return model.Errorf(model.CodeInvalid, "cursor %q is not valid: use the cursor of an earlier frame", r.Cursor)
		}
		return m.scan()
	}
	if err := m.scan(); err != nil {
		return err
	}
	if r.Since > 0 {
		if err := errors.Join(m.out.seekTime(r.Since), m.err.seekTime(r.Since)); err != nil {
			return err
		}
	}
	if r.Bytes > 0 {
		m.out.seekBytes(r.Bytes)
		m.err.seekBytes(r.Bytes)
	}
	if r.Lines > 0 {
		return m.seekLines(r.Lines)
	}
	return nil
}

// seekLines positions both streams so that n lines are left in total. It starts from the last n lines of each, and
// skips the oldest.
func (m *merger) seekLines(n int64) error {
	a, errA := m.out.seekLines(n)
	b, errB := m.err.seekLines(n)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	for range a + b - n {
		t, err := m.earliest()
		if t == nil {
			return err
		}
		if err := t.skipLine(); err != nil {
			return err
		}
	}
	return nil
}

// earliest returns the stream (stdout or stderr) whose next bytes were written first, or nil if both are at their
// end.
func (m *merger) earliest() (*track, error) {
	switch err := errors.Join(m.out.peek(), m.err.peek()); {
	case err != nil || len(m.out.head)+len(m.err.head) == 0:
		return nil, err
	case len(m.out.head) == 0 || len(m.err.head) > 0 && m.err.headTime < m.out.headTime:
		return m.err, nil
	}
	return m.out, nil
}

// copy sends all output up to the last scan, or a heartbeat if there is none.
func (m *merger) copy(ctx context.Context, last bool) error {
	frame := &msg.OutputFrame{}
	size := 0
	for {
		t, err := m.earliest()
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if t == nil {
			break
		}
		if size > 0 && size+len(t.head) > MaxFrame {
			if err := m.frame(frame); err != nil {
				return err
			}
			frame = &msg.OutputFrame{}
			size = 0
		}
		size += len(t.head) + chunkCost
		frame.Chunks = append(frame.Chunks, msg.OutputChunk{Stderr: t == m.err, Time: t.headTime, Data: t.take(len(t.head))})
	}
	frame.End = last
	if size == 0 && !last && time.Since(m.sent) < Heartbeat {
		return nil
	}
	return m.frame(frame)
}

func (m *merger) frame(f *msg.OutputFrame) error {
	f.Cursor = fmt.Sprintf(cursorFormat, m.out.at.number, m.out.at.offset, m.err.at.number, m.err.at.offset)
	m.sent = time.Now()
	return m.send(f)
}
