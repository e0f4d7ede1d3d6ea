package httpapi

import "github.com/steppe-project/steppe/agent/rpc/msg"

func (s *Server) listApps(q *request) (any, error) {
	out, err := msg.AppList.Call(q.r.Context(), q.servers(), q.status())
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Apps), nil
}

func (s *Server) appStatus(q *request) (any, error) {
	out, err := msg.AppStatus.Call(q.r.Context(), q.servers(), &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return out.Status, nil
}
