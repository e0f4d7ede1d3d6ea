package httpapi

import "github.com/steppe-project/steppe/agent/rpc/msg"

func (s *Server) listApps(q *request) (any, error) {
	out, err := callRead(q, &msg.AppList, q.status())
	return orEmpty(out.Apps), err
}

func (s *Server) appStatus(q *request) (any, error) {
	out, err := callRead(q, &msg.AppStatus, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	return out.Status, err
}
