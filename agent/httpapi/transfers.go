package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/transfer"
)

func (s *Server) upgradeDatabase(q *request) (any, error) {
	var body transfer.Upgrade
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	r := &msg.UpgradeDatabaseRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Upgrade: body}
	return msg.DatabaseUpgrade.Call(q.r.Context(), q.servers(), r)
}

func (s *Server) importDatabase(q *request) (any, error) {
	var body transfer.Import
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	r := &msg.ImportDatabaseRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Import: body}
	return msg.DatabaseImport.Call(q.r.Context(), q.servers(), r)
}

func (s *Server) reopenDatabase(q *request) (any, error) {
	out, err := msg.DatabaseReopen.Call(q.r.Context(), q.servers(), &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	return out.Operation, nil
}
