package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/repos"
)

func (s *Server) forkRoutes() []Route {
	return []Route{
		get("/v1/forks", "List the forks of all apps, or of the one that `app` names.", s.listForks).ofNamespace(isError),
		put("/v1/app/{id}/forks", "Start the operation that makes a private copy of an app, as it is or as it was.", s.createFork),
		Route{Path: "/v1/app/{id}/forks/{name}", Doc: "Have a fork deleted, with its data."}.with(http.MethodDelete, s.deleteFork),
		put("/v1/apply/rehearse", "Start the operation that tries the release of a finished plan on a fork. It does not make the release. "+
			"If tables or columns with data are dropped, it fails unless `accept_loss` is set.", s.rehearse),
	}
}

func (s *Server) listForks(q *request) (any, error) {
	out, err := callRead(q, &msg.ForkList, &msg.IDQuery{QueryOptions: q.query, ID: q.param("app")})
	return orEmpty(out.Forks), err
}

func (s *Server) createFork(q *request) (any, error) {
	var body repos.ForkRequest
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.ForkCreate, &msg.ForkRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Fork: body})
	return api.Forked{Fork: out.Fork, Operation: out.Operation}, err
}

func (s *Server) deleteFork(q *request) (any, error) {
	r := &msg.ForkRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id"), Fork: repos.ForkRequest{Name: q.r.PathValue("name")}}
	out, err := call(q, &msg.ForkDelete, r)
	return out.Fork, err
}

func (s *Server) rehearse(q *request) (any, error) {
	var body struct {
		Write  objectsBody
		Access repos.ForkAccess
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	write, _, err := q.objectsRequest(&body.Write)
	if err != nil {
		return nil, err
	}
	write.WriteOptions = msg.WriteOptions{Namespace: q.query.Namespace}
	r := &msg.RehearseRequest{WriteOptions: q.writeOptions(), Write: *write, Access: body.Access}
	if r.AcceptLoss, err = q.flag("accept_loss"); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.ForkRehearse, r)
	return api.Forked{Fork: out.Fork, Operation: out.Operation}, err
}
