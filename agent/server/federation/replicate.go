package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/regions"
)

const (
	pollTimeout  = pollWait + time.Second
	fetchTimeout = time.Minute
	// pace is the least time between two rounds, so that a burst of logins is copied in few steps.
	pace = 250 * time.Millisecond
	// recordEvery is how often the age of the copies is stored for the next leader.
	recordEvery = 30 * time.Second
	// maxCommandBytes bounds the copies in one log entry, and maxListed the names in the record.
	maxCommandBytes = 2 << 20
	maxListed       = 100
)

// ownTables have what decides here whether an object can be copied.
var ownTables = []state.Table{
	state.TableNamespaces, state.TableACLPolicies, state.TableACLRoles, state.TableQuotas, state.TableNodePools, state.TableMeshConfig, state.TableRegion,
}

// obeySetting starts to follow the agent's authoritative_region.
func (h *Handlers) obeySetting(ctx context.Context) error {
	source := h.cfg.Authoritative
	if source == "" || source == h.cfg.Region {
		return nil
	}
	h.copying.Lock()
	defer h.copying.Unlock()
	snap, err := h.current(ctx)
	switch {
	case err != nil:
		return err
	case snap.Region().Replication == nil:
		return h.record(ctx, regions.Replication{Source: source})
	case snap.Follows() != source:
		h.cfg.Logger.Warn("authoritative_region is not in force, because a command has changed it since: see steppe region status", "setting", source)
	}
	return nil
}

func (h *Handlers) record(ctx context.Context, r regions.Replication) error {
	_, err := h.writer.Propose(ctx, "", &fsm.SetReplication{Replication: r})
	return err
}

// follow sets the source, accepts its present lineage, and copies from it before it answers.
func (h *Handlers) follow(ctx context.Context, r *msg.RegionFollowRequest) (*msg.RegionResponse, error) {
	source := r.Follow.Source
	if source == h.cfg.Region {
		return nil, model.Errorf(model.CodeInvalid, "this is region %q itself: run the command in the region that is to get the copies, with -region", source)
	}
	h.copying.Lock()
	defer h.copying.Unlock()
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	var shared *msg.Shared
	if source != "" {
		if shared, err = h.ask(ctx, source, &msg.SharedRequest{Rows: true}); err != nil {
			return nil, err
		}
	}
	was := cmp.Or(snap.Region().Replication, &regions.Replication{})
	err = h.record(ctx, regions.Replication{Source: source, Lineage: was.Lineage, Index: was.Index})
	h.last.Store(&attempt{})
	if err == nil && shared != nil {
		var refused error
		refused, err = h.copyFrom(ctx, shared, r.Follow.Replace)
		h.note(cmp.Or(err, refused))
	}
	return &msg.RegionResponse{Status: h.describe(h.cfg.Store.Snapshot())}, err
}

func (h *Handlers) ask(ctx context.Context, source string, r *msg.SharedRequest) (*msg.Shared, error) {
	timeout := pollTimeout
	if r.Rows {
		timeout = fetchTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := msg.RegionShared.Call(ctx, h.cfg.In(source), r)
	switch {
	case err == nil:
		return out, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, model.Errorf(model.CodeUnavailable, "region %.64q does not answer", source)
	case errtext.NoRegion.In(err):
		return nil, model.Errorf(model.CodeInvalid, "no region %.64q is known here: see steppe region list", source)
	}
	return nil, err
}

func (h *Handlers) note(failure error) {
	next := attempt{checked: h.cfg.Now().UnixNano()}
	if failure != nil {
		next = attempt{checked: h.last.Load().checked, problem: alert.Line(failure.Error(), alert.MaxText)}
	}
	h.last.Store(&next)
}

// cursor says which states of both regions the copies were last made for. refused is why some namespace was not copied then.
type cursor struct {
	source, own uint64
	refused     error
}

// replicate keeps the copies current. It returns when there is nothing to copy.
func (h *Handlers) replicate(ctx context.Context) {
	defer h.last.Store(&attempt{})
	var at cursor
	for {
		snap := h.cfg.Store.Snapshot()
		if snap.Follows() == "" || snap.Region().Replication.Paused != "" {
			return
		}
		err := h.round(ctx, snap.Follows(), &at)
		h.note(cmp.Or(err, at.refused))
		if !wake.Sleep(ctx, pace) {
			return
		}
	}
}

// round waits a moment for a change, and copies if either region has one.
func (h *Handlers) round(ctx context.Context, source string, at *cursor) error {
	shared, err := h.ask(ctx, source, &msg.SharedRequest{Changed: at.source})
	if err != nil {
		return err
	}
	h.copying.Lock()
	defer h.copying.Unlock()
	snap, err := h.current(ctx)
	if err != nil || snap.Follows() != source {
		return err
	}
	r := *snap.Region().Replication
	if shared.Changed == at.source && lastChange(snap, ownTables) == at.own && shared.Lineage == r.Lineage && shared.Index >= r.Index {
		if at.refused != nil || h.cfg.Now().Sub(time.Unix(0, r.CheckedAt)) < recordEvery {
			return nil
		}
		r.CheckedAt, r.Index = h.cfg.Now().UnixNano(), shared.Index
		err = h.record(ctx, r)
		at.own = max(at.own, h.cfg.Store.Snapshot().TableIndex(state.TableRegion))
		return err
	}
	if shared, err = h.ask(ctx, source, &msg.SharedRequest{Rows: true}); err != nil {
		return err
	}
	if r.Lineage.ClusterID != "" && !continues(&r, shared) {
		r.Paused = fmt.Sprintf("region %q was restored or replaced, so nothing is copied from it. Check its tokens and policies, "+
			"and then run: steppe region follow -region %s %[1]s", source, h.cfg.Region)
		return h.record(ctx, r)
	}
	refused, err := h.copyFrom(ctx, shared, false)
	if err == nil {
		*at = cursor{source: shared.Changed, own: lastChange(snap, ownTables), refused: refused}
	}
	return err
}

// continues reports whether an answer follows on the state that was last copied. The restore of its own snapshot keeps a region's
// access control, so that it does not count here.
func continues(r *regions.Replication, shared *msg.Shared) bool {
	return shared.Lineage.ClusterID == r.Lineage.ClusterID && shared.Lineage.Restores.Foreign == r.Lineage.Restores.Foreign && shared.Index >= r.Index
}

// copyFrom makes the copies match an answer. A namespace that this region refuses holds nothing else up.
func (h *Handlers) copyFrom(ctx context.Context, shared *msg.Shared, replace bool) (refused, err error) {
	snap := h.cfg.Store.Snapshot()
	was := snap.Region().Replication
	p := planCopies(snap, shared, replace)
	for _, c := range p.accessCommands() {
		if _, err := h.writer.Propose(ctx, "", c); err != nil {
			return nil, err
		}
	}
	for _, c := range p.replaced {
		if _, err := h.writer.Propose(ctx, "", c); err != nil {
			return nil, err
		}
	}
	next := *was
	next.Lineage, next.Index = shared.Lineage, shared.Index
	if p.created { // before its copy is made, or a later round could take that for a predecessor's
		if err := h.record(ctx, next); err != nil {
			return nil, err
		}
	}
	for _, c := range p.namespaces {
		_, err := h.writer.Propose(ctx, "", c)
		if code := model.CodeOf(err); err != nil && (!snap.IsCopy(c.Namespace.Origin) || code != model.CodeInvalid && code != model.CodeConflict) {
			return nil, err
		} else if err != nil {
			refused = cmp.Or(refused, fmt.Errorf("namespace %q cannot be copied: %w", c.Namespace.Name, err))
		}
	}
	next.Skipped = seq.Abridge(p.skipped, maxListed)
	// Writing the record causes another round, so it is written only if it has news.
	if next.Lineage == was.Lineage && slices.Equal(next.Skipped, was.Skipped) && len(p.put)+len(p.delete) == 0 && was.CheckedAt != 0 {
		return refused, nil
	}
	if refused == nil || next.CheckedAt == 0 {
		next.CheckedAt = h.cfg.Now().UnixNano()
	}
	return refused, h.record(ctx, next)
}
