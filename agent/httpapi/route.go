package httpapi

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Handler answers one request. It returns a value to send as JSON, or an error. A handler that has written the response itself
// returns errDone, or errBroken if it failed partway.
type Handler func(*request) (any, error)

// Route is one path of the API.
type Route struct {
	Path    string // net/http pattern without method
	Methods map[string]Handler
	Doc     string // a one-sentence description for the API reference
	// FaultStatus, if set, replaces 400 and 409 for invalid and conflicting writes, on routes where existing
	// clients expect another status (500 for jobs).
	FaultStatus int
	// Here marks routes that this agent answers itself, whatever region the request names.
	Here bool
	// Needs is the permission for GET, and WriteNeeds that for other methods. A route with Here must set both.
	Needs, WriteNeeds rpc.Needs
	// Stream marks answers that are not one JSON body.
	Stream bool
	// Paging says who applies prefix, filter and the parameters of pages.
	Paging           Paging
	unknownNamespace unknownNamespace
	// socket is true if the streamed response can also be read over a websocket.
	socket bool
	// downloads is true if a GET streams a file, which takes memory for answers.
	downloads bool
}

// get is a read-only route.
func get(path, doc string, h Handler) Route {
	return Route{Path: path, Doc: doc, Methods: map[string]Handler{http.MethodGet: h}}
}

// put returns a route for a write. It treats PUT and POST alike.
func put(path, doc string, h Handler) Route {
	return Route{Path: path, Doc: doc, Methods: map[string]Handler{http.MethodPut: h, http.MethodPost: h}}
}

// stream is a read whose answer is a stream.
func stream(path, doc string, h Handler) Route { return streamed(get(path, doc, h)) }

// streamed marks a route whose answer is a stream.
func streamed(r Route) Route {
	r.Stream = true
	return r
}

// with adds a method to a route.
func (r Route) with(method string, h Handler) Route {
	m := map[string]Handler{method: h}
	if method == http.MethodPut {
		m[http.MethodPost] = h
	}
	maps.Copy(m, r.Methods)
	r.Methods = m
	return r
}

// here marks routes as answered by this agent itself (see Route.Here).
func here(routes ...Route) []Route {
	for i := range routes {
		routes[i].Here = true
	}
	return routes
}

// download marks a route whose GET streams a file.
func (r Route) download() Route {
	r.downloads = true
	return r
}

// faults sets FaultStatus.
func (r Route) faults(status int) Route {
	r.FaultStatus = status
	return r
}

// Verbs lists the route's methods.
func (r Route) Verbs() string {
	return strings.Join(seq.SortedKeys(r.Methods), ", ")
}

func (s *Server) serve(r *Route) http.HandlerFunc {
	h := func(w http.ResponseWriter, req *http.Request) {
		handler := r.Methods[req.Method]
		if handler == nil && req.Method == http.MethodHead {
			handler = r.Methods[http.MethodGet]
		}
		if handler == nil {
			w.Header().Set(api.CodeHeader, string(model.CodeInvalid))
			http.Error(w, "Invalid method", http.StatusMethodNotAllowed)
			return
		}
		q := &request{s: s, w: w, r: req, route: r, began: time.Now()}
		err := q.answer(handler)
		s.cfg.Logger.Debug("request", "method", req.Method, "path", q.loggedPath())
		switch {
		case err == nil, err == errDone:
		case err == errBroken:
			panic(http.ErrAbortHandler) // abort the connection, so that the client sees an incomplete response
		case context.Cause(q.r.Context()) == errEnds:
			q.writeError(errEnds)
		default:
			q.writeError(err)
		}
	}
	if r.socket {
		return func(w http.ResponseWriter, req *http.Request) {
			if websocket.IsWebSocketUpgrade(req) {
				s.streamToSocket(&request{s: s, w: w, r: req, route: r}, h)
				return
			}
			h(w, req)
		}
	}
	if r.Stream {
		return h
	}
	return compressed(http.HandlerFunc(h))
}

// table is every route of the API.
func (s *Server) table() []Route {
	var all []Route
	for _, part := range [][]Route{
		s.forkRoutes(),
		s.appRoutes(), s.jobRoutes(), s.allocRoutes(), s.nodeRoutes(), s.tenancyRoutes(), s.volumeRoutes(), s.csiRoutes(), s.aclRoutes(),
		s.variableRoutes(), s.profileRoutes(), s.evalRoutes(), s.clientRoutes(), s.agentRoutes(), s.joinRoutes(),
		s.trashRoutes(),
		s.dumpRoutes(),
		s.buildRoutes(),
		s.operationRoutes(), s.postgresRoutes(),
		s.gitRoutes(),
		s.releaseRoutes(),
		s.operatorRoutes(), s.keyringRoutes(), s.signingRoutes(), s.whatIfRoutes(), s.deploymentRoutes(), s.serviceRoutes(),
		s.ingressRoutes(), s.networkRoutes(), s.networkPolicyRoutes(), s.usageRoutes(), s.alertRoutes(), s.backupRoutes(),
		s.timelineRoutes(),
		s.standingRoutes(), s.applyRoutes(), s.objectRoutes(), s.declareRoutes(), s.statusRoutes(), s.absentRoutes(),
	} {
		all = append(all, part...)
	}
	return all
}
