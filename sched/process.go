package sched

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Process schedules one evaluation and returns the plan. It never fails: problems are reported in the plan's
// evaluation, as its status, failed groups and queued counts. The state is not modified, and the caller owns the
// plan.
func Process(state State, eval *model.Evaluation, env Env) Result {
	result, cramped := attempt(state, eval, env, nil)
	if len(cramped) > 0 && env.SkipsCanaries {
		result, _ = attempt(state, eval, env, cramped)
	}
	return result
}

// attempt is Process, with the groups in stopFirst updated without canaries. It also returns the groups that may stop first,
// and whose first canary has no room beside the old instances.
func attempt(state State, eval *model.Evaluation, env Env, stopFirst []string) (result Result, cramped []string) {
	done := *eval
	done.Status, done.StatusDescription = model.EvalComplete, ""
	done.FailedTGAllocs, done.QueuedAllocations = nil, map[string]int{}
	done.BlockedEval, done.NextEval = "", ""
	done.ClassEligibility, done.EscapedComputedClass = nil, false
	done.HeldClasses = nil
	done.SnapshotIndex, done.ModifyTime = state.Index(), env.Now.UnixNano()
	p := &process{
		state: state, env: env, eval: &done, ids: newIDSource(env.Seed, eval, state.Index()),
		job: state.Job(eval.Namespace, eval.JobID).WithoutIdle(), allocs: state.AllocsByJob(eval.Namespace, eval.JobID),
		budgets: disruption.NewLedger(state, env.Now), asks: map[askKey]*ask{}, filled: map[string]bool{},
		sparesUsed: map[string]uint64{}, evicted: map[string]bool{}, displaced: map[[2]string]bool{}, stopFirst: stopFirst,
	}
	p.plan = &model.Plan{
		EvalID: eval.ID, Namespace: eval.Namespace, JobID: eval.JobID, Priority: eval.Priority,
		SnapshotIndex: state.Index(), Eval: p.eval,
	}
	if p.job != nil && !known(p.job.Type) {
		done.Status, done.StatusDescription = model.EvalFailed, "no scheduler for jobs of type "+p.job.Type
		return Result{Plan: p.plan}, nil
	}
	if p.job != nil && !p.job.Stop {
		if err := checkSize(p.job, state); err != nil {
			done.Status = model.EvalFailed
			done.StatusDescription = err.Error()
			return Result{Plan: p.plan}, nil
		}
	}
	if p.job.IsChild() && !p.job.Stop && p.job.ChildIsOver(p.allocs, state.EvalsByJob(eval.Namespace, eval.JobID)) {
		done.StatusDescription = "this launch is over, and nothing of it runs again: launch job " + p.job.ParentID + " anew"
		p.plan.JobVersion = p.job.Version
		p.annotate(&reconcile.Output{})
		return Result{Plan: p.plan}, nil
	}
	p.decide()
	return Result{Plan: p.plan, Waits: p.ordinalWaits}, p.cramped
}

// maxSystemInstances limits the number of groups times the number of nodes for a system job, since the scheduler
// checks every combination.
const maxSystemInstances = 500_000

// checkSize rejects a job that is too large to schedule in memory.
func checkSize(job *model.Job, state State) error {
	if job.Type == model.JobTypeSystem || job.Type == model.JobTypeSysbatch {
		nodes := state.Fleet().Len()
		if len(job.TaskGroups)*nodes > maxSystemInstances {
			return model.Errorf(model.CodeInvalid, "%d groups on %d nodes are more than %d instances: split the job",
				len(job.TaskGroups), nodes, maxSystemInstances)
		}
	}
	return job.CheckSize()
}

func known(jobType string) bool {
	switch jobType {
	case model.JobTypeService, model.JobTypeBatch, model.JobTypeSystem, model.JobTypeSysbatch:
		return true
	}
	return false
}

// process holds the state of scheduling one evaluation.
type process struct {
	state  State
	env    Env
	eval   *model.Evaluation // the updated evaluation that the plan carries
	ids    *idSource
	job    *model.Job
	allocs []*model.Allocation
	board  *place.Board
	plan   *model.Plan
	asks   map[askKey]*ask
	// newest has, by group and index, the allocations on whose nodes an instance fits by its reservation. It is filled on demand.
	newest map[string]map[int]*model.Allocation
	failed []*place.Checker // checkers of the groups that could not be fully placed
	// gangShortfalls describes, for each all-or-nothing group that did not fit, how many of its instances would.
	gangShortfalls []string
	// filled is the set of groups that got at least one placement.
	filled map[string]bool
	// sparesUsed counts, by group, the extra replacements of outdated instances that were made because other
	// placements failed and left max_parallel unused (see reconcile.Place.SpareAfter).
	sparesUsed map[string]uint64
	// evicted is the set of preempted allocations, and displaced the set of their jobs.
	evicted   map[string]bool
	displaced map[[2]string]bool
	// deployment is the one that placements of the current job version join, or nil.
	deployment *model.Deployment
	// stopFirst is the argument of attempt, and cramped its result.
	stopFirst, cramped []string
	// waits holds the groups that are waiting for their dependencies.
	waits        map[string]*readiness.Wait
	deferred     bool     // a change is deferred by a dependency or a disruption budget
	ordinalWaits []string // why instances of stateful groups are waiting
	// budgets tracks the disruption budgets. blockingJobs is the set of other jobs whose budgets prevented a
	// preemption.
	budgets      *disruption.Ledger
	blockingJobs map[model.NamespacedID]bool
	resizing     resizing
}

// askKey names a group of a version of the job.
type askKey struct {
	version uint64
	group   string
}

// ask is a group's compiled requirements, together with their feasibility checker.
type ask struct {
	*place.Ask
	check *place.Checker
}

func (p *process) decide() {
	p.board = place.NewBoard(p.state.Fleet().Fork(), p.settings())
	for _, a := range p.allocs {
		p.board.Add(a)
	}
	if p.job != nil {
		p.plan.JobVersion = p.job.Version
		for _, g := range p.job.TaskGroups {
			p.eval.QueuedAllocations[g.Name] = 0
		}
	}
	p.waits = readiness.WaitingGroups(p.state, p.job, p.env.Now)
	out := reconcile.Job(reconcile.Input{
		Job: p.job, Allocs: p.allocs, Node: p.board.Node, Now: p.env.Now, Steady: p.env.Steady, Restored: p.env.Restored, Eval: p.eval,
		InPlace: p.stillFeasible, Targets: p.targets, Rate: p.rate, Free: p.board.Free, Waits: readiness.Kinds(p.waits),
		Deployment: p.env.Deployment, NewID: p.ids.next, Pulls: p.env.Pulls, Tied: p.tied,
		LacksPermission: p.lacksPermission, ChecksImages: p.env.ChecksImages, Dependents: p.env.Dependents, Resizes: p.resizes,
		StopFirst: p.stopFirst,
	})
	p.bookResizes(out)
	p.setDeployment(out)
	p.applyStops(out)
	for _, g := range shrinkingFirst(out.Groups) {
		if g.Gang != nil {
			p.gang(g)
		} else {
			p.group(g)
		}
	}
	p.reevaluateDisplaced()
	p.attachDeployment(out)
	p.scheduleFollowUps(out)
	p.block()
	p.describeOrdinalWaits(out)
	p.annotate(out)
	if len(p.stopFirst) > 0 && p.eval.StatusDescription == "" {
		p.eval.StatusDescription = model.EvalDescStopsFirst
	}
	p.warn()
}

// shrinkingFirst orders groups for placement. Groups whose update frees more memory than it takes come first, so
// that the others can use it in the same plan.
func shrinkingFirst(groups []*reconcile.Group) []*reconcile.Group {
	if len(groups) < 2 {
		return groups
	}
	grows := make(map[*reconcile.Group]int, len(groups))
	for _, g := range groups {
		for i := range g.Places {
			if p := &g.Places[i]; p.FreesPrevious && p.Previous != nil && p.Previous.Job != nil {
				if was := reconcile.Find(p.Previous.Job, g.Group.Name); was != nil {
					grows[g] += memoryOf(g.Group) - memoryOf(was)
				}
			}
		}
	}
	if len(grows) == 0 {
		return groups
	}
	out := slices.Clone(groups)
	slices.SortStableFunc(out, func(a, b *reconcile.Group) int { return cmp.Compare(min(0, grows[a]), min(0, grows[b])) })
	return out
}

func memoryOf(g *model.TaskGroup) int {
	sum := 0
	for _, t := range g.Tasks {
		if t.Resources != nil {
			sum += t.Resources.MemoryMB
		}
	}
	return sum
}

// Settings returns the placement settings for an evaluation, from the scheduler configuration and its overrides.
func Settings(eval *model.Evaluation, env Env) place.Settings {
	set := place.Settings{Seed: evalSeed(env.Seed, eval), Ties: jobSeed(eval), MapsUsers: env.MapsUsers, Memory: env.Memory}
	set.HeldClasses = env.HeldClasses
	algorithm := ""
	if c := env.Config; c != nil {
		algorithm, set.Oversubscribe = c.SchedulerAlgorithm, c.MemoryOversubscriptionEnabled
	}
	if c := env.Overrides; c != nil {
		if c.SchedulerAlgorithm != "" {
			algorithm = c.SchedulerAlgorithm
		}
		if c.MemoryOversubscriptionEnabled != nil {
			set.Oversubscribe = *c.MemoryOversubscriptionEnabled
			set.CapMemory = !set.Oversubscribe
		}
	}
	set.Spread = algorithm == model.AlgorithmSpread
	return set
}

func (p *process) settings() place.Settings { return Settings(p.eval, p.env) }

// ask returns the compiled requirements of a group of the current job version. They are cached.
func (p *process) ask(g *model.TaskGroup) *ask { return p.askOf(p.job, g) }

// askOf returns the compiled placement requirements of a group in any version of the job.
func (p *process) askOf(job *model.Job, g *model.TaskGroup) *ask {
	key := askKey{job.Version, g.Name}
	a := p.asks[key]
	if a == nil {
		compiled := place.NewAsk(job, g).AsMeasured(p.allocs)
		a = &ask{Ask: compiled, check: p.board.Checker(compiled)}
		p.asks[key] = a
	}
	return a
}

// stillFeasible reports whether an allocation's node is feasible for a group in the given job version. The
// allocation itself does not count against distinct_hosts or distinct_property.
func (p *process) stillFeasible(a *model.Allocation, job *model.Job, g *model.TaskGroup) bool {
	k := p.askOf(job, g)
	if k.LimitsPeers() {
		p.board.Free(a)
		defer p.board.Restore(a)
	}
	return k.check.CheckNode(a.NodeID, false) == ""
}

// lacksPermission reports whether an allocation's node would be feasible for a group if its agent granted the
// permissions that the tasks need.
func (p *process) lacksPermission(a *model.Allocation, g *model.TaskGroup) bool {
	k := p.ask(g)
	node := p.board.Node(a.NodeID)
	if node == nil || len(k.Permissions(node)) == 0 {
		return false
	}
	return p.board.Checker(k.WithoutPermissions().WithoutPeerLimits()).CheckNode(a.NodeID, false) == ""
}

// tied reports whether a volume pins an allocation's replacement to the same node, in the given version of its job.
func (p *process) tied(a *model.Allocation, job *model.Job, g *model.TaskGroup) bool {
	return len(a.Volumes) > 0 && p.board.PinnedByVolume(p.askOf(job, g).Ask, a.Index(), a.NodeID)
}

// rate scores the nodes of two allocations of the same instance, as if neither allocation existed.
func (p *process) rate(a, b *model.Allocation, g *model.TaskGroup) (float64, float64) {
	p.board.Free(a)
	p.board.Free(b)
	defer p.board.Restore(a)
	defer p.board.Restore(b)
	s := p.board.Select(p.ask(g).Ask)
	defer s.Close()
	return s.Score(a.NodeID), s.Score(b.NodeID)
}

// targets returns the nodes that should run a group of a version of a system job.
func (p *process) targets(job *model.Job, g *model.TaskGroup) []string {
	return p.board.Checker(p.askOf(job, g).WithoutPeerLimits()).Targets()
}

func (p *process) stop(s *reconcile.Stop, next string) {
	if !s.MarksUnknown() {
		p.budgets.Take(s.Alloc)
	}
	description := s.Description
	if description == reconcile.DescNotNeeded && p.job.IsIdle(s.Alloc.TaskGroup) {
		description = reconcile.DescIdle
	}
	p.plan.Stops = append(p.plan.Stops, &model.PlanStop{
		ID: s.Alloc.ID, Description: description, ClientStatus: s.ClientStatus, NextAllocation: next,
		// Keep the original stop reason even if the node is lost meanwhile, because that reason decides whether the allocation is replaced.
		KeepDesired: s.MarksUnknown() || s.Alloc.ServerTerminal(), Since: s.Since,
	})
}

// annotate adds the counts of planned changes to the plan, if the evaluation asks for them.
func (p *process) annotate(out *reconcile.Output) {
	if !p.eval.AnnotatePlan {
		return
	}
	updates := make(map[string]*model.DesiredUpdates, len(out.Groups))
	for _, g := range out.Groups {
		g.Counts.DestructiveUpdate += p.sparesUsed[g.Group.Name]
		g.Counts.Ignore -= p.sparesUsed[g.Group.Name]
		updates[g.Group.Name] = &g.Counts
	}
	for _, s := range out.Stops {
		name := s.Alloc.TaskGroup
		if p.job != nil && !p.job.Stop && reconcile.Find(p.job, name) != nil {
			continue // this stop is already counted with its group
		}
		if updates[name] == nil {
			updates[name] = &model.DesiredUpdates{}
		}
		updates[name].Stop++
	}
	for _, g := range p.plan.Groups {
		for _, placement := range g.Placements {
			if len(placement.Preempts) > 0 && updates[g.TaskGroup] != nil {
				updates[g.TaskGroup].Preemptions += uint64(len(placement.Preempts))
			}
		}
	}
	p.plan.Annotations = &model.PlanAnnotations{DesiredTGUpdates: updates}
}

// warn notes in the evaluation that memory_max has no effect if oversubscription is disabled.
func (p *process) warn() {
	if p.job == nil || p.job.Stop || p.settings().Oversubscribe {
		return
	}
	var tasks []string
	for _, g := range p.job.TaskGroups {
		for _, t := range g.Tasks {
			if t.Resources != nil && t.Resources.MemoryMaxMB > 0 {
				tasks = append(tasks, g.Name+"."+t.Name)
			}
		}
	}
	if len(tasks) > 0 && p.eval.StatusDescription == "" {
		p.eval.StatusDescription = "memory_max of " + strings.Join(tasks, ", ") +
			" has no effect: memory oversubscription is not enabled in the scheduler configuration"
	}
}
