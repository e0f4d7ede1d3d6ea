package whatif

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/schedule/outlook"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/sched/advice"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxAdvised limits how many groups get suggestions for making their instances fit, because the search takes about half a second per group.
const maxAdvised = 3

// conclude fills in the answer by comparing the final state with the initial one.
func (s *simulation) conclude(ctx context.Context) error {
	after, err := s.w.Basis(ctx)
	if err != nil {
		return err
	}
	a := s.answer
	a.After = fullness(after.Fleet())
	live := seq.Count(s.before.Snapshot.Allocs(state.Range{}), func(x *model.Allocation) bool { return !allocGone(x) })
	a.Stays = live
	for _, n := range a.Lost { // an instance there is down, whether or not the scheduler has dealt with it
		for _, x := range s.before.AllocsByNode(n.ID) {
			s.touched[model.NamespacedID{Namespace: x.Namespace, ID: x.JobID}] = true
		}
	}
	for _, id := range proposal.SortedJobs(s.touched) {
		s.job(id, after)
	}
	if s.Brief {
		return nil
	}
	s.warnOfImages(after.Snapshot)
	a.Fates = len(a.Allocs)
	a.Allocs = a.Allocs[:min(len(a.Allocs), insight.MaxFates)]
	s.course(s)
	return s.advise(after)
}

// jobChange compares the instances of one job before and after the simulation.
type jobChange struct {
	*simulation
	id            model.NamespacedID
	job           *model.Job // in the final state; nil if it is gone
	end           *fleet.Basis
	system        bool
	before, after []*model.Allocation // live allocations only
	heirs         map[string][]*model.Allocation
	groups        map[string]*insight.Outcome
}

// job compares the instances of a job.
func (s *simulation) job(id model.NamespacedID, end *fleet.Basis) {
	c := &jobChange{simulation: s, id: id, job: end.Job(id.Namespace, id.ID),
		heirs: make(map[string][]*model.Allocation), groups: make(map[string]*insight.Outcome)}
	c.before, c.after = liveAllocs(s.before, id), liveAllocs(end, id)
	c.end, c.after = end, slices.DeleteFunc(c.after, s.isLost)
	for _, list := range [][]*model.Allocation{c.before, c.after} {
		for _, a := range list {
			c.system = a.Job != nil && (a.Job.Type == model.JobTypeSystem || a.Job.Type == model.JobTypeSysbatch)
		}
	}
	old := make(map[string]bool)
	for _, a := range c.before {
		old[a.ID] = true
		c.group(a.TaskGroup).Before++
	}
	for _, a := range c.after {
		c.group(a.TaskGroup).After++
		if !old[a.ID] {
			c.heirs[c.key(a)] = append(c.heirs[c.key(a)], a)
		}
	}
	for _, a := range c.before {
		c.fate(a, end.Alloc(a.ID))
	}
	for _, a := range c.after {
		if h := c.heirs[c.key(a)]; len(h) > 0 && h[0] == a {
			c.heirs[c.key(a)] = h[1:]
			c.tell(&insight.Fate{AllocID: "", What: insight.FateStarts, ToID: a.NodeID, ToName: a.NodeName, After: s.taken[a.ID]}, a)
		}
	}
	c.pending(end)
	for _, name := range seq.SortedKeys(c.groups) {
		g := c.groups[name]
		if g.Move+g.Stop+g.Start+g.Update > 0 || g.Pending != g.Waited || c.failed[id][name] != nil {
			s.answer.Groups = append(s.answer.Groups, g)
		}
	}
}

// allocGone reports whether an allocation has ended, is being stopped, or has the status unknown.
func allocGone(a *model.Allocation) bool {
	return a.Terminal() || a.ClientStatus == model.ClientUnknown
}

func liveAllocs(b *fleet.Basis, id model.NamespacedID) []*model.Allocation {
	list := slices.DeleteFunc(b.AllocsByJob(id.Namespace, id.ID), allocGone)
	slices.SortFunc(list, func(a, b *model.Allocation) int {
		return cmp.Or(strings.Compare(a.TaskGroup, b.TaskGroup), cmp.Compare(a.Index(), b.Index()),
			strings.Compare(a.NodeName, b.NodeName), strings.Compare(a.ID, b.ID))
	})
	return list
}

// key returns the identity that an allocation shares with its replacement.
func (c *jobChange) key(a *model.Allocation) string {
	if c.system {
		return a.TaskGroup + "/" + a.NodeID
	}
	return a.Name
}

func (c *jobChange) group(name string) *insight.Outcome {
	g := c.groups[name]
	if g == nil {
		g = &insight.Outcome{Namespace: c.id.Namespace, JobID: c.id.ID, Group: name}
		if spec := c.job.Group(name); spec != nil && !c.job.Stop {
			g.Count = spec.Count
		}
		c.groups[name] = g
	}
	return g
}

// fate records whether an allocation stays, moves, is updated, stops or waits. end is its final state, or nil.
func (c *jobChange) fate(a, end *model.Allocation) {
	f := &insight.Fate{AllocID: a.ID, NodeID: a.NodeID, NodeName: a.NodeName, After: c.taken[a.ID]}
	g := c.group(a.TaskGroup)
	if end != nil && !allocGone(end) && !c.isLost(end) {
		g.Stay++ // it may have been updated in place
		return
	}
	c.answer.Stays--
	if end != nil {
		f.Reason = cmp.Or(end.DesiredDescription, end.ClientDescription)
	}
	switch h := c.heirs[c.key(a)]; {
	case len(h) > 0:
		c.heirs[c.key(a)] = h[1:]
		f.ToID = h[0].NodeID
		f.ToName = h[0].NodeName
		f.What = insight.FateMoves
		if h[0].JobVersion != a.JobVersion {
			f.What = insight.FateUpdates
		}
	case c.wanted(a):
		f.What, f.Reason = insight.FatePending, cmp.Or(c.whyNotReplaced(a), f.Reason)
	default:
		f.What = insight.FateStops
	}
	c.tell(f, a)
}

// wanted tells whether an instance of that name is still wanted.
func (c *jobChange) wanted(a *model.Allocation) bool {
	if c.job == nil || c.job.Stop || c.system {
		return false
	}
	g := reconcile.Find(c.job, a.TaskGroup)
	return g != nil && a.Index() < g.Count
}

// tell adds an allocation's outcome to the answer, and counts it for its group.
func (c *jobChange) tell(f *insight.Fate, a *model.Allocation) {
	f.Name = a.Name
	f.Namespace = a.Namespace
	f.JobID = a.JobID
	f.Group = a.TaskGroup
	g := c.group(a.TaskGroup)
	switch f.What {
	case insight.FateMoves:
		g.Move++
	case insight.FateStarts:
		g.Start++
	case insight.FateStops:
		g.Stop++
	case insight.FateUpdates:
		g.Update++
	case insight.FatePending:
		g.Pending++
	}
	c.answer.Allocs = append(c.answer.Allocs, f)
}

// pending records, for each group, how many instances wait for placement in the final state and why, and how many
// waited at the start.
func (c *jobChange) pending(end *fleet.Basis) {
	for name, m := range blockedGroups(c.simulation.before, c.id) {
		c.group(name).Waited = 1 + m.CoalescedFailures
	}
	missing := make(map[string]*model.AllocationMetric)
	maps.Copy(missing, c.failed[c.id])
	maps.Copy(missing, blockedGroups(end, c.id))
	for name, m := range missing {
		g := c.group(name)
		g.Why = m
		g.Pending = max(g.Pending, 1+m.CoalescedFailures)
	}
	if c.job == nil || c.job.Type != model.JobTypeService {
		return
	}
	for _, g := range c.groups { // a stalled deployment has no blocked evaluation
		g.Pending = max(g.Pending, min(g.Waited-g.Start, g.Count-g.After))
	}
}

// blockedGroups returns a job's groups that could not be placed, from its blocked evaluations and those being
// retried.
func blockedGroups(b *fleet.Basis, id model.NamespacedID) map[string]*model.AllocationMetric {
	out := make(map[string]*model.AllocationMetric)
	for _, e := range b.EvalsByJob(id.Namespace, id.ID) {
		if e.Status == model.EvalBlocked || e.Status == model.EvalPending {
			maps.Copy(out, e.FailedTGAllocs)
		}
	}
	return out
}

func (s *simulation) isLost(a *model.Allocation) bool {
	return s.lost[a.NodeID]
}

// whyNotReplaced says what keeps the scheduler from even trying to replace an instance of a lost node, or returns "".
func (c *jobChange) whyNotReplaced(a *model.Allocation) string {
	isLocal := func(v *model.VolumeClaim) bool { return !v.IsCSI() && !v.ReadOnly }
	switch n := c.end.Node(a.NodeID); {
	case !c.isLost(a):
		return ""
	case slices.ContainsFunc(a.Volumes, isLocal):
		return "it is down, and waits for its volume"
	case c.leaderless:
		return "no leader replaces it"
	case n != nil && n.Status != model.NodeStatusDown:
		return "its node is held by the brake, and nothing replaces it"
	}
	return ""
}

// assess adds the risks of a loss or a drain to the answer.
func (s *simulation) assess(ctx context.Context, scenario outlook.Scenario) error {
	if s.Outlook == nil || len(scenario.Lost)+len(scenario.Drained) == 0 {
		return nil
	}
	risks, err := s.Outlook.Assess(ctx, scenario)
	s.answer.Risks = seq.Map(risks, func(r loss.Risk) insight.Risk {
		return insight.Risk{Namespace: r.Namespace, App: r.App, Harm: string(r.Harm), Down: r.Down, Text: r.Text, Cure: r.Cure}
	})
	return err
}

// advise searches for changes that would let waiting instances be placed. It does so for the groups with the most unplaced
// instances in the final state.
func (s *simulation) advise(end *fleet.Basis) error {
	groups := slices.DeleteFunc(slices.Clone(s.answer.Groups), func(g *insight.Outcome) bool { return g.Why == nil })
	slices.SortStableFunc(groups, func(a, b *insight.Outcome) int { return cmp.Compare(b.Pending, a.Pending) })
	var searches errgroup.Group
	searches.SetLimit(parallelism)
	for _, g := range groups[:min(len(groups), maxAdvised)] {
		searches.Go(func() error { s.search(end, g); return nil })
	}
	return searches.Wait()
}

// search sets g.Remedies to the changes that would let the group be placed.
func (s *simulation) search(end *fleet.Basis, g *insight.Outcome) {
	env := end.Env(&model.Evaluation{ID: "what if", Namespace: g.Namespace, JobID: g.JobID}, s.w.Now())
	if e := advice.Explain(end, g.Namespace, g.JobID, env); e != nil {
		for _, x := range e.Groups {
			if x.Name == g.Group {
				g.Remedies = x.Remedies
			}
		}
	}
}

// fullness returns the resource utilization of the ready nodes in each datacenter and node pool.
func fullness(f *place.Fleet) []*insight.Fullness {
	type sum struct {
		*insight.Fullness
		total, used place.Amounts
	}
	sums := make(map[[2]string]*sum)
	f.VisitCapacities(func(r place.Capacity) {
		if r.Node.Status != model.NodeStatusReady {
			return
		}
		key := [2]string{r.Node.Datacenter, r.Node.NodePool}
		x := sums[key]
		if x == nil {
			x = &sum{Fullness: &insight.Fullness{Datacenter: key[0], Pool: key[1]}}
			sums[key] = x
		}
		x.Nodes++
		used := place.Amounts{CPU: r.Total.CPU - r.Free.CPU, Memory: r.Total.Memory - r.Free.Memory, Disk: r.Total.Disk - r.Free.Disk}
		x.total.CPU = x.total.CPU + r.Total.CPU
		x.total.Memory = x.total.Memory + r.Total.Memory
		x.total.Disk = x.total.Disk + r.Total.Disk
		x.used.CPU = x.used.CPU + used.CPU
		x.used.Memory = x.used.Memory + used.Memory
		x.used.Disk = x.used.Disk + used.Disk
		noteFullest(&x.CPU, r.Node.Name, used.CPU, r.Total.CPU)
		noteFullest(&x.Memory, r.Node.Name, used.Memory, r.Total.Memory)
		noteFullest(&x.Disk, r.Node.Name, used.Disk, r.Total.Disk)
	})
	out := []*insight.Fullness{}
	for _, x := range sums {
		x.CPU.Average = percent(x.used.CPU, x.total.CPU)
		x.Memory.Average = percent(x.used.Memory, x.total.Memory)
		x.Disk.Average = percent(x.used.Disk, x.total.Disk)
		out = append(out, x.Fullness)
	}
	slices.SortFunc(out, func(a, b *insight.Fullness) int {
		return cmp.Or(strings.Compare(a.Datacenter, b.Datacenter), strings.Compare(a.Pool, b.Pool))
	})
	return out
}

func noteFullest(f *insight.Fill, name string, used, total int64) {
	if p := percent(used, total); f.On == "" || p > f.Worst || p == f.Worst && name < f.On {
		f.Worst, f.On = p, name
	}
}

// percent returns part as a percentage of the total, truncated to one decimal.
func percent(part, of int64) float64 {
	if of <= 0 {
		return 0
	}
	return float64(part*1000/of) / 10
}
