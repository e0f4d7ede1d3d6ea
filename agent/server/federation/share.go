package federation

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// pollWait is how long a follower's question waits for a change. It is short, so that a follower soon notices a dead connection.
const pollWait = 2 * time.Second

var (
	sharedNouns  = []acl.Noun{acl.Policies, acl.Roles, acl.Tokens}
	sharedTables = []state.Table{state.TableNamespaces, state.TableACLPolicies, state.TableACLRoles, state.TableACLTokens, state.TableRegion}
)

func lastChange(snap *state.Snapshot, tables []state.Table) uint64 {
	return slices.Max(seq.Map(tables, snap.TableIndex))
}

// accessRows yields the policies, then the roles, and then the tokens.
func accessRows(snap *state.Snapshot) iter.Seq[acl.Row] {
	return func(yield func(acl.Row) bool) {
		for _, noun := range sharedNouns {
			for row := range snap.ACLRows(noun, state.Range{}) {
				if !yield(row) {
					return
				}
			}
		}
	}
}

func copiesIn(snap *state.Snapshot) iter.Seq[acl.Row] {
	return seq.Filter(accessRows(snap), func(row acl.Row) bool { return snap.IsCopy(*row.Origin()) })
}

// share answers a follower.
func (h *Handlers) share(ctx context.Context, r *msg.SharedRequest) (*msg.Shared, error) {
	if !r.Rows {
		h.awaitChange(ctx, r.Changed)
	}
	snap, err := h.current(ctx)
	switch {
	case err != nil:
		return nil, err
	case snap.Follows() != "":
		return nil, model.Errorf(model.CodeConflict, "region %q follows %q itself: follow that one", h.cfg.Region, snap.Follows())
	case snap.ClusterMetadata() == nil: // it would not record a restore yet
		return nil, model.Errorf(model.CodeConflict, "region %q is starting", h.cfg.Region)
	}
	out := &msg.Shared{
		Lineage: regions.Lineage{ClusterID: snap.ClusterMetadata().ClusterID, Restores: snap.Region().Restores},
		Index:   snap.Index(), Changed: lastChange(snap, sharedTables), Level: int(snap.FeatureLevel()),
	}
	if !r.Rows {
		return out, nil
	}
	out.Namespaces = slices.Collect(seq.Filter(snap.Namespaces(state.Range{}), func(ns *tenancy.Namespace) bool { return repos.OwnerOf(ns) == "" }))
	for row := range accessRows(snap) {
		if row.Token != nil && !row.Token.Global {
			continue
		}
		if row.Token != nil {
			row.Token = new(*row.Token)
			row.Token.SecretID = ""
		}
		out.Rows = append(out.Rows, row)
	}
	return out, nil
}

func (h *Handlers) awaitChange(ctx context.Context, seen uint64) {
	changes := h.cfg.Store.Watch(seq.Map(sharedTables, state.TopicTable)...)
	defer changes.Close()
	if lastChange(h.cfg.Store.Snapshot(), sharedTables) == seen {
		ctx, cancel := context.WithTimeout(ctx, pollWait)
		defer cancel()
		_ = changes.Wait(ctx) // no change is an answer too
	}
}
