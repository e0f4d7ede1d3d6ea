package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func (s *Server) trashRoutes() []Route {
	return []Route{
		get("/v1/trash", "List the deleted jobs, variables, volumes, namespaces and Kubernetes objects that can be brought back.", s.listTrash).
			ofNamespace(isError),
		put("/v1/trash/{kind}/{name...}", "Bring back the newest deletion of a name, or erase all of them. `deleted` chooses one by its index.", s.undo).
			with(http.MethodDelete, s.eraseTrash),
	}
}

func (s *Server) listTrash(q *request) (any, error) {
	out, err := callRead(q, &msg.TrashList, q.status())
	return orEmpty(out.Entries), err
}

func (q *request) trashRequest() (*msg.TrashRequest, error) {
	index, err := q.number("deleted")
	return &msg.TrashRequest{WriteOptions: q.writeOptions(), Noun: q.r.PathValue("kind"), Name: q.r.PathValue("name"), Index: uint64(index)}, err
}

func (s *Server) undo(q *request) (any, error) {
	r, err := q.trashRequest()
	if err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.TrashUndo, r)
	return out.Restored, err
}

func (s *Server) eraseTrash(q *request) (any, error) {
	r, err := q.trashRequest()
	if err != nil {
		return nil, err
	}
	return q.written(call(q, &msg.TrashErase, r))
}
