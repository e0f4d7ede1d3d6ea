package kubeapi

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/kube"
)

// isClaimInUse reports whether a deleted claim's volume is mounted by a pod from before the deletion. A later pod does not count,
// because in Kubernetes it would not have started. It is false for any other object.
func isClaimInUse(snap *state.Snapshot, row *kube.Object) bool {
	if row.Key.Group != "" || row.Key.Kind != kube.ClaimKind {
		return false
	}
	mounts := func(c *model.VolumeClaim) bool { return c.Name == row.Key.Name }
	return seq.Any(snap.AllocsIn(row.Key.Namespace), func(a *model.Allocation) bool {
		return a.Pod != nil && !a.ClientTerminal() && a.CreateTime <= row.DeleteTime && slices.ContainsFunc(a.Volumes, mounts)
	})
}

// takesVolume reports whether deleting an object means deleting the volume of a StatefulSet's instance. The garbage collector
// removes only a claim's row, because whoever named its owner may not have the right to delete volumes.
func (q *request) takesVolume(o kinds.Object) bool {
	volume := view.InstanceVolume(o)
	if volume == "" || q.unattended {
		return false
	}
	return len(q.snap.VolumesNamed(q.namespace, volume)) > 0 || q.snap.CSIVolume(q.namespace, volume) != nil
}

func isMounted(snap *state.Snapshot, volumes []*model.HostVolume) bool {
	return slices.ContainsFunc(volumes, func(v *model.HostVolume) bool {
		return seq.Any(snap.Claimants(v), func(*model.Allocation) bool { return true })
	})
}

// reclaims reports whether the caller's deletion of a claim takes the host volume of its name to the trash. A volume that a user has
// made beforehand is retained like a PersistentVolume. So is one that a job file uses too.
func (q *request) reclaims(row *kube.Object) bool {
	if !q.is(kube.ClaimKind) || row.Memo[kube.MemoVolumes] != "" {
		return false
	}
	volumes := q.snap.VolumesNamed(q.namespace, q.name)
	foreign := func(v *model.HostVolume) bool {
		return v.PluginID != model.VolumePlugin || v.CreateTime < row.CreateTime && !v.OnFirstUse
	}
	mounts := func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.VolumeRequests(), func(v *model.VolumeRequest) bool { return v.Source == q.name })
	}
	shared := seq.Any(q.snap.Jobs(state.Range{Namespace: q.namespace}), func(job *model.Job) bool {
		return slices.ContainsFunc(job.TaskGroups, mounts) && q.snap.ObjectOfJob(q.namespace, cmp.Or(job.ParentID, job.ID)) == nil
	})
	// The deletion also writes the jobs that mount the volume.
	permitted := q.unattended || msg.VolumeDelete.Needs.Check(q.who(), q.namespace) == nil && q.who().May(acl.HostVolume, q.name, acl.MountReadWrite)
	return permitted && len(volumes) > 0 && !slices.ContainsFunc(volumes, foreign) && !shared && !q.isRetained(row)
}

// isRetained reports whether a claim may be bound to a PersistentVolume, or has a class that says Retain.
func (q *request) isRetained(row *kube.Object) bool {
	type manifest struct {
		Metadata      struct{ Annotations map[string]string }
		ReclaimPolicy string
		Spec          struct {
			StorageClassName *string
			VolumeName       string
			Selector         any
			ClaimRef         struct{ Name string }
		}
	}
	read := func(o *kube.Object) (m manifest) {
		_ = json.Unmarshal(o.Manifest, &m) // it was validated when it was stored
		return m
	}
	claim := read(row).Spec
	class := claim.StorageClassName
	retains := func(o *kube.Object) bool {
		m := read(o)
		isDefault := m.Metadata.Annotations["storageclass.kubernetes.io/is-default-class"] == "true"
		return m.ReclaimPolicy == "Retain" && (o.Key.Name == optional.Value(class) || class == nil && isDefault)
	}
	mayBind := func(o *kube.Object) bool {
		v := read(o).Spec
		return v.ClaimRef.Name == q.name || v.ClaimRef.Name == "" && optional.Value(v.StorageClassName) == optional.Value(class)
	}
	return cmp.Or(claim.VolumeName, q.name) != q.name || claim.Selector != nil ||
		seq.Any(q.snap.ObjectsOfKind("storage.k8s.io", "StorageClass", ""), retains) || seq.Any(q.snap.ObjectsOfKind("", "PersistentVolume", ""), mayBind)
}

// deleteInstanceClaim moves a claim's host volume to the trash, or leaves that to apply if a pod or a finalizer holds it. row may be nil.
func (q *request) deleteInstanceClaim(current kinds.Object, row *kube.Object, options *metav1.DeleteOptions) (gone bool, err error) {
	volumes := q.snap.VolumesNamed(q.namespace, view.InstanceVolume(current))
	if len(volumes) == 0 {
		return false, q.viewOnly(current)
	}
	if row == nil {
		e, err := q.editOf(kinds.Copy(current), current)
		if err != nil {
			return false, err
		}
		row = &e.Row
	}
	if row.DeletesVolumes {
		return false, nil
	}
	next := *row
	if next.Finalizers, err = q.finalizersFor(row, optional.Value(options.PropagationPolicy)); err != nil {
		return false, err
	}
	if !isMounted(q.snap, volumes) && len(next.Finalizers) == 0 {
		write := q.newWrite("delete")
		write.Delete = []kube.Ref{{Key: row.Key, ModifyIndex: row.ModifyIndex, Volume: volumes[0].Name}}
		return true, q.commit(write)
	}
	q.warn("its volume goes to the trash as soon as no pod uses it, and a pod that starts later gets an empty one")
	next.Finalizers, next.DeleteTime, next.DeletesVolumes = append(next.Finalizers, kube.ClaimProtection), time.Now().UnixNano(), true
	return false, q.putRow("delete", next)
}

// growVolume enlarges the volume of a claim that asks for more than before, with the caller's rights. A directory has no size to
// change, and the CSI volume of any but an instance's claim follows its job. current may be nil.
func (q *request) growVolume(next, current kinds.Object) error {
	const mebibyte = 1 << 20
	was, ok := current.(*corev1.PersistentVolumeClaim)
	if !ok || q.dryRun {
		return nil
	}
	size, instance := next.(*corev1.PersistentVolumeClaim).Spec.Resources.Requests.Storage().Value(), view.InstanceVolume(was)
	if size <= was.Spec.Resources.Requests.Storage().Value() {
		return nil
	}
	megabytes := int(min((size-1)/mebibyte+1, copies.MaxSizeMB))
	for _, v := range q.snap.VolumesNamed(q.namespace, cmp.Or(instance, q.name)) {
		if v.SizeMB == 0 || v.SizeMB >= megabytes {
			continue
		}
		set := &msg.VolumeSetRequest{WriteOptions: q.writeOptions(), ID: v.ID, Change: copies.Change{SizeMB: &megabytes}}
		if _, err := msg.VolumeSet.Call(q.ctx, q.cfg.Servers, set); err != nil {
			return err
		}
	}
	v := q.snap.CSIVolume(q.namespace, instance)
	if v == nil || v.RequestedCapacityMin >= size {
		return nil
	}
	larger := &msg.CSIVolumeRequest{WriteOptions: q.writeOptions(), Volume: *v}
	larger.Volume.RequestedCapacityMin, larger.Volume.RequestedCapacityMax, larger.Volume.Secrets = size, 0, nil
	_, err := msg.CSIVolumeCreate.Call(q.ctx, q.cfg.Servers, larger)
	return err
}
