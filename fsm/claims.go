package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/kube"
)

// The deleted claim of a StatefulSet waits for its pod. Its volume goes to the trash in the entry that ends the pod, because the
// scheduler would give it to the replacement before any task of the leader could act.

// followClaimants applies the beginning or the end of an allocation to the claims of its volumes. before and after may be nil.
func (x *tx) followClaimants(before, after *model.Allocation) {
	if after == nil || !x.follows(claimsFollowPods) {
		return
	}
	over := func(a *model.Allocation) bool { return a.ClientTerminal() && a.ServerTerminal() }
	for _, c := range after.Volumes {
		switch {
		case c.IsCSI():
		case before == nil:
			if !after.ClientTerminal() {
				x.spareClaim(after.Namespace, c.Name)
			}
		case over(after) && !over(before) && x.isScaledAway(after, c.Name):
			x.condemnClaim(x.ObjectOfJob(after.Namespace, after.JobID), c.Name)
		case after.ClientTerminal() && !before.ClientTerminal():
			x.dropCondemnedClaim(after.Namespace, c.Name)
		}
	}
}

// isScaledAway reports whether an allocation's StatefulSet no longer has its ordinal, and asks for the volume to be deleted then.
func (x *tx) isScaledAway(a *model.Allocation, volume string) bool {
	set, job := x.ObjectOfJob(a.Namespace, a.JobID), x.Job(a.Namespace, a.JobID)
	if set == nil || !set.DeletesVolumes || job == nil || job.Stop || a.Job == nil || a.Job.CreateIndex != job.CreateIndex {
		return false
	}
	g, policy := job.Group(a.TaskGroup), set.Retention()
	return policy.WhenScaled && policy.Covers(volume) && g != nil && a.Index() >= g.Count
}

// followClaimHolders applies a change of a StatefulSet or of a stored claim. before and after may be nil.
func (x *tx) followClaimHolders(before, after *kube.Object) {
	if !x.follows(claimsFollowHolders) {
		return
	}
	switch o := cmp.Or(after, before); {
	case x.follows(deletedClaimClosesVolume) && o.IsPlainClaim():
		x.closeVolumesOf(o.Key, after != nil && after.DeletesVolumes)
	case o.Key.Kind == kube.ClaimKind && o.DeletesVolumes:
		x.dropCondemnedClaim(o.Key.Namespace, o.InstanceVolume())
	case o.Key.Kind != "StatefulSet":
	case before == nil: // it may be an undo, which must not start on empty volumes
		for _, name := range x.volumesOfSet(o) {
			x.spareClaim(o.Key.Namespace, name)
		}
	case after == nil && o.DeletesVolumes && o.Retention().WhenDeleted && x.Job(o.Key.Namespace, o.Job) == nil:
		for _, name := range x.volumesOfSet(o) {
			x.condemnClaim(o, name)
		}
	}
}

// closeVolumesOf keeps new pods from the volume of a plain claim for as long as its deletion waits.
func (x *tx) closeVolumesOf(claim kube.Key, deleted bool) {
	from, to := claims.Released, ""
	if deleted {
		from, to = to, from
	}
	for _, v := range x.VolumesNamed(claim.Namespace, claim.Name) {
		if next := *v; next.Closed == from {
			next.Closed = to
			x.putVolume(next)
		}
	}
}

func (x *tx) volumesOfSet(set *kube.Object) (names []string) {
	policy := set.Retention()
	for v := range x.Volumes(state.Range{Namespace: set.Key.Namespace}) {
		if policy.Covers(v.Name) {
			names = append(names, v.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// condemnClaim deletes the claim of a StatefulSet's volume, as a client would. It leaves a volume that Steppe has not made, or whose
// claim somebody else has.
func (x *tx) condemnClaim(set *kube.Object, volume string) {
	key, _ := kube.InstanceClaim(set.Key.Namespace, volume)
	volumes, row := x.VolumesNamed(key.Namespace, volume), x.Object(key)
	foreign := func(v *model.HostVolume) bool { return v.PluginID != model.VolumePlugin }
	if len(volumes) == 0 || slices.ContainsFunc(volumes, foreign) || row != nil && row.InstanceVolume() != volume {
		return
	}
	next := *cmp.Or(row, kube.NewInstanceClaim(volumes[0], set.ClaimLabels(volume)))
	next.DeleteTime, next.DeletesVolumes = cmp.Or(next.DeleteTime, x.time), true
	next.Finalizers = append(withoutProtection(next.Finalizers), kube.ClaimProtection)
	x.stamp(&next)
	x.Put(&next)
	x.dropCondemnedClaim(key.Namespace, volume)
}

func withoutProtection(finalizers []string) []string {
	return seq.Select(finalizers, func(name string) bool { return name != kube.ClaimProtection })
}

// condemnedClaim returns the deleted claim that takes a volume along, or nil.
func (x *tx) condemnedClaim(namespace, volume string) *kube.Object {
	key, indexed := kube.InstanceClaim(namespace, volume)
	if row := x.Object(key); indexed && row != nil && row.DeleteTime != 0 && row.DeletesVolumes && row.InstanceVolume() == volume {
		return row
	}
	return nil
}

// dropCondemnedClaim removes a deleted claim that nothing holds any more, and moves its volume to the trash.
func (x *tx) dropCondemnedClaim(namespace, volume string) {
	row := x.condemnedClaim(namespace, volume)
	if row == nil || len(withoutProtection(row.Finalizers)) > 0 {
		return
	}
	volumes := x.VolumesNamed(namespace, volume)
	// After a restore of the state, the name may be that of a volume which the deletion was not meant for.
	newer := slices.ContainsFunc(volumes, func(v *model.HostVolume) bool { return v.CreateTime > row.DeleteTime })
	if len(volumes) == 0 || newer || x.discardClaim(kube.Ref{Key: row.Key, Volume: volume}) == nil {
		x.Delete(row)
	}
}

// spareClaim takes the deletion of a claim back, because its volume has a new user. That one would otherwise lose its data whenever
// it ends, which may be months later.
func (x *tx) spareClaim(namespace, volume string) {
	row := x.condemnedClaim(namespace, volume)
	if row == nil {
		return
	}
	next := *row
	next.DeleteTime, next.DeletesVolumes, next.Finalizers, next.ModifyIndex = 0, false, withoutProtection(row.Finalizers), x.index
	if len(next.Managers)+len(next.Finalizers) == 0 { // no client has written it, so the view is enough
		x.Delete(row)
	} else {
		x.Put(&next)
	}
}
