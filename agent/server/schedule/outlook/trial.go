package outlook

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// trial is the outcome of a simulated loss or drain. It is immutable.
type trial struct {
	version uint64
	groups  []group
	// homeless says, by a volume's ID, why no other node could take it.
	homeless map[string]string
}

// group is a group of a service or system job that has instances on the nodes in question.
type group struct {
	model.GroupKey
	// before counts its instances, others those on other nodes, and after those that it ends up with.
	before, others, after int
	// hasVolumes is set if its instances on those nodes have host volumes, and sticky if they keep their ephemeral disks.
	hasVolumes, sticky bool
	// attached is a CSI volume that cannot follow by itself. image says why another node could not start an instance.
	attached, image string
	// moving counts the instances that a loss leaves to be placed, and size is that of the last. If contested is set, others may
	// take their room.
	moving    int64
	size      size
	contested bool
}

func isLive(a *model.Allocation) bool { return !a.Terminal() && a.ClientStatus != model.ClientUnknown }

// try simulates the loss of one node.
func (k *Keeper) try(ctx context.Context, nodeID string) (*trial, error) {
	s := Scenario{Before: k.cfg.Store.Snapshot(), Lost: []string{nodeID}}
	s.After = s.Before
	if s.Before.Count(state.TableNodes) > 1 && seq.Any(s.Before.AllocsByNode(nodeID), isJudged) {
		end, err := k.cfg.Without(ctx, nodeID, horizon)
		if err != nil {
			return nil, err
		}
		s.After = end
	}
	return k.trialOf(ctx, s)
}

func (k *Keeper) trialOf(ctx context.Context, s Scenario) (t *trial, err error) {
	t = &trial{version: versionOf(s.Before), groups: groupsOf(s), homeless: map[string]string{}}
	if len(t.groups) == 0 || s.Before.Count(state.TableNodes) == 1 {
		return t, nil
	}
	markContested(t.groups, s)
	for _, id := range s.Lost {
		for v := range s.Before.VolumesOn(id) {
			if !v.Managed() || s.Before.PairOn(v) != nil {
				continue
			}
			if _, t.homeless[v.ID], err = k.cfg.Place(ctx, v); err != nil {
				return nil, err
			}
		}
	}
	return t, nil
}

// instances counts the live instances of a group, without those on some nodes.
func instances(snap *state.Snapshot, g model.GroupKey, except nodeSet) int {
	names := map[string]bool{} // a successor or a canary has the name of the instance beside it
	for a := range snap.AllocsByJob(g.Namespace, g.Job) {
		if a.TaskGroup == g.Group && isLive(a) && !except[a.NodeID] {
			names[a.Name] = true
		}
	}
	return len(names)
}

// isJudged reports whether an allocation is meant to keep running.
func isJudged(a *model.Allocation) bool {
	return isLive(a) && a.Job.Group(a.TaskGroup) != nil && !a.Job.RunsToCompletion()
}

func groupsOf(s Scenario) (groups []group) {
	snap, lost, leaving := s.Before, setOf(s.Lost), setOf(s.Lost, s.Drained)
	position := map[model.GroupKey]int{}
	for _, id := range slices.Concat(s.Lost, s.Drained) {
		for a := range seq.Filter(snap.AllocsByNode(id), isJudged) {
			key, spec := model.GroupKey{Namespace: a.Namespace, Job: a.JobID, Group: a.TaskGroup}, a.Job.Group(a.TaskGroup)
			if _, known := position[key]; !known {
				position[key] = len(groups)
				g := group{GroupKey: key, before: instances(snap, key, nil), others: instances(snap, key, leaving), after: instances(s.After, key, lost)}
				if missing := imagestore.Missing(snap, a.Job, s.Lost); len(missing) > 0 {
					g.image = missing[0]
				}
				groups = append(groups, g)
			}
			g := &groups[position[key]]
			if lost[id] && !a.Job.OnEveryNode() {
				g.moving, g.size = g.moving+1, sizeOf(a)
			}
			g.sticky = g.sticky || lost[id] && spec.EphemeralDisk != nil && spec.EphemeralDisk.Sticky
			for _, c := range a.Volumes {
				g.hasVolumes = g.hasVolumes || !c.IsCSI() && c.ID != ""
				held := snap.CSIAttachment(a.Namespace, c.Name, id)
				if lost[id] && c.IsCSI() && held != nil && held.Exclusive() && spec.StopAfter() == 0 {
					g.attached = c.Name
				}
			}
		}
	}
	return groups
}

// nodeSet has the IDs of machines.
type nodeSet map[string]bool

func setOf(lists ...[]string) nodeSet {
	set := nodeSet{}
	for _, id := range slices.Concat(lists...) {
		set[id] = true
	}
	return set
}
