package objects

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/kube"
)

func quotasIn(snap *state.Snapshot, namespace string) []*kube.Object {
	return slices.Collect(snap.ObjectsOfKind("", "ResourceQuota", namespace))
}

// quotasOf returns the ResourceQuotas that a write may exceed.
func quotasOf(snap *state.Snapshot, write *fsm.WriteObjects) (quotas []*kube.Object) {
	seen := map[string]bool{"": true}
	for _, row := range write.Put {
		if namespace := row.Key.Namespace; !seen[namespace] && row.Key.Kind != "Event" && (row.ModifyIndex == 0 || row.Key.Converted()) {
			seen[namespace] = true
			quotas = append(quotas, quotasIn(snap, namespace)...)
		}
	}
	return quotas
}

// checkQuotas refuses a rehearsed change that exceeds one of the ResourceQuotas.
func (h *Handlers) checkQuotas(before *state.Snapshot, stage *rehearsal, quotas []*kube.Object) error {
	for _, quota := range quotas {
		if err := h.cfg.Front().CheckQuota(before, stage.machine.Store().Snapshot(), quota); err != nil {
			return err
		}
	}
	return nil
}

// CheckScale refuses to scale the job of a Kubernetes workload beyond a ResourceQuota.
func (h *Handlers) CheckScale(ctx context.Context, snap *state.Snapshot, scale *fsm.ScaleJob) error {
	quotas := quotasIn(snap, scale.Namespace)
	if len(quotas) == 0 || snap.ObjectOfJob(scale.Namespace, scale.ID) == nil {
		return nil
	}
	stage, _ := h.stage(snap)
	if _, refused := stage.apply(ctx, scale); refused != nil {
		return nil // the real command is refused too, and its error omits what the caller may not read
	}
	return h.checkQuotas(snap, stage, quotas)
}
