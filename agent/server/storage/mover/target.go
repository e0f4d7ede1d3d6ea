package mover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/sched/place"
)

// claimants returns the allocations that use any of the volumes and have not ended on their node.
func claimants(snap *state.Snapshot, volumes []*model.HostVolume) (out []*model.Allocation) {
	for _, v := range volumes {
		for a := range snap.Claimants(v) {
			seq.AddOnce(&out, a)
		}
	}
	return out
}

// refusal says why a node cannot take a set of volumes together with the instances that use them; "" if it can.
func (m *Mover) refusal(basis *fleet.Basis, set *copies.Set, n *model.Node) string {
	if why := m.volumeRefusal(basis.Snapshot, set, n); why != "" {
		return why
	}
	return jobRefusal(basis, set, n)
}

func (m *Mover) volumeRefusal(snap *state.Snapshot, set *copies.Set, n *model.Node) string {
	if why := set.Refusal(snap, n); why != "" {
		return why
	}
	for _, v := range set.Volumes {
		for _, c := range v.Constraints {
			if !place.Meets(c, n, m.cfg.Region) {
				return fmt.Sprintf("it does not meet the constraint %s of volume %q", place.ConstraintText(c), v.Name)
			}
		}
	}
	return ""
}

// jobRefusal uses the scheduler's checks to test whether the instances that use the given volumes fit on a node, and returns
// the first reason why not. A job that is not running only needs to be allowed on the node.
func jobRefusal(basis *fleet.Basis, set *copies.Set, n *model.Node) string {
	live := claimants(basis.Snapshot, set.Volumes)
	nodes := basis.Fleet().Fork()
	for _, id := range set.Jobs() {
		job := basis.Job(set.Volumes[0].Namespace, id)
		if job == nil {
			continue
		}
		rules := basis.Snapshot.Namespace(job.Namespace)
		board := place.NewBoard(nodes.Fork(), place.Settings{MapsUsers: rules.MapsUsers(job)})
		for _, a := range basis.AllocsByJob(job.Namespace, id) {
			board.Add(a)
		}
		for _, g := range job.TaskGroups {
			if why := groupRefusal(board, set, copies.User{Job: job, Group: g}, live, n); why != "" {
				return fmt.Sprintf("job %q could not run there: %s", id, why)
			}
		}
		nodes = board.Fleet()
	}
	return ""
}

func groupRefusal(board *place.Board, set *copies.Set, u copies.User, live []*model.Allocation, n *model.Node) string {
	if !slices.ContainsFunc(set.Users, func(o copies.User) bool { return o.Job.ID == u.Job.ID && o.Group.Name == u.Group.Name }) {
		return ""
	}
	var indexes []int
	for _, a := range live {
		if a.JobID == u.Job.ID && a.TaskGroup == u.Group.Name && !a.Terminal() {
			board.Free(a)
			indexes = append(indexes, a.Index())
		}
	}
	own := seq.Select(live, func(a *model.Allocation) bool { return a.JobID == u.Job.ID })
	ask := place.NewAsk(u.Job, u.Group).AsMeasured(own)
	if len(indexes) == 0 {
		index := 0
		for _, v := range set.Volumes {
			index = max(index, model.AllocIndex(v.Name))
		}
		if u.Job.Stop || u.Job.Type != model.JobTypeService || index >= u.Group.Count {
			return board.Checker(ask.ForIndex(index).WithoutVolumes(set.Names())).CheckNode(n.ID, true)
		}
		indexes = []int{index} // the instance is not placed yet, because it waits for its volume's node
	}
	for _, index := range indexes {
		if _, why := board.Checker(ask.ForIndex(index).WithoutVolumes(set.Names())).PlaceOn(n.ID); why != "" {
			return why
		}
	}
	return ""
}

// replicaLoad is a penalty that ranks a node which already has another replica behind all other nodes.
const replicaLoad = 1 << 16

// isReplica reports whether two volumes belong to different instances of one per_alloc block.
func isReplica(a, b *model.HostVolume) bool {
	source, _, indexed := strings.Cut(a.Name, "[")
	return indexed && a.Namespace == b.Namespace && a.Name != b.Name && strings.HasPrefix(b.Name, source+"[")
}

// choose returns the best node for a set of volumes, or why there is none. The node with the ID preferred comes
// first and those in avoid last. Otherwise it takes the one with the fewest volumes and copies, and keeps the replicas
// of a group apart.
func (m *Mover) choose(basis *fleet.Basis, set *copies.Set, preferred, avoid string) (*model.Node, string) {
	load := map[string]int{}
	for v := range basis.Snapshot.Volumes(state.Range{}) {
		load[v.NodeID]++
		if isReplica(v, set.Volumes[0]) {
			load[v.NodeID] += replicaLoad
		}
	}
	for row := range basis.Snapshot.AllVolumeCopies() {
		if row.Standby != nil {
			load[row.Standby.NodeID]++
		}
		if row.Move.Active() {
			load[row.Move.NodeID]++
		}
	}
	load[avoid], load[preferred] = 1<<30, -1
	nodes := slices.Collect(basis.Snapshot.Nodes(state.Range{}))
	nodes = slices.DeleteFunc(nodes, func(n *model.Node) bool { return n.ID == set.Volumes[0].NodeID })
	slices.SortStableFunc(nodes, func(a, b *model.Node) int { return cmp.Or(load[a.ID]-load[b.ID], cmp.Compare(a.Name, b.Name)) })
	best := "the cluster has no other node"
	closest := false // true if best describes a node that could take the volumes, but not the jobs
	for i, n := range nodes {
		why := m.volumeRefusal(basis.Snapshot, set, n)
		takesVolumes := why == ""
		if takesVolumes {
			why = jobRefusal(basis, set, n)
		}
		if why == "" {
			return n, ""
		}
		if i == 0 || takesVolumes && !closest {
			best, closest = fmt.Sprintf("no other node can take it; node %s cannot, because %s", n.Name, why), takesVolumes
		}
	}
	return nil, best
}

// OtherNode returns the best node that could have a copy of a volume and run its jobs, or why there is none.
func (m *Mover) OtherNode(ctx context.Context, v *model.HostVolume) (n *model.Node, why string, err error) {
	basis, err := m.cfg.Basis(ctx)
	if err != nil {
		return nil, "", err
	}
	n, why = m.choose(basis, copies.Together(basis.Snapshot, v), "", "")
	return n, why, nil
}
