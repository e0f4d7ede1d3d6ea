// Package certificates keeps a TLS certificate for each host of the served routes, and gives nodes the secrets of
// their ingress.
//
// Contract and invariants:
//
//   - A host first gets a certificate from the ingress's own authority, which is unrelated to the one that signs
//     agents. One from a variable or from an ACME directory then replaces it.
//   - Only the leader writes, and each write is conditional on the row that it read. So there are no locks.
//   - An order's URL and key are in the state before the order is finalized, and so are pauses and rate limits. A new
//     leader resumes the order, and the directory issues one certificate.
//   - Keys are sealed, bound to their row. What can no longer be opened is replaced.
//   - A certificate from a variable serves only routes of the variable's namespace.
//
// Example:
//
//	handlers := certificates.New(cfg)
//	handlers.Register(srv)
//	loop.RunTasks(term, state, log, handlers.LeaderTask())
package certificates

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// Secrets encrypts and decrypts; see package secrets.
type Secrets interface {
	Sealer(ctx context.Context) (func(owner, plain string) string, error)
	OpenText(ctx context.Context, owner, text string) (string, error)
	HasKey(ctx context.Context, id string) bool
	Open(ctx context.Context, v *model.SealedVariable) (*model.Variable, error)
}

// Config is what Handlers needs. All fields are required.
type Config struct {
	Store   *state.Store
	Host    loop.Host
	Secrets Secrets
	Zones   Zones
	// AwaitNodes returns once all ready nodes serve the state at an index.
	AwaitNodes func(ctx context.Context, index uint64) error
	// Lookup returns the addresses of a name.
	Lookup func(ctx context.Context, name string) ([]netip.Addr, error)
	// Now returns the cluster's time.
	Now    func() time.Time
	Logger *slog.Logger
}

// Handlers answers the calls of this package, and does the leader's work.
type Handlers struct {
	cfg    Config
	writer proposal.Writer
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.IngressSecrets, h.secrets)
	rpc.Handle(srv, msg.CertificateRetry, h.retry)
}

// Owner labels that bind each encrypted key to its purpose. An order's key uses the label of the resulting certificate.
const authorityOwner = "the ingress's authority"

func hostOwner(host string) string         { return "certificate " + host }
func accountOwner(directory string) string { return "ACME account " + directory }

// secrets returns the ingress's secrets to a node, and omits keys that cannot be decrypted. The leader replaces such a key, and
// the node asks again.
func (h *Handlers) secrets(ctx context.Context, r *msg.IngressSecretsRequest) (*msg.IngressSecretsResponse, error) {
	snap := h.cfg.Store.Snapshot()
	if err := identity.CheckNode(snap, r.NodeProof); err != nil {
		return nil, err
	}
	if count := len(r.Hosts) + len(r.Variables); count > msg.MaxIngressSecrets {
		return nil, model.Errorf(model.CodeInvalid, "a request names at most %d secrets, not %d", msg.MaxIngressSecrets, count)
	}
	resp := &msg.IngressSecretsResponse{KeyPairs: map[string]*routing.KeyPair{}, Users: map[string]*routing.Users{}}
	keys := h.newKeyring()
	for _, host := range r.Hosts {
		row := snap.Certificate(host)
		if row == nil || !inUse(snap, row) || !keys.opens(ctx, row.Key) {
			continue
		}
		if key, err := h.cfg.Secrets.OpenText(ctx, hostOwner(host), row.Key); err == nil {
			resp.KeyPairs[host] = &routing.KeyPair{Chain: row.Chain, Key: []byte(key), Source: row.Source, Index: row.KeyIndex}
		}
	}
	for _, name := range r.Variables {
		namespace, path, _ := strings.Cut(name, "/")
		sealed := snap.Variable(namespace, path)
		if sealed == nil || !seq.Any(snap.RoutesWithUsers(namespace, path), (*routing.Entry).Served) || !keys.has(ctx, sealed.KeyID) {
			continue
		}
		if v, err := h.cfg.Secrets.Open(ctx, sealed); err == nil {
			lines, _ := routing.ParseUsers(v) // invalid lines are reported by route status
			resp.Users[name] = &routing.Users{Lines: lines, Index: v.ModifyIndex}
		}
	}
	return resp, nil
}

// inUse reports whether a route that is being served may use a certificate. It checks the routes, because the certificate's
// stored row may be out of date.
func inUse(snap *state.Snapshot, row *routing.Certificate) bool {
	if row.Host == model.AnyHost && row.Source != routing.SourceVariable {
		return snap.HasRoutes()
	}
	return seq.Any(snap.RoutesOfHost(row.Host), func(e *routing.Entry) bool {
		return row.Source != routing.SourceVariable || row.Namespace == e.Namespace
	})
}

func (h *Handlers) retry(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	host := model.CanonicalHost(r.Name)
	snap := h.cfg.Store.Snapshot()
	if !seq.Any(snap.RoutesOfHost(host), func(e *routing.Entry) bool { return e.Namespace == r.RequestNamespace() }) {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q serves no route for %.255q: see steppe route list -namespace '*'",
			r.RequestNamespace(), host)
	}
	wanted := newWisher(snap, h.cfg.Now())
	if w, _ := wanted.of(host); w.shared {
		host = routing.Wildcard(host)
	}
	if why := whyNoOrders(snap.IngressSettings(), wanted, host); why != "" {
		return nil, model.Errorf(model.CodeInvalid, "no certificate is ordered for %s: %s", host, why)
	}
	index, err := h.update(ctx, host, func(row *routing.Certificate) error {
		if until := max(row.Progress.LimitedUntil, accountLimit(snap)); until > h.cfg.Now().UnixNano() {
			return model.Errorf(model.CodeConflict, "the certificate authority's rate limit lasts until %s, and the order is repeated after that",
				moment(until))
		}
		if row.Source == routing.SourceACME && row.Problem == "" && row.Progress.OrderURL == "" {
			return model.Errorf(model.CodeConflict, "%s has its certificate, which is valid until %s and will be renewed in time", host, moment(row.NotAfter))
		}
		row.RetryAt = 0
		row.Progress.Failures = 0
		row.Progress.ALPN = row.Progress.ALPN && row.Problem == ""
		return nil
	})
	return &msg.WriteMeta{Index: index}, err
}

// update changes a copy of a host's row and stores it. It starts again if another write came between. It returns
// the row's ModifyIndex.
func (h *Handlers) update(ctx context.Context, host string, change func(*routing.Certificate) error) (uint64, error) {
	for {
		now := h.cfg.Store.Snapshot().Certificate(host)
		if now == nil {
			return 0, model.Errorf(model.CodeNotFound, "%s has no certificate yet: try again in a moment", host)
		}
		next := *now
		if err := change(&next); err != nil {
			return 0, err
		}
		if sameRow(now, &next) {
			return now.ModifyIndex, nil
		}
		out, err := h.writer.Propose(ctx, "", &fsm.PutCertificates{Put: []*routing.Certificate{&next}})
		if model.CodeOf(err) != model.CodeConflict || h.cfg.Store.Snapshot().Certificate(host) == now {
			return out.Index, err
		}
	}
}

// moment formats a time for a message.
func moment(unixNano int64) string {
	return time.Unix(0, unixNano).UTC().Format("2006-01-02 15:04:05 UTC")
}
