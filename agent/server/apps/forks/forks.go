// Package forks makes private copies of apps, rehearses deploys on them, and looks after the namespaces of forks and previews.
//
// Contract and invariants:
//
//   - A fork's namespace and network policy are written together with its operation, so nothing in it ever runs unconfined.
//   - Nothing here writes to the app's own namespace, except the record of the operation.
//   - The handlers check their caller's rights. The steps have all rights.
//   - A namespace that has expired, or that no repository lists, is deleted with all that it has. A fork expires when it loses data.
//
// Package backups restores the volumes, and package settings writes the jobs.
package forks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/repos"
)

// Config is what Handlers need. All fields are required.
type Config struct {
	Store  *state.Store
	Host   loop.Host
	Driver *operations.Driver
	// Node returns a caller for a node, and Caller reaches this server's other handlers.
	Node   func(id string) rpc.Caller
	Caller rpc.Caller
	// Place returns another node that could have a volume and run its job, or nil.
	Place func(ctx context.Context, v *model.HostVolume) (n *model.Node, why string, err error)
	// DeleteVolume checks no permission.
	DeleteVolume func(context.Context, *msg.VolumeDeleteRequest) (*msg.WriteMeta, error)
	Backups      *backups.Handlers
	Settings     *settings.Handlers
	Now          func() time.Time
}

// Handlers answers the calls about forks.
type Handlers struct {
	Config
	// writing serializes the changes of the namespaces, so that two requests neither take one name nor undo each other.
	writing sync.Mutex
}

// New makes the handlers, and adds their kinds of operations to the driver.
func New(cfg Config) *Handlers {
	h := &Handlers{Config: cfg}
	cfg.Driver.Add(h.forkKind())
	cfg.Driver.Add(h.rehearsalKind())
	return h
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.ForkCreate, h.create)
	rpc.Handle(srv, msg.ForkRehearse, h.rehearse)
	rpc.Handle(srv, msg.ForkDelete, h.delete)
	rpc.Handle(srv, msg.ForkList, h.list)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

func (h *Handlers) current(ctx context.Context) (*state.Snapshot, error) {
	_, err := h.Host.ReadIndex(ctx)
	return h.Store.Snapshot(), err
}

func (h *Handlers) propose(ctx context.Context, body fsm.Body) error {
	_, err := proposal.Writer{Store: h.Store, Proposer: h.Host}.Propose(ctx, "", body)
	return err
}

// checkCluster refuses a fork that could not be kept private.
func checkCluster(snap *state.Snapshot, namespace string) error {
	switch ns := snap.Namespace(namespace); {
	case ns == nil:
		return model.Errorf(model.CodeNotFound, "namespace %.100q not found", namespace)
	case repos.OwnerOf(ns) != "":
		return model.Errorf(model.CodeInvalid, "namespace %q is itself a preview's or a fork's: fork the app that it is from", namespace)
	case snap.ACLSettings() == nil:
		return conflict("a fork needs access control, because its login admits only teammates: see steppe acl bootstrap -help")
	case !snap.MeshConfig().InUse():
		return conflict("a fork needs the cluster's network, which keeps it from production: see steppe network enable -help")
	}
	return nil
}

// repeated returns the answer to a request that has come before, or nil.
func repeated(snap *state.Snapshot, requestID string) *msg.ForkResponse {
	var p plan
	first := operations.StartedBy(snap, requestID)
	if first == nil || operations.DataOf(first, &p) != nil {
		return nil
	}
	return &msg.ForkResponse{Fork: &p.Fork, Operation: first}
}

func (h *Handlers) create(ctx context.Context, r *msg.ForkRequest) (*msg.ForkResponse, error) {
	if err := r.Fork.Check(); err != nil {
		return nil, err
	}
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	if first := repeated(snap, r.RequestID); first != nil {
		return first, nil
	}
	if err := checkCluster(snap, r.RequestNamespace()); err != nil {
		return nil, err
	}
	app, err := releases.Find(snap, r.RequestNamespace(), r.Name)
	if err != nil {
		return nil, err
	}
	p, err := h.plan(ctx, snap, r.RequestNamespace(), app, &r.Fork, nil)
	if err != nil {
		return nil, err
	}
	return h.start(ctx, p, kindFork, r.RequestID)
}

// name gives a fork a namespace that is free, unless its app has too many.
func (h *Handlers) name(snap *state.Snapshot, f *repos.Fork) error {
	others := seq.Select(snap.Forks(f.Parent, f.App), func(other *repos.Fork) bool { return other.Name != repos.RehearsalName && !h.expired(other) })
	if len(others) >= repos.MaxForks && f.Name != repos.RehearsalName {
		return conflict("%s has %d forks, which is the limit: see steppe fork list %s, and delete one with steppe fork delete",
			f.App, len(others), hint.InNamespace(f.Parent, f.App))
	}
	for n := 1; f.Name == ""; n++ {
		if snap.Namespace(repos.ForkNamespace(f.Parent, f.App, fmt.Sprint(n))) == nil {
			f.Name = fmt.Sprint(n)
		}
	}
	f.Namespace = repos.ForkNamespace(f.Parent, f.App, f.Name)
	if snap.Namespace(f.Namespace) != nil {
		return conflict("the namespace %s exists, or is still being deleted: wait for that, or choose another -name", f.Namespace)
	}
	return nil
}

func (h *Handlers) expired(f *repos.Fork) bool { return f.ExpireTime <= h.Now().UnixNano() }

// start makes a fork's namespace, and begins the operation that fills it.
func (h *Handlers) start(ctx context.Context, p *plan, kind, requestID string) (*msg.ForkResponse, error) {
	h.writing.Lock()
	defer h.writing.Unlock()
	snap, f := h.Store.Snapshot(), &p.Fork
	if err := h.name(snap, f); err != nil {
		return nil, err
	}
	requestID = cmp.Or(requestID, proposal.RandomID())
	f.Operation = operations.IDFor(requestID)
	commands, err := confinement(snap, f)
	if err != nil {
		return nil, err
	}
	op, err := h.Driver.Start(ctx, operations.Request{
		Kind: kind, Namespace: f.Parent, Subject: f.App, Holds: []string{"fork " + f.Namespace},
		Data: p, RequestID: requestID, With: commands,
	})
	return &msg.ForkResponse{Fork: f, Operation: op}, err
}

// confinement returns the commands that make a fork's namespace, in which jobs reach only each other and what the user has named.
func confinement(snap *state.Snapshot, f *repos.Fork) ([]fsm.Body, error) {
	parent := snap.Namespace(f.Parent)
	if parent == nil {
		return nil, conflict("namespace %q was deleted", f.Parent)
	}
	allowed, err := f.Rules(snap.MeshConfig().Range)
	if err != nil {
		return nil, err
	}
	ns := repos.NamespaceBelow(parent, f.Namespace, "A fork of "+f.App+". It is deleted when it expires.", f.Meta(parent))
	return proposal.ConfinedNamespace(snap, ns, allowed), nil
}

// expire has a fork deleted after some time, unless it goes sooner, or its name has passed to another.
func (h *Handlers) expire(ctx context.Context, of *repos.Fork, after time.Duration) error {
	h.writing.Lock()
	defer h.writing.Unlock()
	snap, at := h.Store.Snapshot(), h.Now().Add(after).UnixNano()
	ns := snap.Namespace(of.Namespace)
	if f := repos.ForkOf(ns); f == nil || f.Operation != of.Operation || f.ExpireTime <= at {
		return nil
	}
	return h.propose(ctx, &fsm.UpsertNamespace{Namespace: repos.Expiring(ns, at)})
}

func (h *Handlers) delete(ctx context.Context, r *msg.ForkRequest) (*msg.ForkResponse, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	who := rpc.PrincipalOf(ctx)
	f := seq.Find(slices.Values(snap.Forks(r.RequestNamespace(), r.Name)), func(f *repos.Fork) bool {
		return f.Parent == r.RequestNamespace() && f.App == r.Name && f.Name == r.Fork.Name
	})
	switch {
	case f == nil:
		return nil, model.Errorf(model.CodeNotFound, "%.100q has no fork %.40q: see steppe fork list", r.Name, r.Fork.Name)
	case who.UndoableOnly() && f.Accessor != who.ID:
		return nil, rpc.Irreversible("deleting a fork that somebody else has made")
	}
	return &msg.ForkResponse{Fork: f}, h.expire(ctx, f, 0)
}

func (h *Handlers) list(ctx context.Context, r *msg.IDQuery) (*msg.ForksResponse, error) {
	snap, who := h.Store.Snapshot(), rpc.PrincipalOf(ctx)
	out := &msg.ForksResponse{QueryMeta: msg.QueryMeta{Index: snap.Index()}}
	for _, f := range snap.Forks(r.RequestNamespace(), r.ID) {
		if who.May(acl.Namespace, f.Parent, acl.ReadJob) {
			f.Status, f.URLs = h.statusOf(snap, f), urlsOf(snap, f)
			out.Forks = append(out.Forks, f)
		}
	}
	return out, nil
}

func (h *Handlers) statusOf(snap *state.Snapshot, f *repos.Fork) string {
	switch op := snap.Operation(f.Operation); {
	case h.expired(f), snap.SchedulerConfig().RestoreHold: // a restored cluster has none of its data, and deletes it on resuming
		return repos.ForkDeleting
	case op != nil && op.Status.Active():
		return repos.ForkStarting
	case f.Name == repos.RehearsalName, releases.HistoryOf(snap, f.Namespace, f.App).Live() == nil:
		return repos.ForkFailed
	case hasDataOn(snap, f, isDown):
		return repos.ForkFailed
	}
	return repos.ForkRunning
}

// hasDataOn reports whether one of a fork's volumes is on a node of some kind. The node is nil if it was removed.
func hasDataOn(snap *state.Snapshot, f *repos.Fork, is func(*model.Node) bool) bool {
	return seq.Any(snap.VolumesIn(f.Namespace), func(v *model.HostVolume) bool { return v.NodeID != "" && is(snap.Node(v.NodeID)) })
}

func isDown(n *model.Node) bool {
	return n == nil || n.Status == model.NodeStatusDown || n.Status == model.NodeStatusDisconnected
}

func urlsOf(snap *state.Snapshot, f *repos.Fork) (urls []string) {
	for job := range snap.JobsIn(f.Namespace) {
		for e := range snap.RoutesOfJob(f.Namespace, job.ID) {
			if url := strings.TrimSuffix(releases.URLOf(snap, e), "/"); e.Served() && !slices.Contains(urls, url) {
				urls = append(urls, url)
			}
		}
	}
	return urls
}
