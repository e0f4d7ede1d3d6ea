package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

func (s *Server) deleteApp(q *request) (any, error) {
	var body apps.Removal
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.AppDelete, &msg.AppDeleteRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Removal: body})
	if err != nil {
		return nil, err
	}
	out.Goes, out.Stays = orEmpty(out.Goes), orEmpty(out.Stays)
	return out, nil
}

func (s *Server) restoreApp(q *request) (any, error) {
	var body backup.AppRestoreRequest
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	return call(q, &msg.AppRestore, &msg.AppRestoreRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Restore: body})
}

func (s *Server) listCrons(q *request) (any, error) {
	out, err := callRead(q, &msg.AppCrons, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	return orEmpty(out.Crons), err
}
