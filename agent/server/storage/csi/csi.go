// Package csi is the servers' part of CSI and NFS volumes. It answers the calls that write volumes, and on the
// leader attaches volumes to the nodes whose allocations claim them.
//
// Contract and invariants:
//
//   - Nobody releases a claim. The leader compares a volume's attachments with its allocations whenever either
//     changes, and repeats every step until it has worked (see plan).
//   - An attachment is recorded before the node gets access, and deleted after it has lost access. The state machine
//     refuses two attachments that exclude each other.
//   - A node loses an attachment only once it has confirmed that it let go, is fenced, or an operator says so.
//     A node that is forgotten also loses those that keep nobody else out.
//   - A plugin's controller gets one call at a time for a volume.
//
// Example:
//
//	volumes := csi.New(csi.Config{Store: store, Host: host, Secrets: secrets, Node: srv.ReadyNode, ...})
//	volumes.Register(srv)
//	loop.RunTasks(term, state, log, volumes.LeaderTask())
package csi

import (
	"context"
	"log/slog"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
)

// Secrets encrypts and decrypts the secrets of volumes.
type Secrets interface {
	SealVolume(ctx context.Context, v model.CSIVolume) (model.CSIVolume, error)
	Open(ctx context.Context, v *model.SealedVariable) (*model.Variable, error)
	OpenVolume(ctx context.Context, v model.CSIVolume) (*model.CSIVolume, error)
}

// Config is what Handlers need. All fields are required.
type Config struct {
	Store   *state.Store
	Host    loop.Host
	Secrets Secrets
	// Node returns a caller for a node.
	Node func(id string) rpc.Caller
	// Now returns the cluster's time.
	Now    func() time.Time
	Logger *slog.Logger
	// OnlyRecords has volumes written without a call of their plugin, which need not run yet, and then Node is not required.
	// The leader makes and expands them when a job needs that.
	OnlyRecords bool
}

// Handlers answer the calls about CSI volumes that write or reach a plugin.
type Handlers struct {
	cfg    Config
	writer proposal.Writer
	busy   keylock.Set[model.NamespacedID]
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	handle(h, srv, msg.CSIVolumeCreate, h.create)
	handle(h, srv, msg.CSIVolumeRegister, h.register)
	handle(h, srv, msg.CSIVolumeDelete, h.delete)
	handle(h, srv, msg.CSIVolumeDeregister, h.deregister)
	handle(h, srv, msg.CSIVolumeDetach, h.detach)
	handle(h, srv, msg.CSIExternalList, h.listExternal)
	handle(h, srv, msg.CSISnapshotList, h.listSnapshots)
	handle(h, srv, msg.CSISnapshotCreate, h.createSnapshot)
	handle(h, srv, msg.CSISnapshotDelete, h.deleteSnapshot)
	handle(h, srv, msg.CSIGrant, h.grant)
}

// handle registers a handler that runs only once the state contains every acknowledged write, so that a deposed leader cannot
// allow a mount based on stale state.
func handle[Req, Resp any](h *Handlers, srv *rpc.Server, m rpc.Method[Req, Resp], do func(context.Context, *Req) (*Resp, error)) {
	rpc.Handle(srv, m, func(ctx context.Context, req *Req) (*Resp, error) {
		if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
			return nil, err
		}
		return do(ctx, req)
	})
}

// lock waits until no other call of a controller is under way for a volume.
func (h *Handlers) lock(ctx context.Context, volume model.NamespacedID) (unlock func(), err error) {
	if unlock, err = h.busy.Lock(ctx, volume); err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "the plugin of volume %q has not answered an earlier call yet: %w", volume.ID, err)
	}
	return unlock, nil
}

// await waits until the state satisfies done, and reports whether it does. It gives up after limit.
func (h *Handlers) await(ctx context.Context, limit time.Duration, topic state.Topic, done func(*state.Snapshot) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	changes := h.cfg.Store.Watch(topic)
	defer changes.Close()
	for !done(h.cfg.Store.Snapshot()) {
		if changes.Wait(ctx) != nil {
			return false
		}
	}
	return true
}

func keyOf(v *model.CSIVolume) model.NamespacedID {
	return model.NamespacedID{Namespace: v.Namespace, ID: v.ID}
}

func notFound(id string) error {
	return model.Errorf(model.CodeNotFound, "volume not found: %.128s", id)
}
