package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/acl"
)

// Guard performs access control. Most routes do not check permissions themselves, and rely on the RPC methods that they call to do so.
type Guard interface {
	rpc.Guard
	// Throttle counts a request. It returns the size limit for its body (0 for no limit), and how long a caller that
	// is over its rate must wait.
	Throttle(ctx context.Context, c rpc.Credential) (bodyBytes int64, wait time.Duration)
}

var (
	agentRead  = rpc.Can(acl.Agent, acl.Read)
	agentWrite = rpc.Can(acl.Agent, acl.Write).Audited()
)

// needs sets the permission for all HTTP methods of a route.
func (r Route) needs(n rpc.Needs) Route {
	r.Needs, r.WriteNeeds = n, n
	return r
}

// ofAgent marks routes as answered locally, and makes them require the agent permissions unless they set their
// own.
func ofAgent(routes ...Route) []Route {
	for i := range routes {
		if r := &routes[i]; r.Needs.Who == "" {
			r.Needs, r.WriteNeeds = agentRead, agentWrite
		}
	}
	return here(routes...)
}

// NeedsOf returns the permission that the agent itself checks for an HTTP method. ok is false if the RPC methods
// check instead.
func (r Route) NeedsOf(method string) (needs rpc.Needs, ok bool) {
	needs = r.WriteNeeds
	if method == http.MethodGet || method == http.MethodHead {
		needs = r.Needs
	}
	return needs, r.Here || needs.Who != ""
}

// credit adds the sender's token and address to ctx, so that RPCs are made on the sender's behalf.
func (q *request) credit(ctx context.Context, secret string) context.Context {
	reason := q.r.Header.Get(api.ReasonHeader)
	if plain, err := url.PathUnescape(reason); err == nil { // "50% more" counts as it is written
		reason = plain
	}
	return rpc.WithCredential(ctx, rpc.Credential{Secret: secret, From: q.r.RemoteAddr, Reason: rpc.CleanReason(reason)})
}

// guarded applies the caller's rate limits and permission checks, and then runs the handler.
func (q *request) guarded(h Handler) (out any, err error) {
	g, ctx := q.s.cfg.Guard, q.credit(q.r.Context(), q.query.AuthToken)
	q.r = q.r.WithContext(ctx)
	if g == nil {
		return h(q)
	}
	if err := q.limit(g.Throttle(ctx, rpc.CredentialOf(ctx))); err != nil {
		return nil, err
	}
	if err := q.checkTask(ctx); err != nil {
		return nil, err
	}
	needs, ok := q.route.NeedsOf(q.r.Method)
	if !ok || q.foreign() && !q.route.Here { // the other region checks its own tokens
		return h(q)
	}
	about := &struct {
		*msg.QueryOptions
		Name, Address string
	}{&q.query, q.param("node"), q.param("address")}
	pass, err := rpc.Enter(ctx, g, needs, q.r.Method+" "+q.route.Path, about)
	defer func() { pass.Finish(err) }()
	if err != nil {
		return nil, err
	}
	if !q.route.Stream {
		return h(q)
	}
	_ = pass.Hold(func(ctx context.Context) error { // if the permission is revoked mid-stream, the response simply ends
		q.r = q.r.WithContext(ctx)
		out, err = h(q)
		return nil
	})
	return out, err
}

func (q *request) limit(bodyBytes int64, wait time.Duration) error {
	if wait > 0 {
		seconds := strconv.Itoa(int((wait + time.Second - 1) / time.Second))
		q.w.Header().Set("Retry-After", seconds)
		return &statusError{http.StatusTooManyRequests, "Too many requests: try again in " + seconds + " s, or raise the rates in the agent's limits block"}
	}
	if bodyBytes > 0 {
		q.r.Body = http.MaxBytesReader(q.w, q.r.Body, bodyBytes)
	}
	return nil
}

// loggedPath returns the request's path for logs. It leaves out the ids of tokens, because users sometimes send a
// secret in place of its accessor.
func (q *request) loggedPath() string {
	if strings.Contains(q.route.Path, "token") {
		return q.route.Path
	}
	return q.r.URL.Path
}
