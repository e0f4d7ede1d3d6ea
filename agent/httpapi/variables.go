package httpapi

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) variableRoutes() []Route {
	return []Route{
		get("/v1/vars", "List variables, without their items. With `projects`, the records of Compose projects have theirs.", s.listVariables).
			paged().ofNamespace(isErrorIfStrict),
		// Clients parse the body of every 409 on this route as a variable, so other conflicts return 400.
		get("/v1/var/{path...}", "Read, write or delete a variable. With a `cas` that is not its ModifyIndex, the answer is 409 and the present variable. "+
			"`lock-acquire`, `lock-renew` and `lock-release` act on its lock.", s.getVariable).
			with(http.MethodPut, s.putVariable).with(http.MethodDelete, s.deleteVariable).faults(http.StatusBadRequest),
		get("/v1/var-history/{path...}", "The present and previous values of a variable, newest first. To revert, write one of them again.", s.variableHistory),
		put("/v1/operator/variable-key/export", "Return the `Key` that encrypts the variables.", func(q *request) (any, error) {
			return call(q, &msg.VariableKeyExport, &msg.VariableKeyRequest{WriteOptions: q.writeOptions()})
		}),
		put("/v1/operator/variable-key/import", "Give the `Key` back to servers that all lack it.", func(q *request) (any, error) {
			var body struct{ Key string }
			if err := q.body(&body, false); err != nil {
				return nil, err
			}
			return call(q, &msg.VariableKeyImport, &msg.VariableKeyRequest{WriteOptions: q.writeOptions(), Secret: body.Key})
		}),
	}
}

func (s *Server) listVariables(q *request) (any, error) {
	projects, err := q.flag("projects")
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.VariableList, &msg.VariableListRequest{QueryOptions: q.query, Projects: projects})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	return orEmpty(out.Variables), nil
}

func (s *Server) getVariable(q *request) (any, error) {
	if q.r.PathValue("path") == "" {
		return nil, bad("missing variable path")
	}
	out, err := call(q, &msg.VariableGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("path")})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	if len(out.Variables) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "variable not found")
	}
	return out.Variables[0], nil
}

func (s *Server) variableHistory(q *request) (any, error) {
	path := q.r.PathValue("path")
	if path == "" {
		return nil, bad("missing variable path")
	}
	out, err := call(q, &msg.VariableHistory, &msg.IDQuery{QueryOptions: q.query, ID: path})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	if len(out.Variables) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "variable not found")
	}
	return out.Variables, nil
}

func (q *request) variableRequest() (*msg.VariableRequest, error) {
	r := &msg.VariableRequest{WriteOptions: q.writeOptions(), Path: q.r.PathValue("path")}
	if q.r.URL.Query().Has("cas") {
		index, err := strconv.ParseUint(q.param("cas"), 10, 64)
		if err != nil {
			return nil, bad("can not parse cas: %q is no index", q.param("cas"))
		}
		r.CAS = &index
	}
	return r, nil
}

// variableMethod picks the RPC method for a PUT of a variable: a lock operation if a query parameter such as lock-acquire asks
// for one, and otherwise a plain write.
func (q *request) variableMethod() (rpc.Method[msg.VariableRequest, msg.VariableResponse], error) {
	method := msg.VariablePut
	for name, m := range map[string]rpc.Method[msg.VariableRequest, msg.VariableResponse]{
		"lock-acquire": msg.VariableAcquire, "lock-renew": msg.VariableRenew, "lock-release": msg.VariableRelease,
	} {
		if !q.r.URL.Query().Has(name) {
			continue
		}
		if method.Name != msg.VariablePut.Name {
			return method, bad("give only one of lock-acquire, lock-renew and lock-release")
		}
		method = m
	}
	return method, nil
}

func (s *Server) putVariable(q *request) (any, error) {
	method, err := q.variableMethod()
	if err != nil {
		return nil, err
	}
	locking := method.Name != msg.VariablePut.Name
	var body struct {
		Namespace string
		Items     textfile.Strings
		Lock      *model.VariableLock
	}
	r, err := q.variableRequest()
	if err == nil {
		err = q.body(&body, locking)
	}
	switch {
	case err != nil:
		return nil, err
	case len(body.Items) == 0 && !locking:
		return nil, bad("variable missing required Items object")
	}
	r.Namespace = cmp.Or(body.Namespace, r.Namespace)
	r.Items = body.Items
	r.Lock = body.Lock
	return q.variableWritten(call(q, &method, r))
}

func (s *Server) deleteVariable(q *request) (any, error) {
	var body struct{ Lock *model.VariableLock }
	r, err := q.variableRequest()
	if err != nil {
		return nil, err
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	r.Lock = body.Lock
	if r.Forever, err = q.flag("forever"); err != nil {
		return nil, err
	}
	v, err := q.variableWritten(call(q, &msg.VariableDelete, r))
	if err != nil {
		return nil, err
	}
	if v.ModifyIndex == 0 && q.strict() {
		return nil, model.Errorf(model.CodeNotFound, "variable not found")
	}
	q.w.WriteHeader(http.StatusNoContent)
	return nil, errDone
}

// variableWritten handles the result of a variable write. On a conflict it writes the 409 response itself.
func (q *request) variableWritten(out *msg.VariableResponse, err error) (*model.Variable, error) {
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	if out.Warning != "" {
		q.w.Header().Set(api.WarningHeader, out.Warning)
	}
	if !out.Conflict {
		return out.Variable, nil
	}
	q.w.Header().Set("Content-Type", "application/json")
	q.w.Header().Set(api.CodeHeader, string(model.CodeConflict))
	if out.Locking != "" {
		q.w.Header().Set(api.LockHeader, out.Locking)
	}
	q.w.WriteHeader(http.StatusConflict)
	_ = q.writeJSON(out.Variable) // it fails only if the client is gone
	return nil, errDone
}
