package httpapi

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/steppe-project/steppe/internal/kubestatus"
	"github.com/steppe-project/steppe/model"
)

// Kubelet is the port at which Prometheus looks for a node's container metrics.
type Kubelet struct {
	Listener net.Listener
	TLS      *tls.Config
	Node     string
	// Metrics returns the page at a path. It checks no permissions.
	Metrics func(ctx context.Context, path string) ([]byte, error)
}

// serveKubelet answers a scrape. Only the servers know the roles, so the Kubernetes API says whether the caller may get nodes/metrics.
func (s *Server) serveKubelet(w http.ResponseWriter, r *http.Request) {
	k := s.cfg.Kubelet
	question := r.Clone(r.Context())
	question.Method, question.URL = http.MethodGet, &url.URL{Path: "/api/v1/nodes/" + strings.ReplaceAll(k.Node, "/", "-") + "/metrics"}
	question.Header.Del("Upgrade")
	answer := &permit{ResponseWriter: w}
	s.serveKubernetes(answer, question)
	if !answer.granted {
		return
	}
	text, err := k.Metrics(r.Context(), r.URL.Path)
	switch {
	case model.CodeOf(err) == model.CodeNotFound:
		kubestatus.Write(w, http.StatusNotFound, err.Error())
	case err != nil:
		kubestatus.Write(w, http.StatusInternalServerError, err.Error())
	default:
		w.Header().Set("Content-Type", kubestatus.MetricsType)
		_, _ = w.Write(text) // fails only if the client has disconnected
	}
}

// permit passes a refusal on to the caller, and holds back the empty answer that grants access.
type permit struct {
	http.ResponseWriter
	granted bool
}

// WriteHeader implements http.ResponseWriter.
func (p *permit) WriteHeader(code int) {
	if p.granted = code == http.StatusNoContent; !p.granted {
		p.ResponseWriter.WriteHeader(code)
	}
}
