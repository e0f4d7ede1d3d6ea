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

// queriedJobs returns the existing jobs that a query for groups or routes names. It refuses a query that cannot be answered.
func queriedJobs(snap *state.Snapshot, q *msg.UsageQuery) (jobs []*model.Job, err error) {
	if err := q.Window.Validate(); err != nil || q.ID == "" {
		return nil, err
	}
	namespace := q.RequestNamespace()
	if namespace == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, "a job is in one namespace: name it in place of %q", namespace)
	}
	if q.App {
		jobs = slices.Collect(seq.Filter(snap.JobsOfApp(namespace, q.ID), func(j *model.Job) bool { return j.ID != q.ID && j.ParentID == "" }))
	}
	if job := snap.Job(namespace, q.ID); job != nil {
		jobs = append(jobs, job)
	}
	if len(jobs) == 0 && q.Window.Since <= usage.Kept {
		return nil, jobNotFound(q)
	}
	return jobs, nil
}

func jobNotFound(q *msg.UsageQuery) error {
	return model.Errorf(model.CodeNotFound, "job %q not found in namespace %q", q.ID, q.RequestNamespace())
}

// selector reports whether a series is asked for. name is that of its node or app.
type selector func(key msg.UsageKey, name string) bool

// readable reports whether a query asks for a namespace, and the caller may read it.
func readable(q *msg.UsageQuery, who *acl.Principal, namespace string) bool {
	asked := q.RequestNamespace() == model.AllNamespaces || q.RequestNamespace() == namespace
	return asked && (who.Management || msg.UsageGroups.Needs.Allows(who, namespace))
}

// ofJobs selects the groups or the routes that a query asks for.
func ofJobs(ctx context.Context, q *msg.UsageQuery, routes bool) selector {
	who := rpc.PrincipalOf(ctx)
	return func(key msg.UsageKey, app string) bool {
		named := q.ID == "" || key.JobID == q.ID || q.App && app == q.ID
		return named && key.JobID != "" && (key.Route != "") == routes && readable(q, who, key.Namespace)
	}
}

// listed is a series in an answer.
type listed struct {
	key     msg.UsageKey
	name    string
	history usage.Series
	advice  []*usage.Advice // only if one job or app was asked for
}

// list returns the wanted series that have usage data, either current or historical, sorted by key.
func (k *Keeper) list(ctx context.Context, snap *state.Snapshot, q *msg.UsageQuery, present map[msg.UsageKey]*sum, wanted selector) ([]listed, error) {
	if q.Window.Since > usage.Kept {
		return k.listPast(ctx, snap, q, wanted)
	}
	now := k.now()
	k.mu.RLock()
	defer k.mu.RUnlock()
	keys := slices.AppendSeq(slices.Collect(maps.Keys(present)), maps.Keys(k.series))
	keys = slices.DeleteFunc(keys, func(key msg.UsageKey) bool { return !exists(snap, key) || !wanted(key, nameOf(snap, key)) })
	slices.SortFunc(keys, compareKeys)
	keys = slices.Compact(keys)
	return seq.Map(keys, func(key msg.UsageKey) listed {
		l := listed{key: key, name: nameOf(snap, key), history: k.history(key, now, q.Window, len(keys))}
		if q.ID != "" {
			l.advice = k.advice(snap, key, now)
		}
		return l
	}), nil
}

func (k *Keeper) groups(ctx context.Context, q *msg.UsageQuery) (*msg.UsageResponse, error) {
	snap := k.cfg.Store.Snapshot()
	jobs, err := queriedJobs(snap, q)
	if err != nil {
		return nil, err
	}
	reports := k.freshReports(k.now())
	latest := map[string][]*usage.Instance{} // by job
	if q.ID != "" {
		var all []*model.Allocation
		for _, job := range jobs {
			allocs := liveAllocs(snap, job.Namespace, job.ID)
			latest[job.ID] = instances(snap, reports, allocs)
			all = append(all, allocs...)
		}
		reports = reportsOf(reports, all)
	}
	present := sums(snap, reports)
	list, err := k.list(ctx, snap, q, present, ofJobs(ctx, q, false))
	if err != nil {
		return nil, err
	}
	if q.ID != "" && len(jobs)+len(list) == 0 {
		return nil, jobNotFound(q)
	}
	out := &msg.UsageResponse{}
	for _, l := range list {
		g := &usage.Group{
			Namespace: l.key.Namespace, JobID: l.key.JobID, Group: l.key.Group, Now: usage.Figures{}, Requested: usage.Figures{},
			History: l.history, Advice: l.advice,
		}
		if sum := present[l.key]; sum != nil {
			g.Now = sum.values.Figures()
			g.Requested = sum.requested.Figures()
		}
		g.Instances = seq.Select(latest[g.JobID], func(in *usage.Instance) bool { return in.Group == g.Group })
		out.Groups = append(out.Groups, g)
	}
	return out, nil
}

func (k *Keeper) nodes(ctx context.Context, q *msg.UsageQuery) (*msg.UsageResponse, error) {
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
	list, err := k.list(ctx, snap, q, present, func(key msg.UsageKey, _ string) bool { return key.NodeID != "" && (q.ID == "" || key.NodeID == q.ID) })
	if err != nil {
		return nil, err
	}
	out := &msg.UsageResponse{}
	for _, l := range list {
		n := &usage.Node{ID: l.key.NodeID, Name: l.name, Now: usage.Figures{}, Capacity: usage.Figures{}, History: l.history}
		if node := snap.Node(n.ID); node != nil {
			n.Capacity = capacityOf(node).Figures()
		}
		if sum := present[l.key]; sum != nil {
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
