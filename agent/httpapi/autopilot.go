package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func (s *Server) autopilotConfig(q *request) (any, error) {
	out, err := msg.AutopilotGet.Call(q.r.Context(), q.servers(), q.status())
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return autopilotConfigOf(out.Config), nil
}

func (s *Server) setAutopilotConfig(q *request) (any, error) {
	body, err := q.rawBody(MaxBodyBytes)
	if err != nil {
		return nil, err
	}
	cas, index, err := q.cas()
	if err != nil {
		return nil, err
	}
	change := changeAutopilot{Body: body, CAS: cas, Index: index, Read: q.status(), Write: q.writeOptions()}
	out, err := change.Make(q.r.Context(), q.servers())
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return out.Updated, nil
}

func (s *Server) autopilotHealth(q *request) (any, error) {
	out, err := msg.AutopilotHealth.Call(q.r.Context(), q.servers(), q.status())
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	if !out.Healthy {
		q.w.Header().Set("Content-Type", "application/json")
		q.w.WriteHeader(http.StatusTooManyRequests)
	}
	return autopilotHealth(out), nil
}
