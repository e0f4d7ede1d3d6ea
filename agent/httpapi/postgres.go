package httpapi

import "github.com/steppe-project/steppe/agent/rpc/msg"

func (s *Server) postgresRoutes() []Route {
	return []Route{
		put("/v1/database/{id}/restore-at", "Restore a PostgreSQL database to an instant, as a new database or in place.", s.restoreDatabaseAt),
		put("/v1/database/{id}/verify", "Start the operation that restores a PostgreSQL database's newest backup as a trial, and checks it.", s.verifyDatabase),
		put("/v1/database/{id}/switch", "Start the operation that makes a database's replica its primary.", s.switchDatabase),
		get("/v1/database/{id}/unreplicated", "List the unlogged tables and logical slots that a planned switch would lose.", s.listUnreplicated),
	}
}

func (s *Server) restoreDatabaseAt(q *request) (any, error) {
	r := &msg.TimeRestoreRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")}
	if err := q.body(&r.Restore, false); err != nil {
		return nil, err
	}
	return call(q, &msg.DatabaseRestoreAt, r)
}

func (s *Server) verifyDatabase(q *request) (any, error) {
	out, err := call(q, &msg.DatabaseVerify, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	return out.Operation, err
}

func (s *Server) switchDatabase(q *request) (any, error) {
	r := &msg.SwitchRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")}
	if err := q.body(&r.Switch, true); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.DatabaseSwitch, r)
	return out.Operation, err
}

func (s *Server) listUnreplicated(q *request) (any, error) {
	out, err := call(q, &msg.DatabaseUnreplicated, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	return append([]string{}, out.Unreplicated...), nil
}
