package query

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

func (q *Queries) meshStatus(ctx context.Context, r *msg.StatusRequest) (*msg.MeshStatusResponse, error) {
	tables := []state.Table{state.TableMeshConfig, state.TableMeshPeers, state.TableNodes, state.TableAllocs}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.MeshStatusResponse], error) {
			resp := &msg.MeshStatusResponse{Status: meshStatusOf(ctx, snap)}
			return result[msg.MeshStatusResponse]{resp: resp, index: tableIndex(snap, tables...)}, nil
		})
}

func meshStatusOf(ctx context.Context, snap *state.Snapshot) *mesh.Status {
	s := &mesh.Status{Config: snap.MeshConfig().OrDefault()}
	joined := map[string]bool{}
	byName := func(a, b *model.Node) int { return cmp.Compare(a.Name, b.Name) }
	for _, n := range slices.SortedStableFunc(snap.Nodes(state.Range{}), byName) {
		row := mesh.NewNodeStatus(n, snap.MeshPeer(n.ID))
		s.Nodes = append(s.Nodes, row)
		joined[n.ID] = row.Joined()
		if s.Config.Active() && row.Ready() && !row.Joined() {
			s.Uncovered.Nodes = append(s.Uncovered.Nodes, &mesh.UncoveredNode{ID: n.ID, Name: n.Name, Reason: mesh.WhyAbsent(n)})
		}
	}
	if s.Config.InUse() {
		s.Uncovered.Jobs = uncoveredJobs(ctx, snap, joined)
	}
	return s
}

// uncoveredJobs counts the running allocations that have no address in the cluster's network. joined is keyed by node ID.
func uncoveredJobs(ctx context.Context, snap *state.Snapshot, joined map[string]bool) []*mesh.UncoveredJob {
	counts := map[mesh.UncoveredJob]int{}
	for a := range permitted(ctx, readJob, snap.Allocs(state.Range{})) {
		if a.ClientStatus != model.ClientRunning || a.Job == nil {
			continue
		}
		reason := ""
		if g := a.Job.Group(a.TaskGroup); g != nil {
			reason = mesh.WhyOutside(g)
		}
		if reason == "" && !joined[a.NodeID] {
			reason = "its node has not joined"
		}
		if reason != "" {
			counts[mesh.UncoveredJob{Namespace: a.Namespace, JobID: a.JobID, Reason: reason}]++
		}
	}
	var jobs []*mesh.UncoveredJob
	for job, count := range counts {
		job.Allocations = count
		jobs = append(jobs, &job)
	}
	slices.SortFunc(jobs, func(a, b *mesh.UncoveredJob) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.JobID, b.JobID), cmp.Compare(a.Reason, b.Reason))
	})
	return jobs
}

// reachedFromOthers reports whether other nodes can reach an instance, through a published port or the cluster's network.
func reachedFromOthers(snap *state.Snapshot, r *model.ServiceRegistration) bool {
	if r.Route.Remote != "" {
		return true
	}
	local, _ := netip.ParseAddrPort(r.Route.Local)
	return snap.MeshConfig().InUse() && snap.MeshPeer(r.NodeID).Reach(local.Addr()).IsValid()
}
