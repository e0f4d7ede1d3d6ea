package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func (s *Server) standingRoutes() []Route {
	return []Route{
		get("/v1/standing/jobs", "List jobs in short rows with their status. Launches are listed only for `parent` or `job`.", s.jobRows).
			ofNamespace(isError),
		get("/v1/standing/allocations", "List allocations in short rows with their status, of a `job` or `node`, or one `id`. "+
			"Without `all`, those that have ended are left out, except for failures that nothing has replaced.", s.allocRows).ofNamespace(isError),
		get("/v1/standing/nodes", "List nodes, or one `node`, in short rows with their status and what is reserved.", s.nodeRows),
		get("/v1/standing/objects", "List the Kubernetes objects that the token may read, except Events, in short rows, or that of one `job`. "+
			"`group`, `kind` and `name` select one with its manifest.", s.objectRows).ofNamespace(isError),
	}
}

// standingRows fetches the rows of one of the status lists from the servers.
func standingRows[Resp any](q *request, m rpc.Method[msg.StandingQuery, Resp], r *msg.StandingQuery) (*Resp, error) {
	r.QueryOptions = q.query
	return call(q, &m, r)
}

func (s *Server) jobRows(q *request) (any, error) {
	out, err := standingRows(q, msg.JobRows, &msg.StandingQuery{JobID: q.param("job"), ParentID: q.param("parent")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	for i := range out.Rows {
		out.Rows[i].Images = orEmpty(out.Rows[i].Images)
	}
	return orEmpty(out.Rows), nil
}

func (s *Server) allocRows(q *request) (any, error) {
	all, err := q.flag("all")
	if err != nil {
		return nil, err
	}
	out, err := standingRows(q, msg.AllocRows, &msg.StandingQuery{JobID: q.param("job"), NodeID: q.param("node"), AllocID: q.param("id"), All: all})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Rows), nil
}

func (s *Server) nodeRows(q *request) (any, error) {
	out, err := standingRows(q, msg.NodeRows, &msg.StandingQuery{NodeID: q.param("node")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Rows), nil
}

func (s *Server) objectRows(q *request) (any, error) {
	r := &msg.ObjectRowsQuery{QueryOptions: q.query, JobID: q.param("job"), Group: q.param("group"), Kind: q.param("kind"), Name: q.param("name")}
	out, err := callRead(q, &msg.ObjectRows, r)
	return orEmpty(out.Rows), err
}
