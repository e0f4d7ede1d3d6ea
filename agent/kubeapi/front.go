// Package kubeapi serves the Kubernetes API on servers, for kubectl, Helm and operators. It holds no logic of
// scheduling or rollout: it reads views of the state (package view), and turns writes into jobs (package translate).
//
// Contract and invariants:
//
//   - A read sees every write that was acknowledged before it, on any server.
//   - An object is shown only to a caller that msg.CheckObject lets read it. Writes go through the leader's methods with
//     the caller's credential, so that these check and audit them. A ServiceAccount has the rights of its role's authors (see roleSubject).
//   - A watch delivers each log entry's effect once and in order, or fails with "too old".
//   - No request holds a decoded collection, and none holds a large object without a slot (see turns) or its share of the memory for answers.
//   - Nothing is kept or started before the first request.
//
// Example:
//
//	front := kubeapi.New(kubeapi.Config{Store: store, Servers: srv.Caller(), Guard: guard, Secrets: secrets})
//	front.ServeHTTP(w, r) // r's context has the caller's rpc.Credential
package kubeapi

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/policy"
	"github.com/steppe-project/steppe/agent/kubeapi/rbac"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// catchUpPatience bounds the wait for a leader, and for this server's state to reach the leader's.
const catchUpPatience = 10 * time.Second

// Secrets decrypts the stored values of ConfigMaps and Secrets.
type Secrets interface {
	Open(context.Context, *model.SealedVariable) (*model.Variable, error)
	OpenText(ctx context.Context, owner, text string) (string, error)
}

// Config holds the dependencies of a Front.
type Config struct {
	Store *state.Store
	// Servers calls this server's handlers, which forward to the leader.
	Servers  rpc.Caller
	Guard    rpc.Guard
	Secrets  Secrets
	Accounts Accounts
	Logger   *slog.Logger
}

// Front is the Kubernetes API of a server.
type Front struct {
	// Memory bounds the answers that are being sent. It may be replaced before the first request.
	Memory *answers.Budget

	cfg                  Config
	turns                *turns
	definitions          decoded[*kinds.Resource]
	mutating, validating decoded[webhook.Hook]
	policies             decoded[*policy.Policy]
	policyBindings       decoded[*policy.Binding]
	hooks                webhook.Caller
	identity             atomic.Pointer[msg.ServingCertificate] // see proxyIdentity
	roles                rbac.Roles
	listed               itemCache
	told                 recentWarnings
}

// New returns a handler for the Kubernetes API.
func New(cfg Config) *Front {
	f := &Front{Memory: answers.Memory(), cfg: cfg, turns: newTurns()}
	f.hooks.Resolve, f.hooks.Dial = f.backend, f.dial
	return f
}

// request is one Kubernetes API call. The fields w and r are nil for the garbage collector's internal calls.
type request struct {
	*Front
	ctx  context.Context
	pass *rpc.Pass
	w    http.ResponseWriter
	r    *http.Request
	target
	res *kinds.Resource
	// subject is nil unless roles apply to the caller.
	subject *roleSubject
	// snap is the state that the request works on.
	snap       *state.Snapshot
	party      string // the key for concurrency limits: a namespace or a caller; see findParty
	unattended bool   // the request comes from the garbage collector, not from a user
	planned    bool   // it is a part of a plan of steppe apply
	// controller is the account of kube-system in whose name the garbage collector asks webhooks. It asks none if that is empty.
	controller string
	deletion   *metav1.DeleteOptions
	holds      []*hold
	slot       *hold // the one among them that limits the memory of writes, or nil
	dryRun     bool
	warnings   []string
	// writer, if set, receives the request's writes in place of the usual RPC. The leader sets it when one of its own handlers
	// makes the request.
	writer msg.ObjectsWriter
	// replaced is the previous version of the variable that stores a ConfigMap's or Secret's values, if it has just been
	// overwritten. The existing jobs were generated from that version.
	replaced *model.SealedVariable
}

// ServeHTTP implements http.Handler.
func (f *Front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := &request{Front: f, ctx: r.Context(), w: w, r: r}
	if err := q.serve(); err != nil {
		q.sendError(err)
	}
}

func (q *request) serve() error {
	if q.servePublic() {
		return nil
	}
	q.target = parseTarget(q.r.URL.Path)
	if err := q.authenticate(); err != nil {
		return err
	}
	if err := q.findSubject(); err != nil {
		return err
	}
	if err := q.catchUp(); err != nil { // also for discovery: a client that has just created a definition expects to see it
		return err
	}
	if row := apiServiceOf(q.snap, q.group, q.version); row != nil {
		return q.serveAggregated(row)
	}
	if q.plural == "" {
		return q.serveDiscovery()
	}
	if q.res = q.resolve(); q.res == nil {
		return q.unknownResource()
	}
	q.party = q.findParty()
	dispatch := q.dispatchWrite
	if q.r.Method == http.MethodGet || slices.Contains([]string{"exec", "attach", "portforward", "log", "proxy"}, q.subresource) {
		dispatch = q.dispatch
	}
	err := dispatch()
	if q.readsSecrets() {
		q.pass.Finish(err)
	}
	return err
}

// readsSecrets reports whether the response may contain stored Secret values. Even the response to a no-op patch does.
func (q *request) readsSecrets() bool { return q.plural == "secrets" && q.r.Method != http.MethodPost }

// authenticate finds the caller. Its permissions are checked for each object.
func (q *request) authenticate() error {
	about := &struct{ Namespace, Noun, Name, Op string }{q.namespace, q.plural, q.name, q.subresource}
	needs := rpc.HandlerDecides
	if q.r.Method != http.MethodGet || q.subresource == "exec" || q.subresource == "portforward" || q.readsSecrets() {
		needs = needs.Audited()
	}
	pass, err := rpc.Enter(q.ctx, q.cfg.Guard, needs, "Kubernetes."+q.r.Method, about)
	q.ctx, q.pass = pass, pass
	if who := q.who(); err == nil && who.Kind == acl.KindAnonymous && !who.Management && len(who.Rules) == 0 {
		err = model.Errorf(model.CodeDenied, "the request has no token: steppe kubeconfig -merge gives kubectl yours, which it sends over https only")
	}
	if model.CodeOf(err) == model.CodeDenied {
		pass.Finish(err)
		return apierrors.NewUnauthorized(err.Error())
	}
	return err
}

// who returns the caller with its rights in Steppe. A subject gets those of its role from authorize.
func (q *request) who() *acl.Principal {
	if q.subject != nil {
		return q.subject.acting
	}
	return rpc.PrincipalOf(q.ctx)
}

// catchUp moves the request to a snapshot that includes every acknowledged write.
func (q *request) catchUp() error {
	ctx, cancel := context.WithTimeout(q.ctx, catchUpPatience)
	defer cancel()
	at, err := msg.ObjectsIndex.Call(ctx, q.cfg.Servers, &msg.Empty{})
	if err != nil {
		return apierrors.NewServiceUnavailable("the Kubernetes API needs the cluster's leader: " + err.Error())
	}
	return q.reach(at.Index)
}

// reach moves the request to a snapshot that includes the log entry at an index.
func (q *request) reach(index uint64) error {
	ctx, cancel := context.WithTimeout(q.ctx, catchUpPatience)
	defer cancel()
	snap, err := q.cfg.Store.SnapshotAt(ctx, index)
	if err != nil {
		return apierrors.NewServiceUnavailable("this server is behind the cluster's leader: try again, or ask another")
	}
	q.snap = snap
	return nil
}

// viewOf returns a view.Reader for a snapshot. The reader makes no RPCs, as watches require.
func (q *request) viewOf(snap *state.Snapshot) *view.Reader { return q.viewConfig().At(snap) }

// view returns a reader that presents the request's state snapshot as Kubernetes objects, including current resource usage.
func (q *request) view() *view.Reader {
	cfg := q.viewConfig()
	cfg.Context, cfg.Servers = q.ctx, q.cfg.Servers
	return cfg.At(q.snap)
}

func (q *request) viewConfig() view.Config {
	return view.Config{
		Mask: func(snap *state.Snapshot, a *model.Allocation) *model.Allocation {
			return mask.Answer(snap, q.who(), "", a)
		},
		HidesSecrets: func(namespace string) bool { return !mask.SeesFormerSecrets(q.who(), namespace) },
		Authority:    func(purpose string) (string, error) { return q.cfg.Accounts.Authority(q.ctx, purpose) },
		Open:         func(v *model.SealedVariable) (*model.Variable, error) { return q.cfg.Secrets.Open(q.ctx, v) },
		OpenText:     func(owner, text string) (string, error) { return q.cfg.Secrets.OpenText(q.ctx, owner, text) },
		Resources:    func() []*kinds.Resource { return q.resources(q.cfg.Store.Snapshot()) },
		Convert:      q.convertRow,
		// Helm refuses to install an object that exists already, and the chart of metrics-server has this one.
		HidesLocalAPI: q.r != nil && strings.HasPrefix(q.r.UserAgent(), "Helm/"),
	}
}

func (q *request) dispatch() error {
	method, collection := q.r.Method, q.name == ""
	switch {
	case q.res.Role == kinds.Review && method == http.MethodPost && collection:
		return q.review()
	case q.res.Role == kinds.Review:
	case q.subresource != "" && q.subresource != "status":
		return q.serveSubresource()
	case method == http.MethodGet && q.flag("watch"):
		return q.watch()
	case method == http.MethodGet && collection:
		return q.list()
	case method == http.MethodGet:
		return q.get()
	case q.res.Namespaced && q.namespace == "":
	case method == http.MethodPost && collection:
		return q.create()
	case method == http.MethodPut && !collection:
		return q.update()
	case method == http.MethodPatch && !collection:
		return q.patch()
	case method == http.MethodDelete && q.subresource == "":
		return q.delete()
	}
	return apierrors.NewMethodNotSupported(q.res.GroupResource(), method)
}

func (q *request) serveSubresource() error {
	switch q.subresource {
	case "scale":
		return q.scale()
	case "proxy":
		if q.is("Node") {
			return q.proxyNode()
		}
		return q.proxy()
	case nodeMetrics:
		return q.permitScrape()
	case "token":
		return q.requestToken()
	case ephemeralContainers:
		return q.debug()
	case "eviction":
		return q.evict()
	}
	return q.stream()
}

func (q *request) param(name string) string { return q.r.URL.Query().Get(name) }

// flag reads a boolean parameter as Kubernetes does: it is true unless it is missing, 0, or false in any case.
func (q *request) flag(name string) bool {
	return q.r.URL.Query().Has(name) && q.param(name) != "0" && !strings.EqualFold(q.param(name), "false")
}
