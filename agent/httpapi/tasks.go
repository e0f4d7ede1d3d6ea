package httpapi

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// taskListener yields the connections of all tasks' sockets, so that they share one http.Server.
type taskListener struct {
	conns  <-chan net.Conn
	closed chan struct{}
}

// Accept implements net.Listener.
func (l taskListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. net/http calls it once.
func (l taskListener) Close() error { close(l.closed); return nil }

// Addr implements net.Listener.
func (taskListener) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "tasks"} }

type fromTask struct{}

// serveTask answers a request from a task's socket. It serves only the API routes, because other paths do not check
// tokens.
func (s *Server) serveTask(w http.ResponseWriter, r *http.Request) {
	switch token := (&request{r: r}).token(); {
	case token == "" && isKubernetes(r):
		turnAway(w, r, "a task always needs a token: send that of its service account", http.StatusUnauthorized)
	case token == "":
		w.Header().Set(api.CodeHeader, string(model.CodeDenied))
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "api.sock always needs a token: send the task's NOMAD_TOKEN or secrets/nomad_token as X-Nomad-Token", http.StatusUnauthorized)
	case strings.HasPrefix(r.URL.Path, "/v1/") || strings.HasPrefix(r.URL.Path, "/.well-known/") || isKubernetes(r):
		s.handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), fromTask{}, true)))
	default:
		http.NotFound(w, r)
	}
}

// checkTask refuses a bad token from a task's socket, also on public routes and without access control.
func (q *request) checkTask(ctx context.Context) error {
	if ctx.Value(fromTask{}) == nil {
		return nil
	}
	who, err := q.s.cfg.Guard.Resolve(ctx, q.query.AuthToken)
	if err == nil && who.Kind == acl.KindAnonymous {
		_, err = msg.AuthResolve.Call(ctx, q.s.cfg.Servers, &msg.AuthResolveRequest{Secret: q.query.AuthToken, Always: true})
	}
	return err
}
