package httpapi

import (
	"encoding/json"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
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
	if text := q.param("since"); text != "" {
		since, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return nil, bad("since: %q is not a time such as 2006-01-02T15:04:05Z", text)
		}
		req.Since = int64(since.Sub(time.Unix(0, 0))) // unlike UnixNano, Sub saturates instead of overflowing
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
	st, err := msg.ClientOutput.Open(q.r.Context(), q.callerFor(req.AllocID))
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if err := ended(st.Send(req)); err != nil {
		return nil, err
	}
	_ = st.CloseSend() // Recv reports a broken stream
	return nil, q.copyStream(false, func() ([]byte, error) {
		frame, err := st.Recv()
		if err != nil {
			return nil, err
		}
		data, err := json.Marshal(frame)
		return append(data, '\n'), err
	})
}
