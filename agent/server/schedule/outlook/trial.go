package outlook

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// trial is the outcome of the simulated loss of one node. It is immutable.
type trial struct {
	version uint64
	groups  []group
	// homeless says, by a volume's ID, why no other node could take it.
	homeless map[string]string
}

// group is a group of a service that has instances on the lost node.
type group struct {
	job  model.NamespacedID
	name string
	// before counts its instances, others those on other nodes, and after those that it ends up with.
	before, others, after int
	// hasVolumes is set if its instances on the node have host volumes, and sticky if they keep their ephemeral disks.
	hasVolumes, sticky bool
	// attached is a CSI volume that cannot follow by itself. image says why another node could not start an instance.
	attached, image string
}

func isLive(a *model.Allocation) bool { return !a.Terminal() && a.ClientStatus != model.ClientUnknown }

func (k *Keeper) try(ctx context.Context, nodeID string) (*trial, error) {
	snap := k.cfg.Store.Snapshot()
	t := &trial{version: versionOf(snap), groups: groupsOn(snap, nodeID), homeless: map[string]string{}}
	if len(t.groups) == 0 || snap.Count(state.TableNodes) == 1 {
		return t, nil
	}
	end, err := k.cfg.Without(ctx, nodeID, horizon)
	if err != nil {
		return nil, err
	}
	for i := range t.groups {
		_, t.groups[i].after = t.groups[i].count(end, nodeID)
	}
	for v := range snap.VolumesOn(nodeID) {
		if !v.Managed() || snap.PairOn(v) != nil {
			continue
		}
		if _, t.homeless[v.ID], err = k.cfg.Place(ctx, v); err != nil {
			return nil, err
		}
	}
	return t, nil
}

func (g *group) count(snap *state.Snapshot, nodeID string) (all, elsewhere int) {
	names, namesElsewhere := map[string]bool{}, map[string]bool{} // a successor or a canary has the name of the instance beside it
	for a := range snap.AllocsByJob(g.job.Namespace, g.job.ID) {
		if a.TaskGroup != g.name || !isLive(a) {
			continue
		}
		names[a.Name] = true
		if a.NodeID != nodeID {
			namesElsewhere[a.Name] = true
		}
	}
	return len(names), len(namesElsewhere)
}

func groupsOn(snap *state.Snapshot, nodeID string) (groups []group) {
	for a := range seq.Filter(snap.AllocsByNode(nodeID), isLive) {
		g := group{job: model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}, name: a.TaskGroup}
		spec := a.Job.Group(a.TaskGroup)
		if spec == nil || a.Job.Type != model.JobTypeService || slices.ContainsFunc(groups, func(o group) bool { return o.job == g.job && o.name == g.name }) {
			continue
		}
		g.before, g.others = g.count(snap, nodeID)
		g.sticky = spec.EphemeralDisk != nil && spec.EphemeralDisk.Sticky
		for _, c := range a.Volumes {
			g.hasVolumes = g.hasVolumes || !c.IsCSI() && c.ID != ""
			if held := snap.CSIAttachment(a.Namespace, c.Name, nodeID); c.IsCSI() && held != nil && held.Exclusive() && spec.StopAfter() == 0 {
				g.attached = c.Name
			}
		}
		if missing := imagestore.Missing(snap, a.Job, []string{nodeID}); len(missing) > 0 {
			g.image = missing[0]
		}
		groups = append(groups, g)
	}
	return groups
}
