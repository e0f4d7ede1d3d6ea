package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) evalRoutes() []Route {
	return []Route{
		get("/v1/evaluations", "List evaluations, or delete some while the broker is paused.", s.listEvals).
			paged().ofNamespace(isErrorIfStrict).with(http.MethodDelete, s.deleteEvals),
		get("/v1/evaluations/count", "Count evaluations.", s.countEvals).paged(),
		get("/v1/evaluation/{id}", "Read an evaluation.", s.getEval),
		get("/v1/evaluation/{id}/allocations", "List an evaluation's allocations.", s.evalAllocs).paged(),
	}
}

func (q *request) evalList() *msg.EvalListRequest {
	return &msg.EvalListRequest{QueryOptions: q.query, Status: q.param("status"), JobID: q.param("job")}
}

func (s *Server) listEvals(q *request) (any, error) {
	if err := checkPrefix(q.query.Prefix); err != nil {
		return nil, err
	}
	out, err := callList(q, &msg.EvalList, q.evalList())
	return orEmpty(out.Evals), err
}

func (s *Server) countEvals(q *request) (any, error) {
	out, err := callRead(q, &msg.EvalCount, q.evalList())
	return struct{ Count int }{out.Count}, err
}

func (s *Server) getEval(q *request) (any, error) {
	related, err := q.flag("related")
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.EvalGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id"), Related: related})
	if err != nil {
		return nil, err
	}
	if out.Eval == nil {
		return nil, model.Errorf(model.CodeNotFound, "eval not found")
	}
	eval := *out.Eval
	if related {
		eval.RelatedEvals = orEmpty(out.Related)
	}
	return &eval, nil
}

func (s *Server) evalAllocs(q *request) (any, error) {
	out, err := callList(q, &msg.AllocList, &msg.AllocListRequest{
		QueryOptions: q.query, EvalID: q.r.PathValue("id"), TaskStates: true,
	})
	return orEmpty(out.Allocs), err
}

func (s *Server) deleteEvals(q *request) (any, error) {
	var body struct {
		EvalIDs []string
		Filter  string
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	if (len(body.EvalIDs) == 0) == (body.Filter == "") {
		return nil, bad("name the evaluations to delete by EvalIDs or by Filter, one of the two")
	}
	if body.Filter != "" {
		q.query.Filter = body.Filter
		found, err := call(q, &msg.EvalList, q.evalList())
		if err != nil {
			return nil, err
		}
		for _, e := range found.Evals {
			body.EvalIDs = append(body.EvalIDs, e.ID)
		}
	}
	_, err := callWrite(q, &msg.EvalDelete, &msg.EvalDeleteRequest{WriteOptions: q.writeOptions(), IDs: body.EvalIDs})
	return struct{ Count int }{len(body.EvalIDs)}, err
}
