package httpapi

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/kubestatus"
	"github.com/steppe-project/steppe/model"
)

// isKubernetes reports whether a request is for the Kubernetes API.
func isKubernetes(r *http.Request) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch first {
	case "api", "apis", "version", "openapi", "healthz", "livez", "readyz", "metrics":
		return true
	}
	return false
}

// serveKubernetes serves a Kubernetes API request under the same limits as all other routes. Permissions are checked by the
// Config.Kubernetes handler.
func (s *Server) serveKubernetes(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Kubernetes == nil {
		kubestatus.Write(w, http.StatusNotFound, "this agent does not offer the Kubernetes API")
		return
	}
	q := &request{s: s, w: w, r: r}
	defer q.releaseLargeBody()
	q.r = r.WithContext(q.credit(r.Context(), q.token()))
	if err := q.admitKubernetes(); err != nil {
		kubestatus.Write(w, refusalStatus(err), err.Error())
		return
	}
	s.cfg.Logger.Debug("request", "method", r.Method, "path", r.URL.Path)
	s.cfg.Kubernetes.ServeHTTP(w, q.r)
}

// isProgramSocket reports whether a websocket cannot be a web page's, although it may have the Origin that some libraries make
// up. A page can give its websocket no token header. A proxy could add one, but leaves the headers that every browser sends.
func isProgramSocket(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ") && r.Header.Get("Accept-Language") == "" && !strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// admitKubernetes checks a request's origin, its rate and a task's token, and reads its body into memory.
func (q *request) admitKubernetes() error {
	if err := q.checkHost(); err != nil {
		return err
	}
	reads := q.r.Method == http.MethodGet || q.r.Method == http.MethodHead
	upgrades := q.r.Header.Get("Upgrade") != ""
	if !reads || upgrades && !isProgramSocket(q.r) {
		if err := q.checkOrigin(); err != nil {
			return err
		}
	}
	if g, ctx := q.s.cfg.Guard, q.r.Context(); g != nil {
		if err := q.limit(g.Throttle(ctx, rpc.CredentialOf(ctx))); err != nil {
			return err
		}
	}
	q.query.AuthToken = q.token()
	if err := q.checkTask(q.r.Context()); model.CodeOf(err) == model.CodeDenied {
		return &statusError{http.StatusUnauthorized, err.Error()}
	} else if err != nil {
		return err
	}
	var body []byte
	if !reads && !upgrades { // reads and upgrades may last for days, and must not hold a large-body slot
		var err error
		if body, err = q.rawBody(MaxBodyBytes); err != nil {
			return err
		}
	}
	q.r.Body = io.NopCloser(bytes.NewReader(body))
	q.r.ContentLength = int64(len(body))
	q.r.TransferEncoding = nil
	return nil
}

func refusalStatus(err error) int {
	var own *statusError
	switch {
	case errors.As(err, &own):
		return own.status
	case model.CodeOf(err) == model.CodeDenied:
		return http.StatusForbidden
	case model.CodeOf(err) == model.CodeInvalid:
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// turnAway rejects a request before it is routed, in the error format that its client can display.
func turnAway(w http.ResponseWriter, r *http.Request, text string, status int) {
	if isKubernetes(r) {
		kubestatus.Write(w, status, text)
		return
	}
	http.Error(w, text, status)
}
