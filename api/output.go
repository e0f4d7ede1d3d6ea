package api

import (
	"context"
	"encoding/json"
	"iter"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
)

// Output selects the part of a task's output to read. Reading begins at Cursor, or else at the latest of the
// positions given by Since, Lines and Bytes.
type Output struct {
	Task   string
	Type   string // stdout, stderr; "" is both
	Since  time.Time
	Lines  int64  // read the last Lines lines of both streams together
	Bytes  int64  // read the last Bytes bytes of each stream
	Cursor string // resume after the frame that had this cursor
	Follow bool   // keep streaming until the task has ended and will not restart
}

// OutputFrame is a piece of a task's output. One without chunks is a heartbeat.
type OutputFrame struct {
	Chunks []OutputChunk
	Cursor string // the position after this frame, from which to resume
	End    bool   // this is the last frame
}

// OutputChunk is what a task wrote to one stream at one time.
type OutputChunk struct {
	Stderr bool
	Time   int64 // unix ns; 0 where none was recorded
	Data   []byte
}

// Output reads a task's standard output and error in the order in which they were
// written. The sequence ends with its last frame or with an error.
func (a Allocations) Output(ctx context.Context, id string, o Output) iter.Seq2[*OutputFrame, error] {
	q := params("task", o.Task, "type", o.Type, "cursor", o.Cursor, "follow", boolText(o.Follow),
		"lines", strconv.FormatInt(o.Lines, 10), "bytes", strconv.FormatInt(o.Bytes, 10))
	if !o.Since.IsZero() {
		q.Params["since"] = o.Since.UTC().Format(time.RFC3339Nano)
	}
	return logFrames(ctx, a.c, "/v1/client/fs/output/"+esc(id), q, func(f *OutputFrame) bool { return f.End })
}

// SearchLogs reads the logs of all instances of an app or job, also of ended ones, in order of time. The notes of the
// frames say what is missing. The sequence ends with its last frame or with an error.
func (c *Client) SearchLogs(ctx context.Context, s logsearch.Query, q *Query) iter.Seq2[*logsearch.Frame, error] {
	text := func(ns int64) string {
		if ns == 0 {
			return ""
		}
		return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
	}
	q = with(q, "name", s.Name, "group", s.Group, "task", s.Task, "node", s.NodeID, "type", s.Type, "grep", s.Grep,
		"since", text(s.Since), "until", text(s.Until), "limit", strconv.FormatInt(s.First, 10), "lines", strconv.FormatInt(s.Last, 10))
	return logFrames(ctx, c, "/v1/logs", q, func(f *logsearch.Frame) bool { return f.End })
}

// logFrames reads JSON objects, up to the one that isLast recognizes.
func logFrames[F any](ctx context.Context, c *Client, path string, q *Query, isLast func(*F) bool) iter.Seq2[*F, error] {
	return func(yield func(*F, error) bool) {
		body, err := c.Stream(ctx, path, q)
		if err != nil {
			yield(nil, err)
			return
		}
		defer body.Close()
		for frames := json.NewDecoder(body); ; {
			var f F
			if err := frames.Decode(&f); err != nil {
				yield(nil, model.Errorf(model.CodeUnavailable, "the connection was lost, and there may be more output: %w", err))
				return
			}
			if !yield(&f, nil) || isLast(&f) {
				return
			}
		}
	}
}
