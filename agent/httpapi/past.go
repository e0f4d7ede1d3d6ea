package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/when"
)

// parseAt reads the parameter at, and refuses it where the answer would be of the present.
func (q *request) parseAt() (err error) {
	if !q.r.URL.Query().Has("at") {
		return nil
	}
	q.w.Header().Set(api.AtHeader, "refused")
	_, byAgent := q.route.NeedsOf(q.r.Method)
	switch reads := q.r.Method == http.MethodGet || q.r.Method == http.MethodHead || q.route.Path == "/v1/search"; {
	case !reads:
		return bad("only reads can be made for a time in the past")
	case byAgent || q.route.Stream:
		return bad("this is not known for the past: the history has the cluster's state, and nothing of agents or streams")
	}
	if q.at, err = when.Parse(q.param("at"), time.Now().UTC()); err != nil {
		return bad("at: %v", err)
	}
	q.w.Header().Set(api.AtHeader, q.at.Format(time.RFC3339Nano))
	return nil
}

// inThePast returns a caller whose reads the servers answer from their history. They refuse all other calls.
func (q *request) inThePast(servers rpc.Caller) rpc.Caller {
	return rpc.Packed(func(ctx context.Context, method string, request []byte) ([]byte, error) {
		r := &msg.HistoryReadRequest{QueryOptions: q.query, At: q.at.UnixNano(), Method: method, Request: request}
		_, r.Offset = q.at.Zone()
		r.MinIndex = 0
		out, err := msg.HistoryRead.Call(ctx, servers, r)
		if err != nil {
			return nil, err
		}
		return out.Response, nil
	})
}
