package liveness

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// Inbox wraps Liveness, and feeds it the lease renewals that the servers forward from their nodes. It is the control loop that
// the leader runs.
type Inbox struct {
	*Liveness
	store     *state.Store
	leads     Reader
	now       func() time.Time
	statusLog statusLogger
	// renewed holds the expiry of each lease, counting only renewals in this leadership term. It is nil before the
	// first renewal. It and the fields below are guarded by mu.
	renewed map[string]time.Time

	// mu serializes renewals and steps, so that a renewal is either seen by the step that would mark its node
	// down, or is not confirmed.
	mu      sync.Mutex
	givenUp map[string]bool      // nodes that the last step marked down, perhaps not committed yet
	heard   map[string]time.Time // lease expiries from renewals and registrations since the last step
	arrived int                  // registrations since the last step
	loads   serverLoads
}

// Reader is the part of consensus.Proposer that the inbox needs to verify that this server still leads. A deposed
// leader must not confirm renewals, because the real leader would not know of them.
type Reader interface {
	ReadIndex(ctx context.Context) (uint64, error)
}

// NewInbox makes an inbox. now must be the machine's monotonic clock, so that adjusting the wall clock expires no
// lease. Lost and returning nodes are logged to log.
func NewInbox(l *Liveness, store *state.Store, leads Reader, now func() time.Time, log *slog.Logger) *Inbox {
	return &Inbox{Liveness: l, store: store, leads: leads, now: now, statusLog: statusLogger{log: log},
		heard: make(map[string]time.Time), loads: make(serverLoads)}
}

// Register adds the handler to srv.
func (in *Inbox) Register(srv *rpc.Server) { rpc.Handle(srv, msg.NodeRenewAt, in.renew) }

// renew records the lease renewals that a server forwards. Nodes that are not ready in the state are returned as
// unknown.
func (in *Inbox) renew(ctx context.Context, r *msg.NodeRenewRequest) (*msg.NodeRenewResponse, error) {
	if _, err := in.leads.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := in.store.Snapshot()
	resp := &msg.NodeRenewResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}}
	known := make([]string, 0, len(r.NodeIDs))
	for _, id := range r.NodeIDs {
		if n := snap.Node(id); n == nil || n.Status != model.NodeStatusReady {
			resp.Unknown = append(resp.Unknown, id)
		} else {
			known = append(known, id)
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if len(in.givenUp) > 0 {
		known = slices.DeleteFunc(known, func(id string) bool {
			if in.givenUp[id] {
				resp.Unknown = append(resp.Unknown, id)
			}
			return in.givenUp[id]
		})
	}
	in.confirm(known)
	resp.TTL = in.LeaseDuration()
	in.hear(resp.TTL, known...)
	if r.Server != "" {
		in.loads.note(in.now(), r.Server, r.Addr, r.Sessions)
		resp.Surplus, resp.Less = in.loads.surplus(r.Server)
	}
	return resp, nil
}

// confirm records renewals. The caller holds in.mu.
func (in *Inbox) confirm(ids []string) {
	if in.renewed == nil {
		in.renewed = make(map[string]time.Time)
	}
	until := model.LeaseUntil(in.now(), in.LeaseDuration())
	for _, id := range ids {
		in.renewed[id] = until
	}
}

// Renewed reports whether a node has an unexpired lease that it renewed in this leadership term. If so, the node is connected,
// and its description in the state is up to date.
func (in *Inbox) Renewed(nodeID string) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.renewed[nodeID].After(in.now())
}

// Seen records a node's registration, which extends its lease as a renewal does.
func (in *Inbox) Seen(nodeID string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.hear(in.LeaseDuration(), nodeID)
	in.arrived++
}

// hear extends the nodes' leases to ttl from now. The caller holds in.mu.
func (in *Inbox) hear(ttl time.Duration, ids ...string) {
	until := model.LeaseUntil(in.now(), ttl)
	for _, id := range ids {
		if until.After(in.heard[id]) {
			in.heard[id] = until
		}
	}
}

// Reset implements loop.Component. It discards the renewals of earlier leadership terms.
func (in *Inbox) Reset(snap *state.Snapshot) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.renewed = nil
	in.givenUp, in.arrived = nil, 0
	clear(in.heard)
	clear(in.loads)
	in.statusLog.reset(snap)
	in.Liveness.Reset(snap)
}

// Observe implements loop.Component. It may run concurrently with renewals.
func (in *Inbox) Observe(changes []state.Change) {
	in.statusLog.observe(changes)
	in.mu.Lock()
	defer in.mu.Unlock()
	for i := range changes {
		if changes[i].Table == state.TableNodes && changes[i].After == nil {
			delete(in.renewed, changes[i].Key)
		}
	}
	in.Liveness.Observe(changes)
}

// Step implements loop.Component. Leases use the inbox's own clock, so the wake time is converted to the caller's
// clock.
func (in *Inbox) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for id, until := range in.heard {
		in.Renew(until, id)
	}
	clear(in.heard)
	mine := in.now()
	if in.arrived > 0 {
		in.Arrived(mine, in.arrived)
		in.arrived = 0
	}
	in.ahead = now.Sub(mine)
	cmds, wake := in.Liveness.Step(mine, snap)
	if !wake.IsZero() {
		wake = now.Add(wake.Sub(mine))
	}
	// A step runs only after the previous step's commands have been committed or have failed, so only this step's
	// decisions need to be remembered.
	in.givenUp = in.decided
	return cmds, wake
}
