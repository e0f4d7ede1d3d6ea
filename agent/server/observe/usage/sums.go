package usage

import (
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// These bounds keep the history below 100 MB. A full-day series takes up to 62 kB, a short series 2.5 kB, and a task's demand
// statistics 0.7 kB.
const (
	// fullSeries is how many groups, routes and nodes get a full day of history. The rest get only a short history.
	fullSeries = 850
	// maxSeries bounds the total number of series, and maxDemands the number of tasks that can get resource recommendations.
	maxSeries  = 12_000
	maxDemands = 12_000
)

// series is the usage history of a group, route or node.
type series struct {
	history *usage.History
	demands []*demand
}

type demand struct {
	task string
	usage.Demand
}

// sum is the usage of a group or node at one moment.
type sum struct {
	values usage.Values
	// requested and busiest are set for groups. busiest has, by task, the highest CPU and memory of any instance.
	requested usage.Values
	busiest   map[string]usage.Values
	// unused is set for a route without requests. A route gets no series until its first request.
	unused bool
}

// groupKey returns the key of the time series to which an allocation's usage is added. ok is false if its job has been purged.
func groupKey(snap *state.Snapshot, a *model.Allocation) (key msg.UsageKey, ok bool) {
	job := snap.Job(a.Namespace, a.JobID)
	if job == nil || a.CreateIndex < job.CreateIndex {
		return key, false
	}
	// Count child jobs under their parent. With a series for each child, a periodic job would reach the limit on series within hours.
	if job.ParentID != "" {
		if parent := snap.Job(job.Namespace, job.ParentID); parent != nil {
			job = parent
		}
	}
	return msg.UsageKey{Namespace: job.Namespace, JobID: job.ID, Group: a.TaskGroup, Created: job.CreateIndex}, true
}

// sums adds up the reports by group and by node.
func sums(snap *state.Snapshot, reports map[string]*report) map[msg.UsageKey]*sum {
	out := map[msg.UsageKey]*sum{}
	for nodeID, r := range reports {
		if snap.Node(nodeID) == nil {
			continue
		}
		counted := map[string]bool{}
		for _, t := range r.Tasks {
			a := snap.Alloc(t.AllocID)
			if a == nil || a.ClientTerminal() { // skip ended allocations, or they would be counted with their replacements
				continue
			}
			key, ok := groupKey(snap, a)
			if !ok {
				continue
			}
			if out[key] == nil {
				out[key] = &sum{values: usage.NewSample(), requested: usage.NewSample(), busiest: map[string]usage.Values{}}
				out[key].values[usage.Instances] = 0
			}
			out[key].add(t, given(a, t.Task))
			if !counted[a.ID] {
				counted[a.ID] = true
				out[key].values[usage.Instances]++
			}
		}
		node := &sum{values: slices.Clone(r.Node)}
		node.values[usage.Instances] = float32(len(counted))
		out[msg.UsageKey{NodeID: nodeID}] = node
	}
	return out
}

func (s *sum) add(t usage.TaskSample, given *model.AllocatedTaskResources) {
	s.values.Add(t.Values)
	if given != nil {
		s.requested.Add(usage.Values{usage.CPU: float32(given.Cpu.CpuShares), usage.Memory: float32(given.Memory.MemoryMB << 20)})
	}
	if s.busiest[t.Task] == nil {
		s.busiest[t.Task] = usage.NewSample()
	}
	busiest := s.busiest[t.Task]
	for _, m := range []usage.Metric{usage.CPU, usage.Memory} {
		if usage.IsGap(busiest[m]) || t.Values[m] > busiest[m] {
			busiest[m] = t.Values[m]
		}
	}
}

// record adds the present sums to the history.
func (k *Keeper) record(now time.Time) {
	snap := k.cfg.Store.Snapshot()
	reports := k.freshReports(now)
	all := sums(snap, reports)
	maps.Copy(all, routeSums(snap, reports))
	k.forgetFilters(snap, now)
	k.remember(snap, now, all)
	if k.disk != nil {
		k.disk.add(now, rowsOf(snap, all))
	}
}

// remember adds sums to the history in memory. It deletes from all the routes that have had no request yet.
func (k *Keeper) remember(snap *state.Snapshot, now time.Time, all map[msg.UsageKey]*sum) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sweep(snap, now)
	for key, sum := range all {
		s := k.series[key]
		if s == nil && sum.unused {
			delete(all, key)
		} else if s == nil {
			s = k.create(key, true)
		}
		if s == nil {
			continue
		}
		if s.history.IsBrief() && k.full < fullSeries {
			contents := s.history.Contents()
			s.history = usage.NewHistory()
			s.history.Load(contents)
			k.full++
		}
		s.history.Add(now, sum.values)
		for task, sample := range sum.busiest {
			k.addDemand(s, task, requestOf(snap, key, task), now, sample)
		}
	}
}

// create adds an empty series. It keeps a full day of history if that is requested and the limit allows. create returns nil if
// there are too many series.
func (k *Keeper) create(key msg.UsageKey, full bool) *series {
	if len(k.series) >= maxSeries {
		return nil
	}
	s := &series{history: usage.NewBriefHistory()}
	if full && k.full < fullSeries {
		s.history = usage.NewHistory()
		k.full++
	}
	k.series[key] = s
	return s
}

// demandOf returns a task's demand statistics, creating them on first use. It returns nil if too many tasks are tracked.
func (k *Keeper) demandOf(s *series, task string) *usage.Demand {
	if i := slices.IndexFunc(s.demands, func(d *demand) bool { return d.task == task }); i >= 0 {
		return &s.demands[i].Demand
	}
	if k.demands >= maxDemands {
		return nil
	}
	d := &demand{task: task}
	s.demands = append(s.demands, d)
	k.demands++
	return &d.Demand
}

func (k *Keeper) addDemand(s *series, task string, asked request, now time.Time, sample usage.Values) {
	if asked == (request{}) {
		return
	}
	if d := k.demandOf(s, task); d != nil {
		d.CPU = asked.mhz
		d.MemoryMB = asked.memoryMB
		d.Add(now, sample)
	}
}

// request holds the CPU and memory that a task requests.
type request struct{ mhz, memoryMB int }

// requestOf returns a task's requested resources in the job's current version, or zero if the job has no such task.
func requestOf(snap *state.Snapshot, key msg.UsageKey, task string) request {
	group := snap.Job(key.Namespace, key.JobID).Group(key.Group)
	if group == nil {
		return request{}
	}
	for _, t := range group.Tasks {
		switch {
		case t.Name != task || t.Resources == nil:
		case t.Resources.Cores > 0: // a task with reserved cores has no cpu setting to give advice on
			return request{memoryMB: t.Resources.MemoryMB}
		default:
			return request{t.Resources.CPU, t.Resources.MemoryMB}
		}
	}
	return request{}
}

// exists reports whether the job or node of a series has not been purged.
func exists(snap *state.Snapshot, key msg.UsageKey) bool {
	if key.NodeID != "" {
		return snap.Node(key.NodeID) != nil
	}
	job := snap.Job(key.Namespace, key.JobID)
	return job != nil && job.CreateIndex == key.Created
}

// sweep drops the series of jobs and nodes that were purged or have not run for a day, and the demand statistics of tasks whose
// requested resources have changed.
func (k *Keeper) sweep(snap *state.Snapshot, now time.Time) {
	k.full = 0
	k.demands = 0
	for key, s := range k.series {
		if !exists(snap, key) || now.Sub(s.history.Newest()) > usage.Kept {
			delete(k.series, key)
			continue
		}
		s.demands = slices.DeleteFunc(s.demands, func(d *demand) bool { return !d.current(snap, key) })
		k.demands += len(s.demands)
		if !s.history.IsBrief() {
			k.full++
		}
	}
}

// current reports whether the task's requested resources are unchanged since its demand was measured.
func (d *demand) current(snap *state.Snapshot, key msg.UsageKey) bool {
	return requestOf(snap, key, d.task) == request{d.CPU, d.MemoryMB}
}
