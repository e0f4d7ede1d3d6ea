package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/restart"
)

func (s *Server) operationRoutes() []Route {
	return []Route{
		get("/v1/operations", "List the operations that the leader drives or has driven, newest first.", s.listOperations).ofNamespace(isError),
		get("/v1/operation/{id}", "Read an operation, or cancel it.", s.getOperation).with(http.MethodDelete, s.cancelOperation),
		put("/v1/database/{id}/password", "Start the operation that gives a database a new password, and its apps the new URL.", s.changePassword),
	}
}

func (s *Server) listOperations(q *request) (any, error) {
	out, err := callRead(q, &msg.OperationList, q.status())
	return orEmpty(out.Operations), err
}

func (s *Server) getOperation(q *request) (any, error) {
	r := q.status()
	r.Prefix = q.r.PathValue("id")
	out, err := callRead(q, &msg.OperationList, r)
	if err != nil {
		return nil, err
	}
	if len(out.Operations) == 0 || out.Operations[0].ID != r.Prefix {
		return nil, model.Errorf(model.CodeNotFound, "there is no operation %.100q: see steppe operation list", r.Prefix)
	}
	return out.Operations[0], nil
}

func (s *Server) cancelOperation(q *request) (any, error) {
	force, err := q.flag("force")
	if err != nil {
		return nil, err
	}
	r := &msg.OperationCancelRequest{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id"), Force: force}
	out, err := call(q, &msg.OperationCancel, r)
	return out.Operation, err
}

func (s *Server) changePassword(q *request) (any, error) {
	out, err := call(q, &msg.DatabasePassword, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	return out.Operation, err
}

func (s *Server) restartJob(q *request) (any, error) { return startRestart(q, false) }

func (s *Server) restartApp(q *request) (any, error) { return startRestart(q, true) }

func startRestart(q *request, app bool) (*restart.Plan, error) {
	var body restart.Request
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	r := &msg.RestartRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), App: app, Restart: body}
	out, err := call(q, &msg.JobRestart, r)
	return &out.Plan, err
}
