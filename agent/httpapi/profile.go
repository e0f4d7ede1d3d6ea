package httpapi

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func (s *Server) profileRoutes() []Route {
	return here(stream("/v1/agent/pprof/{name}", "A Go profile of this agent. Without a token it needs `enable_debug`.",
		s.profile).needs(rpc.Can(acl.Agent, acl.Write)))
}

func (s *Server) profile(q *request) (any, error) {
	if rpc.PrincipalOf(q.r.Context()).Kind == acl.KindAnonymous && !s.cfg.Debug {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: profiles need access control and a token, or enable_debug")
	}
	conf, _ := s.cfg.Agent.Self()["config"].(map[string]any)
	if id := q.param("server_id"); !slices.Contains([]string{"", fmt.Sprint(conf["Name"]), fmt.Sprint(conf["Name"], ".", conf["Region"])}, id) {
		return nil, model.Errorf(model.CodeInternal, "unknown Nomad server %s", id) // the exact text that Nomad API clients expect
	}
	if q.param("node_id") != "" {
		return nil, bad("an agent profiles only itself: leave out node_id, and call the node's own address")
	}
	name, params := q.r.PathValue("name"), q.r.URL.Query()
	h := map[string]http.HandlerFunc{"cmdline": programName, "profile": pprof.Profile, "trace": pprof.Trace}[name]
	if h == nil {
		h = pprof.Handler(name).ServeHTTP
		params.Del("seconds") // clients always send it, and pprof would take it as a request for a delta profile
	} else if seconds := params.Get("seconds"); seconds == "" || seconds == "0" {
		params.Set("seconds", "1")
	}
	q.r.URL.RawQuery = params.Encode()
	h(q.w, q.r)
	return nil, errDone
}
