package objects

import (
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// maxPodMetaBytes limits the labels and annotations that clients give the pod of a workload, which no quota counts.
const maxPodMetaBytes = 256 << 10

func checkPodEdit(who *acl.Principal, e kube.PodEdit) error {
	if e.Msgsize() > maxPodMetaBytes {
		return model.Errorf(model.CodeInvalid, "the pod's labels and annotations have more than %d KiB: remove some", maxPodMetaBytes>>10)
	}
	key := kube.Key{Namespace: e.Namespace, Kind: "Pod"}
	switch {
	case e.Grace == nil:
		return msg.CheckObject(who, key, acl.Write)
	case msg.AllocStop.Needs.Check(who, e.Namespace) == nil:
		return nil
	}
	return msg.CheckObject(who, key, acl.Destroy)
}

// markDeletion is the gate for kube.Object.DeletesVolumes, on which apply acts without anybody's token. A policy that is as it was
// keeps its mark, so one that an older release stored without effect deletes nothing.
func markDeletion(who *acl.Principal, snap *state.Snapshot, next *kube.Object) error {
	switch old, policy := snap.Object(next.Key), next.Retention(); {
	case policy.Deletes() && policy.Equal(old.Retention()):
		next.DeletesVolumes = old.DeletesVolumes
	case policy.Deletes():
		next.DeletesVolumes = msg.VolumeDelete.Needs.Check(who, next.Key.Namespace) == nil
	case next.InstanceVolume() == "" && !(next.IsPlainClaim() && next.DeleteTime != 0):
		next.DeletesVolumes = false
	case old != nil && old.DeletesVolumes:
		next.DeletesVolumes, next.DeleteTime = true, old.DeleteTime
	case next.DeletesVolumes:
		return msg.VolumeDelete.Needs.Check(who, next.Key.Namespace)
	}
	return nil
}

// retentionWarnings names the StatefulSets whose retention policy has no effect.
func retentionWarnings(written []kube.Object) (warnings []string) {
	for i := range written {
		if o := &written[i]; !o.DeletesVolumes && o.DeleteTime == 0 && o.Retention().Deletes() {
			warnings = append(warnings, fmt.Sprintf("the volumes of the StatefulSet %q stay, despite its persistentVolumeClaimRetentionPolicy: "+
				"write Retain and then Delete with a token that has host-volume-delete", o.Key.Name))
		}
	}
	return warnings
}

// rehearseBindings dry-runs a write that changes Services, pods or volumes, which only apply can refuse.
func (h *Handlers) rehearseBindings(ctx context.Context, snap *state.Snapshot, write *fsm.WriteObjects, out *msg.ObjectsWriteResponse) error {
	services := seq.Select(write.Put, func(o kube.Object) bool { return o.ServiceName() != "" })
	if len(services)+len(write.Pods) == 0 && !slices.ContainsFunc(write.Delete, func(r kube.Ref) bool { return r.Volume != "" }) {
		return nil
	}
	stage, _ := h.stage(snap)
	if _, err := stage.apply(ctx, write); err != nil {
		return proposal.Conceal(rpc.PrincipalOf(ctx), err)
	}
	for _, o := range services {
		warnings, err := admit.CheckService(snap, stage.machine.Store().Snapshot(), &o)
		if err != nil {
			return err
		}
		out.Warnings = append(out.Warnings, warnings...)
	}
	return checkLogins(stage.machine.Store().Snapshot(), services, write.Pods)
}

// checkLogins refuses selectors and labels that put a pod behind a login which it can be reached without. They change no job.
func checkLogins(after *state.Snapshot, services []kube.Object, pods []kube.PodEdit) error {
	var namespaces []string
	for _, o := range services {
		seq.AddOnce(&namespaces, o.Key.Namespace)
	}
	for _, e := range pods {
		if len(e.Labels) > 0 {
			seq.AddOnce(&namespaces, e.Namespace)
		}
	}
	for _, namespace := range namespaces {
		if err := fsm.CheckLoginBackends(after, namespace); err != nil {
			return err
		}
	}
	return nil
}
