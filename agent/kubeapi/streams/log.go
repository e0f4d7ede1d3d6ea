package streams

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// stampFormat has a fixed width, so that lines sort by time.
const stampFormat = "2006-01-02T15:04:05.000000000Z07:00"

// unset marks a numeric parameter that the request does not set.
const unset = -1

// errEnough stops reading once the requested output has been read.
var errEnough = errors.New("enough output")

// selection is the part of a task's output that a request wants.
type selection struct {
	msg.OutputRequest
	until int64 // unix ns
	tail  int64
}

func (q *request) log() error {
	sel, err := q.logSelection()
	if err != nil {
		return err
	}
	out := &logWriter{w: q.w, stamps: q.flag("timestamps")}
	if out.room, err = q.number("limitBytes", 1); err != nil {
		return err
	}
	if out.skip, err = q.seekTail(sel); err != nil {
		return err
	}
	if q.r.Header.Get("Upgrade") != "" {
		return q.logToSocket(sel, out)
	}
	began := false
	err = q.output(q.r.Context(), sel, func(f *msg.OutputFrame) error {
		if !began {
			began = true
			q.w.Header().Set("Content-Type", "text/plain")
			q.w.Header().Set("X-Content-Type-Options", "nosniff")
		}
		if err := out.frame(f); err != nil {
			return err
		}
		return http.NewResponseController(q.w).Flush()
	})
	if err != nil && began {
		panic(http.ErrAbortHandler) // abort, so that the client notices that the log is incomplete
	}
	return err
}

// number parses an integer parameter, and rejects values below the given minimum.
func (q *request) number(name string, least int64) (int64, error) {
	if !q.params.Has(name) {
		return unset, nil
	}
	n, err := strconv.ParseInt(q.params.Get(name), 10, 64)
	if err != nil || n < least {
		return 0, bad("%s must be a whole number of at least %d, not %q", name, least, q.params.Get(name))
	}
	return n, nil
}

func (q *request) selectAll(c container) *selection {
	return &selection{
		OutputRequest: msg.OutputRequest{QueryOptions: q.options(), AllocID: q.pod.Alloc.ID, Task: c.task},
		until:         math.MaxInt64, tail: unset,
	}
}

func (q *request) logSelection() (*selection, error) {
	c, err := q.startedContainer()
	if err != nil {
		return nil, err
	}
	sel := q.selectAll(c)
	switch stream := q.params.Get("stream"); stream {
	case "", "All":
	case "Stdout", "Stderr":
		sel.Type = strings.ToLower(stream)
	default:
		return nil, bad("stream must be All, Stdout or Stderr, not %q", stream)
	}
	if sel.tail, err = q.number("tailLines", 0); err != nil {
		return nil, err
	}
	if sel.Since, err = q.since(); err != nil {
		return nil, err
	}
	if err := q.selectRun(sel, c); err != nil {
		return nil, err
	}
	sel.Follow = q.flag("follow") && !q.flag("previous")
	return sel, nil
}

// since returns the time in unix ns from which output is wanted, or 0.
func (q *request) since() (int64, error) {
	seconds, err := q.number("sinceSeconds", 1)
	text := q.params.Get("sinceTime")
	switch {
	case err != nil:
		return 0, err
	case seconds != unset && text != "":
		return 0, bad("at most one of sinceSeconds and sinceTime may be given")
	case seconds != unset:
		now := time.Now()
		return now.UnixNano() - min(seconds, now.Unix())*int64(time.Second), nil
	case text == "":
		return 0, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0, bad("sinceTime: %q is not a time such as 2006-01-02T15:04:05Z", text)
	}
	return int64(at.Sub(time.Unix(0, 0))), nil // unlike UnixNano, Sub saturates instead of overflowing
}

// selectRun narrows sel to one run of the container. A task has one log for all of its runs, so the times of its
// restarts have to divide it.
func (q *request) selectRun(sel *selection, c container) error {
	begins := runBegins(c.state)
	back := 0
	// While a container waits for its restart, "previous" means the run that has just ended.
	if q.flag("previous") && c.state.State != model.TaskPending {
		back = 1
	}
	if back > 0 && len(begins) == 0 {
		return bad("previous terminated container %q in pod %q not found", c.name, q.pod.Object.Name)
	}
	if back > 0 {
		sel.until = begins[len(begins)-1]
	}
	switch {
	case len(begins) > back:
		sel.Since = max(sel.Since, begins[len(begins)-1-back])
	case c.state.Restarts > 1:
		q.w.Header().Add("Warning", `299 - "the node no longer knows when this run began, so the log includes earlier runs"`)
	}
	return nil
}

// runBegins returns, for each restart in the task's events, a time just before the new run began. It does not use the time of
// the Started event, because the task may already have written output by then.
func runBegins(state *model.TaskState) []int64 {
	var begins []int64
	var restart int64
	for _, e := range state.Events {
		switch {
		case e.Type == model.EventRestarting:
			restart = e.Time
		case e.Type == model.EventStarted && restart != 0:
			begins = append(begins, restart)
			restart = 0
		}
	}
	return begins
}

// seekTail applies tailLines to sel. If the node cannot select those lines itself, it returns the number of lines that the caller must skip.
func (q *request) seekTail(sel *selection) (skip int64, err error) {
	probe := *sel
	probe.Follow = false
	switch {
	case sel.tail == unset:
		return 0, nil
	case sel.tail == 0: // a special case, because the node would take 0 lines to mean all
		probe.Bytes = 1
		probe.until = math.MaxInt64
		return 0, q.output(q.r.Context(), &probe, func(f *msg.OutputFrame) error {
			sel.Cursor = f.Cursor
			return nil
		})
	case sel.until == math.MaxInt64:
		sel.Lines = sel.tail
		return 0, nil
	}
	var lines, unfinished int64 // count here: the node can tail only the newest run
	err = q.output(q.r.Context(), &probe, func(f *msg.OutputFrame) error {
		for _, c := range f.Chunks {
			lines += int64(bytes.Count(c.Data, []byte("\n")))
			unfinished = 1
			if bytes.HasSuffix(c.Data, []byte("\n")) {
				unfinished = 0
			}
		}
		return nil
	})
	return max(0, lines+unfinished-sel.tail), err
}

// output passes the selected log output to the callback take, which can return errEnough to stop early.
func (q *request) output(ctx context.Context, sel *selection, take func(*msg.OutputFrame) error) error {
	st, err := msg.ClientOutput.Open(ctx, q.servers)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := ended(st.Send(new(sel.OutputRequest))); err != nil {
		return err
	}
	_ = st.CloseSend() // Recv reports a broken stream
	for began := false; ; began = true {
		f, err := st.Recv()
		if !began && model.CodeOf(err) == model.CodeNotFound && q.pod.Alloc.ClientTerminal() {
			return q.archivedOutput(ctx, sel, take)
		}
		if errors.Is(err, io.EOF) {
			return model.Errorf(model.CodeUnavailable, "the node ended the log early: its agent may be stopping")
		}
		if err != nil {
			return err
		}
		f = before(f, sel.until)
		if err := take(f); errors.Is(err, errEnough) {
			return nil
		} else if err != nil || f.End {
			return err
		}
	}
}

// before returns the part of f that was written before the time until.
func before(f *msg.OutputFrame, until int64) *msg.OutputFrame {
	for i, c := range f.Chunks {
		if c.Time >= until {
			return &msg.OutputFrame{Chunks: f.Chunks[:i], End: true}
		}
	}
	return f
}

// logWriter writes output as the body of an answer.
type logWriter struct {
	w       io.Writer
	stamps  bool
	skip    int64 // lines still to skip
	room    int64 // bytes that may still be written, or unset for no limit
	midLine bool
}

func (l *logWriter) frame(f *msg.OutputFrame) error {
	var text []byte
	for _, c := range f.Chunks {
		for line := range bytes.Lines(c.Data) {
			whole := line[len(line)-1] == '\n'
			if l.skip > 0 {
				if whole {
					l.skip--
				}
				continue
			}
			if l.stamps && !l.midLine {
				text = append(time.Unix(0, c.Time).UTC().AppendFormat(text, stampFormat), ' ')
			}
			text = append(text, line...)
			l.midLine = !whole
		}
	}
	if l.room != unset {
		text = text[:min(int64(len(text)), l.room)]
		l.room -= int64(len(text))
	}
	if _, err := l.w.Write(text); err != nil {
		return err
	}
	if l.room == 0 {
		return errEnough
	}
	return nil
}
