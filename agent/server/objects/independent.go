package objects

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
)

// isIndependent reports whether a write stores one object that bears on nothing else, and that no quota counts. Such writes need
// not see one another's results, so they can share the log's syncs. The state machine refuses the second of two for one object.
func isIndependent(snap *state.Snapshot, r *msg.ObjectsWriteRequest) bool {
	if len(r.Put) != 1 || countParts(r) != 1+len(r.Variables) || r.Plan || len(r.Later) > 0 {
		return false
	}
	put := &r.Put[0]
	key := put.Object.Key
	for _, v := range r.Variables {
		if v.Path != key.VariablePath() || v.RequestNamespace() != key.Namespace {
			return false
		}
	}
	ns := snap.Namespace(key.Namespace)
	if ns == nil || ns.Quota != "" || len(quotasIn(snap, key.Namespace)) > 0 || put.Overwrite || put.Object.ServiceName() != "" {
		return false
	}
	return !key.Converted() || snap.UnusedStore(key)
}

// writeIndependent runs beside other independent writes, but never beside one that has its namespace's turn.
func (h *Handlers) writeIndependent(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	snap, end, err := h.await(ctx, h.turns.Share, namespacesOf(r))
	if err != nil {
		return nil, err
	}
	defer end()
	if !isIndependent(snap, r) { // a write before it has changed that
		return &msg.ObjectsWriteResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Stale: true}, nil
	}
	alone := *r
	alone.Bases = nil // no job was converted from them
	return h.write(ctx, snap, &alone, nil)
}
