// Package federation has a region's leader take from other regions: copies of an authoritative region's namespaces, policies,
// roles and global tokens, and the instances to which services fail over.
//
// Contract and invariants:
//
//   - Regions only pull, and pass on nothing that they have pulled. So there are no loops, and nothing fails for a region that is cut off.
//   - A copy never replaces a region's own object, and a copied token gets no right from one that differs.
//   - A copy is deleted only if it is gone from the lineage in which it was seen. Another lineage pauses the copying.
//   - The secrets of tokens stay in their region: a digest is enough to check one.
//   - A region that follows none and has no service with a failover sends nothing, except for one question before it deletes a namespace.
package federation

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/regions"
)

// Config is what Handlers needs.
type Config struct {
	Region string
	// Authoritative is the agent's setting. It counts only if the region has never followed another.
	Authoritative string
	Store         *state.Store
	Host          loop.Host
	// Others returns the names of the other regions.
	Others func() []string
	// In returns a caller for the servers of another region.
	In     func(region string) rpc.Caller
	Now    func() time.Time
	Logger *slog.Logger
}

// Handlers answers the calls about regions, and does the leader's work.
type Handlers struct {
	cfg    Config
	writer proposal.Writer
	// copying is held while the record is read, and copies are written by it.
	copying sync.Mutex
	last    atomic.Pointer[attempt]
}

// attempt is how this leader's copying last went. checked is more recent than the time in the state, which is written seldom.
type attempt struct {
	checked int64
	problem string
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	h := &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}}
	h.last.Store(&attempt{})
	return h
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.RegionStatus, h.status)
	rpc.Handle(srv, msg.RegionFollow, h.follow)
	rpc.Handle(srv, msg.RegionShared, h.share)
	rpc.Handle(srv, msg.RegionEndpoints, h.endpoints)
	rpc.Handle(srv, msg.RegionContents, h.contents)
	rpc.Handle(srv, msg.RegionLacksToken, h.lacksToken)
}

// LeaderTasks returns the tasks for one term of leadership.
func (h *Handlers) LeaderTasks() []loop.Task {
	return []loop.Task{
		{Run: h.obeySetting, Tables: []state.Table{state.TableConfig}, Failure: "cannot follow the authoritative_region"},
		loop.Continuous(h.replicate, state.TableRegion),
		loop.Continuous(h.importEndpoints, state.TableJobs, state.TableNetworkPolicies),
	}
}

func (h *Handlers) current(ctx context.Context) (*state.Snapshot, error) {
	_, err := h.cfg.Host.ReadIndex(ctx)
	return h.cfg.Store.Snapshot(), err
}

func (h *Handlers) status(ctx context.Context, r *msg.RegionQuery) (*msg.RegionResponse, error) {
	who := rpc.PrincipalOf(ctx)
	if who.Kind == acl.KindAnonymous && !who.Management && len(who.Rules) == 0 {
		return nil, rpc.Denied(who, "a token")
	}
	if len(r.AnyOf) > 0 {
		if err := rpc.Can(acl.Namespace, r.AnyOf...).Check(who, r.RequestNamespace()); err != nil {
			return nil, err
		}
	}
	if !r.AllowsStale() {
		if _, err := h.current(ctx); err != nil {
			return nil, err
		}
	}
	out := h.describe(h.cfg.Store.Snapshot())
	if out.Replication != nil && !who.Management {
		out.Replication.Skipped, out.Replication.Kept = nil, nil
		if out.Problem != "" { // it may name a namespace
			out.Problem = "copying fails, and a management token shows why"
		}
	}
	return &msg.RegionResponse{Status: out}, nil
}

func (h *Handlers) describe(snap *state.Snapshot) regions.Status {
	out := regions.Status{Name: h.cfg.Region, Version: version.Number, Level: int(snap.FeatureLevel())}
	if snap.Follows() == "" {
		return out
	}
	out.Replication, out.Problem = h.progress(snap)
	out.Copies = map[string]int{}
	var kept []string
	count := func(origin, kind, name string) {
		switch origin {
		case snap.Follows():
			out.Copies[kind]++
		case lostBy(snap.Follows()):
			kept = append(kept, name)
		}
	}
	for row := range accessRows(snap) {
		count(*row.Origin(), string(row.Head().Noun), nameOf(row))
	}
	for ns := range snap.Namespaces(state.Range{}) {
		count(ns.Origin, "namespace", fmt.Sprintf("namespace %q", ns.Name))
	}
	out.Replication.Kept = seq.Abridge(kept, maxListed)
	return out
}

// progress returns a copy of the stored record, brought up to date with what this leader knows.
func (h *Handlers) progress(snap *state.Snapshot) (r *regions.Replication, problem string) {
	r = new(*snap.Region().Replication)
	last := h.last.Load()
	r.CheckedAt = max(r.CheckedAt, last.checked)
	return r, last.problem
}

// Troubles returns the cause for an alert about old copies, by the kind of alert, a slash and the source. It does not block.
func (h *Handlers) Troubles(snap *state.Snapshot) map[string]string {
	if snap.Follows() == "" {
		return nil
	}
	r, problem := h.progress(snap)
	key := alert.CopiesStale + "/" + r.Source
	switch {
	case r.Paused != "":
		return map[string]string{key: r.Paused}
	case problem != "" && h.cfg.Now().Sub(time.Unix(0, r.CheckedAt)) > regions.StaleAfter:
		return map[string]string{key: fmt.Sprintf("what was changed or deleted there may still count here: %s", problem)}
	}
	return nil
}
