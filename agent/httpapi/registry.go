package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/httpapi/loginpage"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/routing"
)

// This file and those beside it serve the OCI distribution API. A name's first part is a namespace, and a password is a token.

const registryPrefix = "/v2/"

var registryPath = lazy.Regexp(`^/v2/(.+)/(blobs/uploads|blobs|manifests|referrers|tags)/([^/]*)$`)

// registryEndpoint is a kind of path, with the specification's codes for its errors.
type registryEndpoint struct {
	methods           map[string]func(*registryRequest) error
	notFound, invalid string
}

var registryEndpoints = map[string]registryEndpoint{
	"blobs/uploads": {notFound: "BLOB_UPLOAD_UNKNOWN", invalid: "DIGEST_INVALID", methods: map[string]func(*registryRequest) error{
		http.MethodPost: (*registryRequest).beginUpload, http.MethodPatch: (*registryRequest).continueUpload,
		http.MethodPut: (*registryRequest).finishUpload, http.MethodGet: (*registryRequest).askUpload, http.MethodDelete: (*registryRequest).cancelUpload,
	}},
	"blobs": {notFound: "BLOB_UNKNOWN", invalid: "DIGEST_INVALID", methods: map[string]func(*registryRequest) error{
		http.MethodGet: (*registryRequest).getBlob,
	}},
	"manifests": {notFound: "MANIFEST_UNKNOWN", invalid: "MANIFEST_INVALID", methods: map[string]func(*registryRequest) error{
		http.MethodGet: (*registryRequest).getManifest, http.MethodPut: (*registryRequest).putManifest, http.MethodDelete: (*registryRequest).deleteManifest,
	}},
	"referrers": {invalid: "DIGEST_INVALID", methods: map[string]func(*registryRequest) error{http.MethodGet: (*registryRequest).listReferrers}},
	"tags":      {notFound: "NAME_UNKNOWN", methods: map[string]func(*registryRequest) error{http.MethodGet: (*registryRequest).listTags}},
}

// registryRequest is a request for something in a repository.
type registryRequest struct {
	*request
	endpoint registryEndpoint
	// repository is the name below the namespace, and reference the last part of the path.
	repository, reference string
}

// registryError is an error with the status and code that the specification gives it.
type registryError struct {
	status     int
	code, text string
}

func (e *registryError) Error() string { return e.text }

var errNoLogin = &registryError{http.StatusUnauthorized, "UNAUTHORIZED", "log in with any user name, and a token of the cluster as the password"}

func isRegistry(r *http.Request) bool { return strings.HasPrefix(r.URL.Path+"/", registryPrefix) }

// serveIngress answers the ingress. It is public, so it serves nothing but the login page and the registry, which needs a token even
// without access control.
func (s *Server) serveIngress(w http.ResponseWriter, r *http.Request) {
	r = r.WithContext(context.WithValue(r.Context(), fromTask{}, true))
	r.RemoteAddr = net.JoinHostPort(r.Header.Get("X-Real-Ip"), "0")
	switch {
	case isRegistry(r):
		s.serveRegistry(w, r)
	case subpath.Within(r.URL.Path, routing.LoginPrefix):
		loginpage.Serve(s.cfg.Servers, w, r)
	default:
		http.NotFound(w, r)
	}
}

func (s *Server) serveRegistry(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	q := &registryRequest{request: &request{s: s, w: w, r: r, route: &Route{Path: registryPrefix, Stream: true}, began: time.Now()}}
	_, err := q.run(func(*request) (any, error) { return nil, q.dispatch() })
	s.cfg.Logger.Debug("request", "method", r.Method, "path", r.URL.Path)
	switch {
	case err == errBroken:
		panic(http.ErrAbortHandler) // abort the connection, so that the client sees an incomplete response
	case err != nil && err != errDone:
		q.writeRegistryError(err)
	}
}

// checkLogin has clients send their token. They do so only after a challenge, so the anonymous policy cannot count here.
func (q *registryRequest) checkLogin() error {
	if q.s.cfg.Guard == nil {
		return nil
	}
	who, err := q.s.cfg.Guard.Resolve(q.r.Context(), q.token())
	switch {
	case err != nil && model.CodeOf(err) != model.CodeDenied:
		return err
	case err != nil, who.Kind == acl.KindAnonymous && !who.Management, q.token() == "" && q.r.Context().Value(fromTask{}) != nil:
		return errNoLogin
	}
	return nil
}

func (q *registryRequest) dispatch() error {
	if err := q.checkLogin(); err != nil {
		return err
	}
	if len(q.r.URL.Path) <= len(registryPrefix) {
		return q.writeJSON(struct{}{})
	}
	path := q.r.URL.Path
	if strings.HasSuffix(path, "/blobs/uploads") {
		path += "/"
	}
	parts := registryPath().FindStringSubmatch(path)
	if parts == nil {
		return &registryError{http.StatusNotFound, "UNSUPPORTED", "the registry has no such path. To see its images: steppe image list -loaded"}
	}
	var nested bool
	q.query.Namespace, q.repository, nested = strings.Cut(parts[1], "/")
	q.endpoint, q.reference = registryEndpoints[parts[2]], parts[3]
	if !nested || !images.IsRepository(parts[1]) {
		return &registryError{http.StatusBadRequest, "NAME_INVALID", "call the image HOST/NAMESPACE/NAME, in lower case, as in " + q.r.Host + "/default/shop"}
	}
	method := q.r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	handler := q.endpoint.methods[method]
	if handler == nil {
		return &registryError{http.StatusMethodNotAllowed, "UNSUPPORTED", "the registry does not support this method here"}
	}
	return handler(q)
}

func (q *registryRequest) writeRegistryError(err error) {
	e := &registryError{http.StatusInternalServerError, "UNKNOWN", err.Error()}
	switch code := model.CodeOf(err); {
	case errors.As(err, &e):
	case code == model.CodeNotFound:
		e.status, e.code = http.StatusNotFound, cmp.Or(q.endpoint.notFound, "NAME_UNKNOWN")
	case code == model.CodeInvalid:
		e.status, e.code = http.StatusBadRequest, cmp.Or(q.endpoint.invalid, "UNSUPPORTED")
	case code == model.CodeDenied && q.checkLogin() == errNoLogin:
		e = errNoLogin
	case code == model.CodeDenied, code == model.CodeConflict: // clients print the text of a denial, and do not try again
		e.status, e.code = http.StatusForbidden, "DENIED"
	case code == model.CodeUnavailable, code == model.CodeNotLeader:
		e.status = http.StatusServiceUnavailable
	}
	if own, ok := errors.AsType[*statusError](err); ok {
		e.status, e.code = own.status, cmp.Or(map[int]string{http.StatusTooManyRequests: "TOOMANYREQUESTS"}[own.status], "UNSUPPORTED")
	}
	// An answer to HEAD has no text. A client that is told to upload the blob gets the reason then.
	if q.r.Method == http.MethodHead && strings.Contains(q.r.URL.Path, "/blobs/") && (e.code == "DENIED" || e.code == "NAME_INVALID") {
		e.status = http.StatusNotFound
	}
	if e == errNoLogin {
		q.w.Header().Set("WWW-Authenticate", `Basic realm="steppe"`)
	}
	q.w.Header().Set("Content-Type", "application/json")
	q.w.WriteHeader(e.status)
	_ = json.NewEncoder(q.w).Encode(map[string]any{"errors": []map[string]string{{"code": e.code, "message": e.text}}}) // fails if the client is gone
}

// about returns the query for something in the request's repository.
func (q *registryRequest) about(reference string) *msg.RegistryQuery {
	return &msg.RegistryQuery{QueryOptions: q.query, Repository: q.repository, Reference: reference}
}

// pathOf returns the path of something in the request's repository.
func (q *registryRequest) pathOf(rest string) string {
	return registryPrefix + q.query.Namespace + "/" + q.repository + "/" + rest
}

// created answers that a blob or manifest is stored.
func (q *registryRequest) created(kind, digest string) error {
	q.w.Header().Set("Location", q.pathOf(kind+"/"+digest))
	q.w.Header().Set(digestHeader, digest)
	q.w.WriteHeader(http.StatusCreated)
	return nil
}
