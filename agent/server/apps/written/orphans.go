package written

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// orphans returns the layers whose job neither exists nor is in the trash, and names those whose anonymous volumes are superseded.
func (h *Handlers) orphans(_ context.Context, r *msg.KeptLayers) (*msg.KeptLayers, error) {
	snap := h.Store.Snapshot()
	if node := snap.Node(r.NodeID); node == nil || !node.HasSecret(r.SecretID) {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: this server does not know node %.8s", r.NodeID)
	}
	if snap.SchedulerConfig().RestoreHold { // the snapshot may be the wrong one
		return &msg.KeptLayers{}, nil
	}
	isOrphan := func(l msg.KeptLayer) bool {
		isBehind := snap.Index() < l.JobIndex // this server has not seen the job yet
		isItsJob := func(item *trash.Item) bool {
			return item.Name == l.JobID && wasCreatedAt(seq.Map(item.Jobs, func(v trash.JobVersion) *model.Job { return v.Job }), l.JobIndex)
		}
		return !isBehind && !mayBelong(snap, l.Namespace, l.JobID, l.JobIndex) && !seq.Any(snap.Trash(l.Namespace), isItsJob)
	}
	answer := &msg.KeptLayers{Layers: seq.Select(r.Layers, isOrphan)}
	for _, l := range r.Layers {
		if isSuperseded(snap, l, r.NodeID) {
			answer.Superseded = append(answer.Superseded, l.ID)
		}
	}
	return answer, nil
}
