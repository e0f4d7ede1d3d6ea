package watch

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// deployments holds the history of updates that the state does not record.
type deployments struct {
	// goesBack is set if the current entry may revert a job to an older version.
	goesBack bool
	// wrote maps each job to the marker of the newest version that a user submitted.
	wrote map[string]string
	// missed is the set of allocations that replaced a healthy instance in an update.
	missed map[string]bool
	// ended counts deployments by their final status. promoted and reverted count promotions and reverts.
	ended              map[string]int
	promoted, reverted int
}

func newDeployments() deployments {
	return deployments{wrote: map[string]string{}, missed: map[string]bool{}, ended: map[string]int{}}
}

// NodeByNode is the name of the counter for ended deployments of system jobs.
const NodeByNode = "node by node"

// Counts returns the run's statistics by name: ended deployments by status, promotions, reverts and other events.
func (c *Watch) Counts() map[string]int {
	out := map[string]int{"promoted": c.promoted, "reverted": c.reverted, "overran": c.overran, "gangs": c.gangs.whole,
		"disbanded": c.gangs.disbanded, "budgets": c.spares, "rebalanced": len(c.better.at)}
	maps.Copy(out, c.ended)
	maps.Copy(out, c.seen)
	maps.Copy(out, c.unknowns.Seen)
	return out
}

// expectRevert records whether an entry may revert a job.
func (c *Watch) expectRevert(e fsm.Entry) {
	c.goesBack = false
	for _, cmd := range e.Commands {
		c.goesBack = c.goesBack || cmd.Kind == fsm.KindRevertJob || cmd.Kind == fsm.KindDeploymentStatus
	}
}

// version checks a new job version. The unique meta value of each user write must appear in only one version, except after a
// revert. A job must never revert to the version that it already has.
func (c *Watch) version(before, after *model.Job) {
	mark := after.Meta[c.mark]
	c.marks[mark]++
	if c.marks[mark] == 1 {
		c.wrote[after.ID] = mark
		return
	}
	if !c.goesBack || before == nil {
		c.fail("write %s of job %s was done %d times", mark, after.ID, c.marks[mark])
		return
	}
	c.reverted++
	if before.Meta[c.mark] == mark && !before.Stop {
		c.fail("job %s goes back from %s to itself", after.ID, mark)
	}
}

// deployment checks a deployment's change of status, its promotion and its counters.
func (c *Watch) deployment(before, after *model.Deployment) {
	snap := c.store.Snapshot()
	if before != nil && !before.Active() && (before.Status != after.Status || before.StatusDescription != after.StatusDescription) {
		c.fail("deployment %s was %s, and is %s", after.ID, before.Status, after.Status)
	}
	if before != nil && before.Active() && !after.Active() {
		c.ended[after.Status]++
		if job := snap.Job(after.Namespace, after.JobID); job != nil && job.Type == model.JobTypeSystem {
			c.ended[NodeByNode]++
		}
	}
	if after.Active() {
		for d := range snap.DeploymentsByJob(after.Namespace, after.JobID) {
			if d.ID != after.ID && d.Active() {
				c.fail("two deployments of job %s are under way: %s, %s", after.JobID, d.ID, after.ID)
			}
		}
		if snap.Deployment(after.ID) == after { // otherwise the same log entry changed the deployment again
			c.counts(snap, after)
		}
	}
	for _, name := range after.GroupNames() {
		s := after.TaskGroups[name]
		if before != nil && before.TaskGroups[name] != nil && s.Promoted && !before.TaskGroups[name].Promoted {
			c.promoted++
			n := seq.Count(slices.Values(s.PlacedCanaries), func(id string) bool {
				a := snap.Alloc(id)
				return a != nil && a.DesiredStatus == model.DesiredRun && a.Healthy()
			})
			if n < s.DesiredCanaries {
				c.fail("group %s of %s was promoted with %d of %d canaries healthy", name, after.JobID, n, s.DesiredCanaries)
			}
		}
		if after.Status == model.DeploymentSuccessful && (before == nil || before.Status != after.Status) {
			c.complete(snap, before, after, name)
		}
	}
}

// counts checks that a deployment's counters match its allocations, and that it has no more canaries than desired.
// Canaries count by name, because one that reconnected may run next to its replacement.
func (c *Watch) counts(snap *state.Snapshot, d *model.Deployment) {
	live := map[string]int{}
	healthy := map[string]int{}
	canaries := map[string]map[string]bool{}
	for a := range snap.AllocsByDeployment(d.ID) {
		if a.Terminal() || a.ClientStatus == model.ClientUnknown {
			continue
		}
		live[a.TaskGroup]++
		if a.Healthy() {
			healthy[a.TaskGroup]++
		}
		if a.IsCanary() {
			if canaries[a.TaskGroup] == nil {
				canaries[a.TaskGroup] = map[string]bool{}
			}
			canaries[a.TaskGroup][a.Name] = true
		}
	}
	for name, s := range d.TaskGroups {
		if s.LiveAllocs != live[name] || s.HealthyAllocs != healthy[name] {
			c.fail("group %s of %s counts %d instances, %d healthy; there are %d, %d healthy",
				name, d.JobID, s.LiveAllocs, s.HealthyAllocs, live[name], healthy[name])
		}
		if n := len(canaries[name]); n > s.DesiredCanaries {
			c.fail("group %s of %s has %d canaries, %d are wanted", name, d.JobID, n, s.DesiredCanaries)
		}
	}
}

// complete checks that a successful deployment has updated the whole group, and has healthy instances.
func (c *Watch) complete(snap *state.Snapshot, before, d *model.Deployment, group string) {
	if d.NoneHealthy() {
		c.fail("the deployment of %s is successful, and nothing of it is healthy", d.JobID)
	}
	n := 0
	for a := range snap.AllocsByJob(d.Namespace, d.JobID) {
		switch {
		case a.TaskGroup != group || a.Terminal() || a.ClientStatus == model.ClientUnknown || snap.Job(d.Namespace, d.JobID).PartitionSpares(a):
		case a.DeploymentID != d.ID && before != nil && c.unknowns.heard[a.ID] && a.ModifyIndex > before.ModifyIndex:
			// It may have been unknown when the leader decided, and is then replaced like one that returns a moment later.
		case a.DeploymentID != d.ID && (before == nil || !closed(snap, a, before.ModifyIndex)):
			c.fail("the deployment of %s is successful, and %s runs version %d", d.JobID, a.Name, a.JobVersion)
		case a.DeploymentID == d.ID && a.Healthy():
			n++
		}
	}
	if want := d.TaskGroups[group].DesiredTotal; n < want && snap.Job(d.Namespace, d.JobID).Stateful(group) == nil {
		c.fail("the deployment of %s is successful, and %d of %d instances of %s are healthy", d.JobID, n, want, group)
	}
}

// closed reports whether a system job's instance is on a node that takes no new work, or that has changed since
// the given index. Such an instance may be of any version.
func closed(snap *state.Snapshot, a *model.Allocation, since uint64) bool {
	n := snap.Node(a.NodeID)
	return a.Job.Type == model.JobTypeSystem && (n == nil || !n.Ready() || n.ModifyIndex > since)
}

// budget checks that an update disrupts at most max_parallel instances of a group. It counts healthy instances
// that were stopped and whose replacements are not healthy yet. For a system job, only nodes that the update
// targets count.
func (c *Watch) budget(before, after *model.Allocation) {
	if before == nil || before.ServerTerminal() || !after.ServerTerminal() || !reconcile.IsUpdate(after.DesiredDescription) {
		return
	}
	snap := c.store.Snapshot()
	job := snap.Job(after.Namespace, after.JobID)
	g := reconcile.Find(job, after.TaskGroup)
	next := snap.Alloc(after.NextAllocation)
	if g == nil || g.Gang != nil || next == nil || next.DeploymentID == "" || job.DeploymentStrategy(g) == nil || !well(before) && !c.missed[before.ID] {
		return
	}
	c.missed[next.ID] = true
	away := 0
	aims := aims(snap, job, g)
	for a := range snap.AllocsByJob(after.Namespace, after.JobID) {
		if a.TaskGroup == after.TaskGroup && !a.Terminal() && a.ClientStatus != model.ClientUnknown && c.missed[a.ID] && !a.Healthy() && aims(a.NodeID) {
			away++
		}
	}
	seen := uint64(0)
	if e := snap.Eval(next.EvalID); e != nil {
		seen = e.SnapshotIndex
	}
	unwell := func(s *state.Snapshot) bool { a := s.Alloc(before.ID); return a == nil || !well(a) }
	if most := job.DeploymentStrategy(g).MaxParallel; away > most && !c.since(seen, unwell) { // stopping an unhealthy instance disrupts nothing
		c.fail("the update of %s takes %d instances of %s at once, max_parallel is %d; %s was stopped%s",
			after.JobID, away, after.TaskGroup, most, after.ID[:8], EvalsOf(snap, job))
	}
}

// aims returns a function that reports whether an update targets a node. For a system job, those are the nodes
// that take new work and fit its current version. On other nodes an old version may linger, and gets no
// replacement.
func aims(snap *state.Snapshot, job *model.Job, g *model.TaskGroup) func(node string) bool {
	if job.Type != model.JobTypeSystem {
		return func(string) bool { return true }
	}
	check := place.NewBoard(fleet.Of(snap), place.Settings{}).Checker(place.NewAsk(job, g).WithoutPeerLimits())
	return func(node string) bool { return check.CheckNode(node, true) == "" }
}

// well reports whether an instance was running and healthy, so that stopping it is a disruption.
func well(a *model.Allocation) bool {
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil || a.Terminal() || a.Unhealthy() || a.DeploymentID != "" && !a.Healthy() {
		return false
	}
	_, runs := verdict.StartedAt(a)
	return runs
}

// Kept checks at the end of a run that each job is as its user last wrote it, or was reverted from that. marks holds, in order,
// the unique meta values that identify each job's writes.
func (c *Watch) Kept(marks map[string][]string, stopped map[string]bool) {
	snap := c.store.Snapshot()
	for _, id := range seq.SortedKeys(marks) {
		if len(marks[id]) == 0 || stopped[id] {
			continue
		}
		j := snap.Job(model.DefaultNamespace, id)
		last := marks[id][len(marks[id])-1]
		lasting := strings.HasPrefix(id, "s") || strings.HasPrefix(id, "y") // finished batch jobs are garbage collected, so they may be missing
		switch {
		case j == nil && lasting:
			c.fail("job %s, last written as %s, is gone", id, last)
		case j != nil && c.wrote[id] != last:
			c.fail("job %s was last written as %s and is %s", id, last, c.wrote[id])
		}
	}
}

// Undeployed describes a deployment that is still active although none of its groups waits for another job, or
// returns "".
func Undeployed(snap *state.Snapshot) string {
	for d := range snap.Deployments(state.Range{}) {
		waits := readiness.WaitingGroups(&fleet.Basis{Snapshot: snap}, snap.Job(d.Namespace, d.JobID), time.Unix(1<<40, 0))
		if d.Active() && len(waits) == 0 {
			out := "the deployment " + d.ID + " of " + d.JobID + " has not ended: " + d.Status + ", " + d.StatusDescription
			for _, g := range d.GroupNames() {
				s := d.TaskGroups[g]
				out += "; " + g + " by " + s.RequireProgressBy.Format(time.TimeOnly)
			}
			return out + EvalsOf(snap, snap.Job(d.Namespace, d.JobID))
		}
	}
	return ""
}
