package httpapi

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/logsearch"
)

func (q *request) outputRequest() (*msg.OutputRequest, error) {
	id, err := q.allocID()
	if err != nil {
		return nil, err
	}
	req := &msg.OutputRequest{QueryOptions: q.query, AllocID: id, Task: q.param("task"), Type: q.param("type"), Cursor: q.param("cursor")}
	if req.Task == "" {
		return nil, bad("must provide task name")
	}
	if req.Since, err = logTime("since", q.param("since")); err != nil {
		return nil, err
	}
	if req.Lines, err = q.number("lines"); err != nil {
		return nil, err
	}
	if req.Bytes, err = q.number("bytes"); err != nil {
		return nil, err
	}
	req.Follow, err = q.flag("follow")
	return req, err
}

// fsOutput answers with one JSON frame a line.
func (s *Server) fsOutput(q *request) (any, error) {
	req, err := q.outputRequest()
	if err != nil {
		return nil, err
	}
	return nil, copyFrames(q, msg.ClientOutput, q.callerFor(req.AllocID), req)
}

// logSearch answers with one JSON frame a line.
func (s *Server) logSearch(q *request) (any, error) {
	query := logsearch.Query{
		Name: q.param("name"), Group: q.param("group"), Task: q.param("task"), NodeID: q.param("node"), Type: q.param("type"), Grep: q.param("grep"),
	}
	var errs [4]error
	query.Since, errs[0] = logTime("since", q.param("since"))
	query.Until, errs[1] = logTime("until", q.param("until"))
	query.First, errs[2] = q.number("limit")
	query.Last, errs[3] = q.number("lines")
	if err := cmp.Or(errs[:]...); err != nil {
		return nil, err
	}
	return nil, copyFrames(q, msg.LogSearch, q.servers(), &msg.LogSearchRequest{QueryOptions: q.query, Query: query})
}

// logTime returns a time in nanoseconds since 1970, or 0 for "".
func logTime(name, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0, bad("%s: %q is not a time such as 2006-01-02T15:04:05Z", name, text)
	}
	return int64(t.Sub(time.Unix(0, 0))), nil // unlike UnixNano, Sub saturates instead of overflowing
}

// copyFrames sends a request, and writes each message of the answer as a line of JSON.
func copyFrames[In, Out any](q *request, method rpc.StreamMethod[In, Out], to rpc.Caller, req *In) error {
	st, err := method.Open(q.r.Context(), to)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := ended(st.Send(req)); err != nil {
		return err
	}
	_ = st.CloseSend() // Recv reports a broken stream
	return q.copyStream(false, func() ([]byte, error) {
		frame, err := st.Recv()
		if err != nil {
			return nil, err
		}
		data, err := json.Marshal(frame)
		return append(data, '\n'), err
	})
}
