package httpapi

import (
	"net/http"
	"net/http/pprof"
)

// host describes the machine.
func (s *Server) host(*request) (any, error) {
	facts, err := machineFacts()
	if err != nil {
		return nil, err
	}
	return map[string]any{"AgentID": s.cfg.Agent.Self()["member"], "HostData": facts}, nil
}

// debugRoutes serves Go's profiles when the configuration allows it.
func (s *Server) debugRoutes(mux *http.ServeMux) {
	if !s.cfg.Debug {
		return
	}
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
}
