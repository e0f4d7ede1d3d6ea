package httpapi

import (
	"cmp"
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// emptyList returns an empty list. It still blocks like any blocking query, because a watching client would
// otherwise poll in a tight loop.
func (q *request) emptyList() (any, error) {
	if q.query.MinIndex >= 1 {
		wait := cmp.Or(q.query.MaxWait, MaxWait)
		if !wake.Sleep(q.r.Context(), wait) {
			return nil, q.r.Context().Err()
		}
	}
	q.meta(msg.QueryMeta{Index: 1, KnownLeader: true})
	return []any{}, nil
}

// The handlers named enterprise, later and missing answer requests for features that this version lacks, in ways that
// existing clients tolerate.
func enterprise(*request) (any, error) {
	return nil, &statusError{http.StatusNotImplemented, "Nomad Enterprise only endpoint"}
}

func later(what string) Handler {
	return func(*request) (any, error) {
		return nil, &statusError{http.StatusNotImplemented, what + " not supported by this version"}
	}
}

// missing returns a handler that answers 404, for a kind of object that never exists.
func missing(what string) Handler {
	return func(q *request) (any, error) {
		q.meta(msg.QueryMeta{Index: 1, KnownLeader: true})
		return nil, model.Errorf(model.CodeNotFound, "%s not found", what)
	}
}

// every returns a route that answers all HTTP methods with the same handler.
func every(path, doc string, h Handler) Route {
	return get(path, doc, h).with(http.MethodPut, h).with(http.MethodDelete, h)
}

// absentRoutes are stubs for features that Steppe lacks but that Nomad API clients query.
func (s *Server) absentRoutes() []Route {
	var all []Route
	for _, part := range [][]Route{s.neverRoutes(), s.claimRoutes(), s.otherVolumeRoutes(), s.laterRoutes()} {
		for _, r := range here(part...) {
			all = append(all, r.needs(rpc.Public)) // no token is needed, because the responses are constants
		}
	}
	return all
}

// neverRoutes are stubs for Nomad Enterprise features, which Steppe has no counterpart for.
func (s *Server) neverRoutes() []Route {
	license := get("/v1/operator/license", "No licence is needed.", func(q *request) (any, error) {
		q.w.WriteHeader(http.StatusNoContent)
		return nil, errDone
	}).with(http.MethodPut, enterprise)
	license.Stream = true
	pause := func(*request) (any, error) { return nil, model.Errorf(model.CodeInternal, "Enterprise only") }
	return []Route{
		license,
		get("/v1/sentinel/policies", "Not supported.", enterprise),
		every("/v1/sentinel/policy/{name}", "Not supported.", enterprise),
		get("/v1/recommendations", "Not supported.", enterprise),
		every("/v1/recommendation", "Not supported.", enterprise),
		every("/v1/recommendation/{id}", "Not supported.", enterprise),
		every("/v1/operator/utilization", "Not supported.", enterprise),
		every("/v1/client/allocation/{alloc}/pause", "Not supported.", pause),
	}
}

// claimRoutes are stubs that report no volume claim records, because Steppe derives claims from allocations.
func (s *Server) claimRoutes() []Route {
	return []Route{
		get("/v1/volumes/claims", "Empty: a volume lists its allocations.", (*request).emptyList),
		every("/v1/volumes/claim/{id}", "Empty: a volume lists its allocations.", missing("volume claim")),
	}
}

// otherVolumeRoutes are stubs for unsupported volume types and actions.
func (s *Server) otherVolumeRoutes() []Route {
	unknown := func(q *request) (any, error) {
		q.meta(msg.QueryMeta{Index: 1, KnownLeader: true})
		const known = "the kinds of volume are host and csi, and only csi has actions: create, delete and detach"
		if q.r.Method == http.MethodPut || q.r.Method == http.MethodPost {
			return nil, &statusError{http.StatusNotImplemented, "not supported: " + known}
		}
		return nil, model.Errorf(model.CodeNotFound, "volume not found: %s", known)
	}
	return []Route{
		every("/v1/volume/{kind}/{id}", "An error: the kinds of volume are `host` and `csi`.", unknown),
		put("/v1/volume/{kind}/{id}/{action}", "An error: only `csi` volumes have actions.", unknown).with(http.MethodDelete, unknown),
	}
}

// laterRoutes are stubs for features that are not implemented yet.
func (s *Server) laterRoutes() []Route {
	return []Route{
		get("/v1/client/allocation/{alloc}/snapshot", "Not supported. To move an allocation's data, set migrate in its ephemeral_disk block.",
			later("downloading an allocation's data as an archive is")),
		get("/v1/agent/monitor/export", "Not supported yet.", later("export of logs is")),
		get("/v1/operator/upgrade-check/{check}", "Not supported yet.", later("upgrade checks are")),
	}
}
