// Package coldstart tells a node that has just booted which of its allocations must wait for their groups'
// dependencies before they start.
//
//	all machines boot ──► each node: may these begin? ──► Handlers ──► readiness.WaitAfterReboot
//	                            ▲                          │
//	                            └──── web: 0 of 1 of db ───┘
//
// Contract and invariants:
//
//   - The leader answers, because only it knows which nodes have renewed their lease.
//   - An allocation that is unknown or terminal on the servers never waits. Its node decides what to do with it.
//   - Thousands of nodes may ask at once about a few groups, so each group's answer is cached for a second, and
//     all cached answers come from one snapshot.
//
// Example:
//
//	coldstart.New(coldstart.Config{Store: store, Heard: lease.Renewed, Now: host.Now}).Register(rpcServer)
package coldstart

import (
	"context"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/readiness"
)

const (
	// MaxAsked bounds the allocations in one request. Nodes normally run fewer, and can ask again for the rest.
	MaxAsked = 4096
	// fresh is how long answers are cached: half the interval at which a node asks again.
	fresh = time.Second
)

// Config holds the dependencies of Handlers.
type Config struct {
	Store *state.Store
	// Heard tells whether a node has renewed its lease with this leader.
	Heard func(nodeID string) bool
	// Now is the cluster's time.
	Now func() time.Time
}

// Handlers answers the nodes. Its methods may be called from any goroutine.
type Handlers struct {
	cfg Config

	mu    sync.Mutex
	at    time.Time // when the cached basis was computed
	basis *fleet.Basis
	waits map[model.GroupKey][]string
}

// New makes the handlers.
func New(cfg Config) *Handlers { return &Handlers{cfg: cfg} }

// Register adds the handler to srv.
func (h *Handlers) Register(srv *rpc.Server) { rpc.Handle(srv, msg.NodeMayBegin, h.mayBegin) }

func (h *Handlers) mayBegin(_ context.Context, r *msg.NodeMayBeginRequest) (*msg.NodeMayBeginResponse, error) {
	if len(r.AllocIDs) > MaxAsked {
		return nil, model.Errorf(model.CodeInvalid, "%d allocations are too many for one request; the limit is %d", len(r.AllocIDs), MaxAsked)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if now := h.cfg.Now(); h.basis == nil || now.Sub(h.at) >= fresh || now.Before(h.at) {
		h.at = now
		h.basis = &fleet.Basis{Snapshot: h.cfg.Store.Snapshot()}
		h.waits = map[model.GroupKey][]string{}
	}
	resp := &msg.NodeMayBeginResponse{}
	for _, id := range r.AllocIDs {
		if a := h.basis.Alloc(id); a != nil && !a.Terminal() {
			if words := h.group(a); len(words) > 0 {
				resp.Waits = append(resp.Waits, &msg.NodeMayBeginWait{AllocID: id, For: words})
			}
		}
	}
	return resp, nil
}

// group returns descriptions of the dependencies that an allocation's group waits for, according to the newest
// version of its job. The caller holds h.mu.
func (h *Handlers) group(a *model.Allocation) []string {
	k := model.GroupKey{Namespace: a.Namespace, Job: a.JobID, Group: a.TaskGroup}
	words, known := h.waits[k]
	if job := h.basis.Job(a.Namespace, a.JobID); !known && job != nil {
		words = readiness.WaitAfterReboot(h.basis, job, a.TaskGroup, h.cfg.Heard, h.at)
		h.waits[k] = words
	}
	return words
}
