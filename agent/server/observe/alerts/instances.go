package alerts

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

const (
	// steadyAfter is how long a task must run after a crash before its instance counts as available again.
	steadyAfter = 5 * time.Second
	// Before it counts as unavailable, an instance that has not failed gets pullTime to start its tasks, and bootTime to pass its checks.
	pullTime = 15 * time.Minute
	bootTime = 5 * time.Minute
	// shortID is the length to which IDs are shortened in suggested commands.
	shortID = 8
)

// groupState sums up the allocations of a group.
type groupState struct {
	placed, available, starting bool
	// troubled is the newest allocation that should be available and is not.
	troubled *model.Allocation
	// ordinals holds a separate groupState for each numbered instance of a stateful group. It is nil for other groups.
	ordinals []groupState
}

// instance is the key that an allocation shares with its replacements.
type instance struct{ name, node string }

// instances finds crash loops, OOM kills, and groups of a service job that have no available instance.
func (l *jobLook) instances(job *model.Job, waiting []string) {
	groups := map[string]*groupState{}
	counts := map[string]int{}
	for _, g := range job.TaskGroups {
		groups[g.Name], counts[g.Name] = &groupState{}, g.Count
		if g.Stateful != nil {
			groups[g.Name].ordinals = make([]groupState, g.Count)
		}
	}
	newest := map[instance]uint64{}
	var failed []*model.Allocation
	for a := range l.snap.AllocsByJob(job.Namespace, job.ID) {
		l.rest += restPerAlloc
		if counts[a.TaskGroup] == 0 || a.Job != nil && a.Job.CreateIndex != job.CreateIndex {
			continue
		}
		g := groups[a.TaskGroup]
		g.placed = true
		crashes := l.crashesOf(a)
		l.memory(a, crashes)
		l.noteStranded(a)
		l.volumes(a)
		fencing := g.ordinals != nil && !a.ClientTerminal() && isLost(l.snap.Node(a.NodeID))
		if a.DesiredStatus != model.DesiredRun && a.ClientStatus != model.ClientLost && !fencing {
			continue
		}
		if l.snap.MayServe(a) { // a database's replica serves nobody
			l.weigh(g, a, crashes)
		}
		if i := a.Index(); i >= 0 && i < len(g.ordinals) && a.NextAllocation == "" {
			l.weigh(&g.ordinals[i], a, crashes)
		}
		newest[instanceOf(job, a)] = max(newest[instanceOf(job, a)], a.CreateIndex)
		if (crashes.last != 0 || a.ClientStatus == model.ClientFailed || a.RescheduleTracker != nil) && a.Index() < counts[a.TaskGroup] {
			failed = append(failed, a)
		}
	}
	for _, a := range failed {
		if !a.ClientTerminal() || a.ClientStatus == model.ClientFailed && newest[instanceOf(job, a)] == a.CreateIndex {
			l.loop(job, a)
		}
	}
	for _, g := range job.TaskGroups {
		if state := groups[g.Name]; job.Type == model.JobTypeService && g.Count > 0 && (state.placed || !slices.Contains(waiting, g.Name)) {
			l.outage(job, g, state)
			l.ordinals(job, state)
		}
	}
}

func instanceOf(job *model.Job, a *model.Allocation) instance {
	if job.Type == model.JobTypeSystem {
		return instance{a.Name, a.NodeID}
	}
	return instance{name: a.Name}
}

// crashes sums up the failures in the events of an allocation's tasks.
type crashes struct {
	// recent is the most failures that one task has had within verdict.LoopWindow.
	recent int
	// last is the time of the newest failure, and task the task that had it.
	last int64
	task string
	// killed is the time of the newest kill for lack of memory, and killedTask the task that had it.
	killed     int64
	killedTask string
	// killedWhy is the driver's message for it.
	killedWhy string
}

func (c *crashes) noteKill(task string, at int64, why string) {
	if at > c.killed || at == c.killed && task < c.killedTask {
		c.killed, c.killedTask, c.killedWhy = at, task, why
	}
}

func (p *pass) crashesOf(a *model.Allocation) crashes {
	var c crashes
	for task, st := range a.TaskStates {
		if st == nil {
			continue
		}
		for e := range seq.Filter(exits.Of(st), exits.Exit.IsFailure) {
			if e.Time > c.last || e.Time == c.last && task < c.task {
				c.last, c.task = e.Time, task
			}
			if e.IsOutOfMemory() {
				c.noteKill(task, e.Time, e.Message)
			}
		}
		for _, e := range exits.LostProcesses(st) {
			c.noteKill(task, e.Time, e.DisplayMessage)
		}
		c.recent = max(c.recent, exits.FailuresSince(st, p.now.Add(-verdict.LoopWindow).UnixNano()))
	}
	return c
}

// volumes finds a volume whose data is gone, or whose plugin keeps failing.
func (l *jobLook) volumes(a *model.Allocation) {
	problem, gone := l.snap.VolumeProblem(a)
	f := finding{kind: alert.VolumeBroken, after: pluginAfter, cause: problem, next: allocStatus(a)}
	if gone {
		f.severity, f.after = alert.Critical, diskAfter
	}
	if problem != "" {
		l.add(f)
	}
}

// memory finds a task in which the kernel has killed a process for lack of memory.
func (l *jobLook) memory(a *model.Allocation, c crashes) {
	if c.killed != 0 && l.within(c.killed, eventMemory) {
		l.add(outOfMemory(a, c))
	}
}

// outOfMemory describes the newest kill for lack of memory in an allocation.
func outOfMemory(a *model.Allocation, c crashes) finding {
	advice := "raise memory in its resources"
	if r := a.AllocatedResources; r != nil && r.Tasks[c.killedTask] != nil {
		memory := r.Tasks[c.killedTask].Memory
		setting := "memory"
		if memory.MemoryMaxMB > memory.MemoryMB {
			setting = "memory_max"
		}
		advice = fmt.Sprintf("its limit is %d MB, so raise %s in its resources", max(memory.MemoryMB, memory.MemoryMaxMB), setting)
		if u, found := apps.UnitOf(a.Job, a.TaskGroup, c.killedTask); found {
			if limit := u.Task.MemoryLimitMB(memory); limit > max(memory.MemoryMB, memory.MemoryMaxMB) { // it is in the config
				advice = fmt.Sprintf("its limit is %d MB, so raise that", limit)
			}
		}
	}
	cause := fmt.Sprintf("task %q of %s ran out of memory on node %s: %s", c.killedTask, a.Name, a.NodeName, advice)
	if errtext.NodeRanShort.InText(c.killedWhy) {
		cause = fmt.Sprintf("task %q of %s was killed on node %s: %s: have that node's tasks reserve what they use",
			c.killedTask, a.Name, a.NodeName, c.killedWhy)
	}
	return finding{
		kind: alert.OutOfMemory, after: memoryAfter, event: c.killed,
		cause: cause, next: allocStatus(a),
	}
}

func allocStatus(a *model.Allocation) string {
	return command("alloc status", a.Namespace, a.ID[:min(len(a.ID), shortID)])
}

// loop finds a crash loop of the instance whose newest allocation is a.
func (l *jobLook) loop(job *model.Job, a *model.Allocation) {
	if job.Type != model.JobTypeService && job.Type != model.JobTypeSystem {
		return
	}
	if n := l.snap.Node(a.NodeID); job.Type == model.JobTypeSystem && (n == nil || n.Status == model.NodeStatusDown) {
		return
	}
	var worst crashes
	var culprit *model.Allocation
	count := 0
	for at, i := a, 0; at != nil && at.JobVersion == a.JobVersion && i <= verdict.LoopFailures; at, i = l.snap.Alloc(at.PreviousAllocation), i+1 {
		c := l.crashesOf(at)
		count += c.recent
		if c.last > worst.last {
			worst, culprit = c, at
		}
	}
	down := a.ClientStatus == model.ClientFailed || standing.OfAlloc(standing.Stub(a)).Word == standing.Restarting
	if culprit == nil || !down && !l.within(worst.last, verdict.LoopCalm) {
		return
	}
	if worst.killed == worst.last { // keep the OOM alert: the restart delay may exceed eventMemory
		l.add(finding{kind: alert.OutOfMemory, holdsOnly: true})
	}
	l.add(finding{
		kind: alert.CrashLoop, holdsOnly: count < verdict.LoopFailures, past: !down && !l.within(worst.last, outageAfter),
		cause: fmt.Sprintf("task %q of %s keeps failing: %s", worst.task, a.Name, standing.LastCrash(culprit.TaskStates[worst.task])),
		next:  allocStatus(culprit),
	})
}

// lastStart returns when a task of the allocation was last started, or 0.
func lastStart(a *model.Allocation) (started int64) {
	for _, st := range a.TaskStates {
		if st != nil && !st.StartedAt.IsZero() {
			started = max(started, st.StartedAt.UnixNano())
		}
	}
	return started
}

// weigh counts an allocation that should be running towards its group's availability.
func (l *jobLook) weigh(g *groupState, a *model.Allocation, c crashes) {
	started := lastStart(a)
	up := verdict.Instance(l.snap, a, l.now).Reaches(verdict.Passing)
	for task, st := range a.TaskStates {
		if task == c.task && (st.State == model.TaskPending || l.within(st.StartedAt.UnixNano(), steadyAfter)) {
			up = false
		}
	}
	unspoilt := !l.within(c.last, verdict.LoopWindow)
	// An instance that has passed its checks since its last start has finished booting.
	provenAt, _ := verdict.ProvenAt(a)
	booted := l.passed[a.ID] == started || provenAt.After(time.Unix(0, started))
	// Count an allocation on a lost node as unavailable, whatever its status. A stateful one is still shown as running until
	// its node has certainly stopped it.
	if isLost(l.snap.Node(a.NodeID)) {
		up, unspoilt = false, false
	}
	switch {
	case up, a.Completed():
		g.available = true
	case unspoilt && a.ClientStatus == model.ClientPending && l.within(max(a.CreateTime, a.ModifyTime), pullTime),
		unspoilt && !booted && a.ClientStatus == model.ClientRunning && l.within(started, bootTime+a.StartAllowance()):
		g.starting = true
	case g.troubled == nil || a.CreateIndex > g.troubled.CreateIndex:
		g.troubled = a
	}
}

// outage reports a group of a service job that has no available instance.
func (l *jobLook) outage(job *model.Job, g *model.TaskGroup, state *groupState) {
	if state.available {
		return
	}
	f := finding{
		kind: alert.NoInstances, severity: alert.Critical, after: outageAfter, holdsOnly: state.starting,
		cause: fmt.Sprintf("group %q has no instance that works", g.Name), next: command("explain", job.Namespace, job.ID),
	}
	if !state.placed {
		f.after = unplacedAfter // for a new job, allow time for nodes to join
	}
	if a := state.troubled; a != nil && verdict.Writing(a).Code == verdict.CannotWrite {
		f.after = unwritableAfter
	}
	if a := state.troubled; a != nil {
		f.cause += fmt.Sprintf(": %s: %s", a.Name, l.whyDown(a))
	}
	l.add(f)
	// Keep the job's other critical alerts firing. The outage may have begun as a crash loop or a lack of capacity, and is not
	// over until an instance works.
	for _, a := range l.firing {
		if a.Severity == alert.Critical {
			nodeLost := state.troubled != nil && isLost(l.snap.Node(state.troubled.NodeID))
			l.add(finding{kind: a.Kind, holdsOnly: true, past: a.Kind == alert.CrashLoop && nodeLost})
		}
	}
}

func (p *pass) whyDown(a *model.Allocation) string {
	if n := p.snap.Node(a.NodeID); isLost(n) {
		return fmt.Sprintf("its node %s is %s", n.Name, n.Status)
	}
	if serving := verdict.Instance(p.snap, a, p.now); !serving.Reaches(verdict.Passing) {
		return serving.Cause()
	}
	return standing.OfAlloc(standing.Stub(a)).String()
}

// ordinals reports an instance of a stateful group that is down. Unlike in other groups, the remaining instances may be unable
// to take over its work.
func (l *jobLook) ordinals(job *model.Job, g *groupState) {
	for _, state := range g.ordinals {
		if state.available {
			continue
		}
		a := state.troubled
		if a == nil || state.starting || !g.available { // a group with no available instance is reported as an outage
			l.add(finding{kind: alert.InstanceDown, holdsOnly: true})
			continue
		}
		l.add(finding{
			kind: alert.InstanceDown, after: patienceFor(l.snap.Node(a.NodeID)), next: command("explain", job.Namespace, job.ID),
			cause: fmt.Sprintf("the stateful instance %s is down: %s", a.Name, l.whyDown(a)),
		})
	}
}
