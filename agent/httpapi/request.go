package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

// errDone is returned by a handler that has written its own response.
var errDone = errors.New("answered")

// errBroken is returned by a handler that failed after writing part of its response. The connection is aborted, so
// that the client does not take the part for the whole.
var errBroken = errors.New("answered in part")

// MaxWait is the longest a blocking query waits; more is cut to it.
const MaxWait = 5 * time.Minute

// request is one HTTP request on its way through a handler.
type request struct {
	s     *Server
	w     http.ResponseWriter
	r     *http.Request
	route *Route
	query msg.QueryOptions
	began time.Time
	at    time.Time // set for a read of the past
	// repeated is set once a read has had its result. If it is run again, it must not block for another change.
	repeated bool
	// isOfCluster is set by a handler if the answer to this request does not depend on its namespace.
	isOfCluster bool
	// releaseBody frees the request's slot in the limit on concurrent large bodies. It is nil if the request holds none.
	releaseBody func()
}

func (q *request) run(h Handler) (any, error) {
	defer q.releaseLargeBody()
	if err := q.checkHost(); err != nil {
		return nil, err
	}
	if q.r.Method != http.MethodGet && q.r.Method != http.MethodHead {
		if err := q.checkOrigin(); err != nil {
			return nil, err
		}
	}
	err := q.parseAt()
	if err == nil {
		err = q.parseQuery()
	}
	if err != nil {
		return nil, asBadRequest(err)
	}
	if q.route.Here && q.foreign() {
		if err := q.knownRegion(); err != nil {
			return nil, err
		}
	}
	return q.guarded(func(q *request) (any, error) { return q.list(h) })
}

func bad(format string, args ...any) error { return model.Errorf(model.CodeInvalid, format, args...) }

func (q *request) param(name string) string { return q.r.URL.Query().Get(name) }

// flag is a boolean parameter: present without value counts as true.
func (q *request) flag(name string) (bool, error) {
	v, ok := q.r.URL.Query()[name]
	if !ok {
		return false, nil
	}
	if len(v) == 0 || v[0] == "" {
		return true, nil
	}
	b, err := strconv.ParseBool(v[0])
	if err != nil {
		return false, bad("Failed to parse value of %q (%q) as a bool: %v", name, v[0], err)
	}
	return b, nil
}

// strict reports whether an object or a namespace that does not exist is an error. Nomad API clients expect success, while Steppe's
// own client (package api) asks for the error.
func (q *request) strict() bool { return q.param("strict") == "true" }

func (q *request) number(name string) (int64, error) {
	v := q.param(name)
	if v == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil || n < 0 {
		return 0, bad("Failed to parse value of %q (%q) as a number", name, v)
	}
	return n, nil
}

func (q *request) token() string {
	if t := q.r.Header.Get("X-Nomad-Token"); t != "" {
		return t
	}
	if t := q.r.Header.Get("X-Steppe-Token"); t != "" {
		return t
	}
	if _, password, ok := q.r.BasicAuth(); ok && isRegistry(q.r) { // only there, because a browser would send it with any request
		return strings.TrimSpace(password)
	}
	auth := q.r.Header.Get("Authorization")
	if len(auth) > 7 && strings.EqualFold(auth[:7], "bearer ") {
		return strings.TrimSpace(auth[7:])
	}
	return ""
}

func (q *request) parseQuery() error {
	q.query = msg.QueryOptions{}
	o := &q.query
	o.Region, o.Namespace = q.param("region"), q.param("namespace")
	o.AuthToken = q.token()
	o.Prefix = q.param("prefix")
	o.Filter = q.param("filter")
	o.NextToken = q.param("next_token")
	var err error
	if o.Stale, err = q.flag("stale"); err != nil {
		return err
	}
	if o.Consistent, err = q.flag("consistent"); err != nil {
		return err
	}
	if o.Reverse, err = q.flag("reverse"); err != nil {
		return err
	}
	perPage, err := q.number("per_page")
	if err != nil {
		return err
	}
	o.PerPage = int(min(perPage, 1<<30))
	if v := q.param("index"); v != "" && !q.repeated {
		if o.MinIndex, err = strconv.ParseUint(v, 10, 64); err != nil {
			return bad("Invalid index")
		}
	}
	if v := q.param("wait"); v != "" {
		d, err := time.ParseDuration(v)
		if err != nil || d < 0 {
			return bad("Invalid wait time")
		}
		o.MaxWait = min(d, MaxWait)
	}
	return nil
}

// writeOptions returns the options for a write. A write to another region always gets a request ID, because it may
// be retried on several servers there and must be applied only once.
func (q *request) writeOptions() msg.WriteOptions {
	id := q.param("idempotency_token")
	if id == "" && q.foreign() {
		id = uuid.NewString()
	}
	return msg.WriteOptions{
		Region: q.query.Region, Namespace: q.query.Namespace, AuthToken: q.query.AuthToken, RequestID: id, From: q.r.RemoteAddr,
		NoBackup: q.r.Header.Get(api.NoBackupHeader) == "true", NoWatch: q.r.Header.Get(api.NoWatchHeader) == "true",
	}
}

// textBody returns the body as UTF-8, because curl sends a file in whatever encoding it was saved in.
func (q *request) textBody(limit int64) ([]byte, error) {
	raw, err := q.rawBody(limit)
	if err != nil {
		return nil, err
	}
	if raw, err = textfile.Decode("Request body", raw); err != nil {
		return nil, bad("%v", err)
	}
	return raw, nil
}

// body decodes the request's JSON into v. Empty is an error unless optional.
func (q *request) body(v any, optional bool) error { return q.bodyWithin(v, optional, MaxBodyBytes) }

func (q *request) bodyWithin(v any, optional bool, limit int64) error {
	raw, err := q.textBody(limit)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(raw)) == 0 {
		if optional {
			return nil
		}
		return bad("Request body is empty")
	}
	if err := json.Unmarshal(raw, v); err != nil {
		return bad("%s", jsonFault(raw, err))
	}
	return nil
}

// statusError is an error that specifies its HTTP status code.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

// nomadFault is a caller's mistake that Nomad answers with 500, on a route whose other mistakes get their own status.
type nomadFault struct{ error }

// Unwrap gives the error its code.
func (e nomadFault) Unwrap() error { return e.error }

// writeError writes an error response. It is the only place that maps error codes to HTTP statuses.
func (q *request) writeError(err error) {
	status := http.StatusInternalServerError
	code := model.CodeOf(err)
	var own *statusError
	if errors.As(err, &own) {
		status, code = own.status, api.CodeOfStatus(own.status)
	} else if !errors.As(err, new(nomadFault)) {
		switch code {
		case model.CodeInvalid:
			status = http.StatusBadRequest
			if q.route.FaultStatus != 0 && q.r.Method != http.MethodGet {
				status = q.route.FaultStatus
			}
		case model.CodeNotFound:
			status = http.StatusNotFound
		case model.CodeConflict:
			status = http.StatusConflict
			if q.route.FaultStatus != 0 {
				status = q.route.FaultStatus
			}
		case model.CodeDenied:
			status = http.StatusForbidden
		}
	}
	text := err.Error()
	if retry.Transient(err) {
		q.s.cfg.Logger.Debug("request failed", "path", q.loggedPath(), "error", err)
	}
	q.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	q.w.Header().Set("X-Content-Type-Options", "nosniff")
	q.w.Header().Set(api.CodeHeader, string(code))
	q.w.WriteHeader(status)
	_, _ = io.WriteString(q.w, text)
}

const nextTokenHeader = "X-Nomad-Nexttoken"

// meta sets the response headers of a read request.
func (q *request) meta(m msg.QueryMeta) {
	h := q.w.Header()
	h.Set("X-Nomad-Index", strconv.FormatUint(max(m.Index, 1), 10))
	h.Set("X-Nomad-Knownleader", strconv.FormatBool(m.KnownLeader))
	h.Set("X-Nomad-Lastcontact", strconv.FormatInt(m.LastContact.Milliseconds(), 10))
	if m.NextToken != "" {
		h.Set(nextTokenHeader, m.NextToken)
	}
}

// listMeta sets the headers of a list of allocations or evaluations. Existing clients expect index 0 as long as none
// has ever existed. A blocking query gets 1 instead, because index 0 never blocks.
func (q *request) listMeta(m msg.QueryMeta) {
	q.meta(m)
	if m.Index <= 1 && q.param("index") == "" && q.param("wait") == "" {
		q.index(0)
	}
}

// index sets the index header of a write's response.
func (q *request) index(i uint64) {
	q.w.Header().Set("X-Nomad-Index", strconv.FormatUint(i, 10))
}

// orEmpty makes nil an empty list: clients expect [].
func orEmpty[T any](in []T) []T {
	if in == nil {
		return []T{}
	}
	return in
}

// pathID returns the id in the path. The body may repeat it, but must not contradict it.
func (q *request) pathID(noun, bodyID string) (string, error) {
	id := q.r.PathValue("id")
	if bodyID != "" && bodyID != id {
		return "", bad("%s ID does not match", noun)
	}
	return id, nil
}

// asBadRequest makes a malformed body return 400, even on routes where other invalid requests return 500 (see
// Route.FaultStatus).
func asBadRequest(err error) error {
	if model.CodeOf(err) == model.CodeInvalid {
		return &statusError{http.StatusBadRequest, err.Error()}
	}
	return err
}

// jsonFault adds the line number to a JSON error.
func jsonFault(raw []byte, err error) string {
	var syntax *json.SyntaxError
	var typ *json.UnmarshalTypeError
	at := int64(-1)
	switch {
	case errors.As(err, &syntax):
		at = syntax.Offset
	case errors.As(err, &typ):
		at = typ.Offset
	}
	if at < 0 || at > int64(len(raw)) {
		return err.Error()
	}
	return fmt.Sprintf("%v (line %d of the body)", err, 1+bytes.Count(raw[:at], []byte("\n")))
}
