package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/usage"
)

// maxPoints limits the total number of data points in one response. Beyond that, each series is returned at a coarser resolution.
const maxPoints = 200_000

// Latest returns the newest usage sample of each running allocation of a job and its child jobs, sorted by name. An allocation
// is left out if its node has not reported recently.
func (k *Keeper) Latest(namespace, jobID string) []*usage.Instance {
	snap := k.cfg.Store.Snapshot()
	return instances(snap, k.freshReports(k.now()), liveAllocs(snap, namespace, jobID))
}

// liveAllocs returns the allocations, of a job and its child jobs, that have not ended.
func liveAllocs(snap *state.Snapshot, namespace, jobID string) []*model.Allocation {
	all := slices.Collect(snap.AllocsByJob(namespace, jobID))
	for launch := range snap.JobsByParent(namespace, jobID) {
		all = slices.AppendSeq(all, snap.AllocsByJob(namespace, launch.ID))
	}
	return slices.DeleteFunc(all, func(a *model.Allocation) bool {
		_, ok := groupKey(snap, a)
		return !ok || a.ClientTerminal()
	})
}

func instances(snap *state.Snapshot, reports map[string]*report, allocs []*model.Allocation) []*usage.Instance {
	slices.SortFunc(allocs, func(a, b *model.Allocation) int {
		return cmp.Or(strings.Compare(a.JobID, b.JobID), strings.Compare(a.TaskGroup, b.TaskGroup), a.Index()-b.Index(), strings.Compare(a.ID, b.ID))
	})
	var out []*usage.Instance
	for _, a := range allocs {
		r := reports[a.NodeID]
		node := snap.Node(a.NodeID)
		if r == nil || node == nil {
			continue
		}
		in := &usage.Instance{AllocID: a.ID, Name: a.Name, Group: a.TaskGroup, NodeID: node.ID,
			NodeName: node.Name, Time: r.at.UTC(), Tasks: map[string]usage.Figures{}}
		for _, t := range r.Tasks {
			if t.AllocID == a.ID {
				in.Tasks[t.Task] = t.Values.Figures()
			}
		}
		in.Scraped = seq.Select(r.Scraped, func(s usage.Reading) bool { return s.AllocID == a.ID })
		if len(in.Tasks)+len(in.Scraped) > 0 {
			out = append(out, in)
		}
	}
	return out
}

// reportsOf returns the reports of the nodes that run these allocations.
func reportsOf(reports map[string]*report, allocs []*model.Allocation) map[string]*report {
	out := map[string]*report{}
	for _, a := range allocs {
		if r := reports[a.NodeID]; r != nil {
			out[a.NodeID] = r
		}
	}
	return out
}

// checkJobQuery refuses a query for groups or routes that cannot be answered.
func checkJobQuery(snap *state.Snapshot, q *msg.UsageQuery) error {
	if err := q.Window.Validate(); err != nil || q.ID == "" {
		return err
	}
	namespace := q.RequestNamespace()
	if namespace == model.AllNamespaces {
		return model.Errorf(model.CodeInvalid, "a job is in one namespace: name it in place of %q", namespace)
	}
	if snap.Job(namespace, q.ID) == nil {
		return model.Errorf(model.CodeNotFound, "job %q not found in namespace %q", q.ID, namespace)
	}
	return nil
}

// selects reports whether a job's series matches a query, and the caller may read it.
func selects(q *msg.UsageQuery, who *acl.Principal, key msg.UsageKey) bool {
	namespace := q.RequestNamespace()
	asked := (namespace == model.AllNamespaces || key.Namespace == namespace) && (q.ID == "" || key.JobID == q.ID)
	return key.NodeID == "" && asked && (who.Management || msg.UsageGroups.Needs.Allows(who, key.Namespace))
}

func (k *Keeper) groups(ctx context.Context, q *msg.UsageQuery) (*msg.UsageResponse, error) {
	snap := k.cfg.Store.Snapshot()
	if err := checkJobQuery(snap, q); err != nil {
		return nil, err
	}
	now := k.now()
	reports := k.freshReports(now)
	var latest []*usage.Instance
	if q.ID != "" {
		allocs := liveAllocs(snap, q.RequestNamespace(), q.ID)
		reports = reportsOf(reports, allocs)
		latest = instances(snap, reports, allocs)
	}
	present := sums(snap, reports)
	who := rpc.PrincipalOf(ctx)
	k.mu.RLock()
	defer k.mu.RUnlock()
	keys := k.keys(snap, present, func(key msg.UsageKey) bool { return key.Route == "" && selects(q, who, key) })
	out := &msg.UsageResponse{}
	for _, key := range keys {
		g := &usage.Group{Namespace: key.Namespace, JobID: key.JobID, Group: key.Group, Now: usage.Figures{}, Requested: usage.Figures{}}
		g.History = k.history(key, now, q.Window, len(keys))
		if sum := present[key]; sum != nil {
			g.Now = sum.values.Figures()
			g.Requested = sum.requested.Figures()
		}
		if q.ID != "" {
			g.Instances = slices.DeleteFunc(slices.Clone(latest), func(in *usage.Instance) bool { return in.Group != key.Group })
			g.Advice = k.advice(snap, key, now)
		}
		out.Groups = append(out.Groups, g)
	}
	return out, nil
}

func (k *Keeper) nodes(_ context.Context, q *msg.UsageQuery) (*msg.UsageResponse, error) {
	if err := q.Window.Validate(); err != nil {
		return nil, err
	}
	snap := k.cfg.Store.Snapshot()
	if q.ID != "" && snap.Node(q.ID) == nil {
		return nil, model.Errorf(model.CodeNotFound, "node %q not found: give its whole id", q.ID)
	}
	now := k.now()
	if q.Sum {
		return &msg.UsageResponse{Nodes: []*usage.Node{sumOfNodes(snap, k.freshReports(now))}}, nil
	}
	present := sums(snap, k.freshReports(now))
	k.mu.RLock()
	defer k.mu.RUnlock()
	keys := k.keys(snap, present, func(key msg.UsageKey) bool { return key.NodeID != "" && (q.ID == "" || key.NodeID == q.ID) })
	out := &msg.UsageResponse{}
	for _, key := range keys {
		node := snap.Node(key.NodeID)
		n := &usage.Node{ID: node.ID, Name: node.Name, Now: usage.Figures{}, Capacity: capacityOf(node).Figures()}
		n.History = k.history(key, now, q.Window, len(keys))
		if sum := present[key]; sum != nil {
			n.Now = sum.values.Figures()
		}
		out.Nodes = append(out.Nodes, n)
	}
	slices.SortStableFunc(out.Nodes, func(a, b *usage.Node) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// sumOfNodes adds up the usage of nodes. It leaves out Instances, because counting them takes longer than everything else.
func sumOfNodes(snap *state.Snapshot, reports map[string]*report) *usage.Node {
	used, capacity := usage.NewSample(), usage.NewSample()
	for id, r := range reports {
		if node := snap.Node(id); node != nil {
			used.Add(r.Node)
			capacity.Add(capacityOf(node))
		}
	}
	used[usage.Instances] = usage.Gap()
	return &usage.Node{Now: used.Figures(), Capacity: capacity.Figures()}
}

func capacityOf(node *model.Node) usage.Values {
	have := node.NodeResources
	if have == nil {
		return nil
	}
	return usage.Values{usage.CPU: float32(have.Cpu.CpuShares), usage.Memory: float32(have.Memory.MemoryMB << 20)}
}

// keys returns the sorted keys of the requested groups and nodes that have usage data, either current or historical.
func (k *Keeper) keys(snap *state.Snapshot, present map[msg.UsageKey]*sum, wanted func(msg.UsageKey) bool) []msg.UsageKey {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(present)), maps.Keys(k.series))
	keys = slices.DeleteFunc(keys, func(key msg.UsageKey) bool { return !wanted(key) || !exists(snap, key) })
	slices.SortFunc(keys, compareKeys)
	return slices.Compact(keys)
}

// history returns a time window of one series. among is the number of series in the response, which share maxPoints equally.
func (k *Keeper) history(key msg.UsageKey, now time.Time, w usage.Window, among int) usage.Series {
	room := max(1, maxPoints/among)
	w.Points = min(cmp.Or(w.Points, room), room)
	if s := k.series[key]; s != nil {
		return s.history.Read(now, w)
	}
	return usage.NewHistory().Read(now, w)
}

func (k *Keeper) advice(snap *state.Snapshot, key msg.UsageKey, now time.Time) []*usage.Advice {
	s := k.series[key]
	if s == nil {
		return nil
	}
	var out []*usage.Advice
	for _, d := range s.demands {
		if a := d.Advice(d.task, now); a != nil && d.current(snap, key) {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, func(a, b *usage.Advice) int { return strings.Compare(a.Task, b.Task) })
	return out
}
