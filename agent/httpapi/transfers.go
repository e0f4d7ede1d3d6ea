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
	return call(q, &msg.DatabaseUpgrade, r)
}

func (s *Server) importDatabase(q *request) (any, error) {
	var body transfer.Import
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	r := &msg.ImportDatabaseRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Import: body}
	return call(q, &msg.DatabaseImport, r)
}

func (s *Server) reopenDatabase(q *request) (any, error) {
	out, err := call(q, &msg.DatabaseReopen, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	return out.Operation, err
}
