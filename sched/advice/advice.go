// Package advice explains a job's placements, and searches for the smallest changes that would let its missing
// instances be placed.
//
//	state ──Process──► what is missing ──► candidates ──► trial: the state with one
//	                                          ▲           change ──Process──► placed?
//	                                          └── halved until the change is smallest ┘
//
// Contract and invariants:
//
//   - Remedies are tested by running the scheduler on a state with the change applied. It must place all missing
//     instances of the group, and no fewer of the other groups. A remedy that could not be tested is marked as
//     such.
//   - The reasons why a node is unsuitable come from the scheduler's own feasibility check.
//   - Nothing is modified, and the same input gives the same text.
//   - The work is limited, so fewer changes are tested on large clusters.
//
// Example:
//
//	e := advice.Explain(cluster, "default", "web", env)
//	for _, r := range e.Groups[0].Remedies { fmt.Println(r.Text) }
package advice

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/place/rank"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

const (
	// MaxRemedies limits how many suggested fixes are shown for a group that cannot be placed.
	MaxRemedies = 6
	// MaxChosen limits how many instances have their scores shown.
	MaxChosen = 5
	// maxExclusions limits how many categories of rejected nodes are listed for a group.
	maxExclusions = 50
)

// State is the view of the cluster that this package reads.
type State interface {
	sched.State
	// AllNodes are all nodes, by id.
	AllNodes() []*model.Node
	// HoldText explains why scheduling is on hold, if it is.
	HoldText() string
}

// Explain explains the placement of all groups of a job, or returns nil if there is no such job. env is the
// scheduler's environment for the job.
func Explain(s State, namespace, id string, env sched.Env) *insight.Explanation {
	job := s.Job(namespace, id).WithoutIdle()
	if job == nil {
		return nil
	}
	out := &insight.Explanation{
		Index: s.Index(), Namespace: namespace, JobID: id, JobType: job.Type, JobVersion: job.Version,
		JobStatus: job.Status, Priority: job.Priority,
	}
	switch {
	case job.Stop:
		out.Notes = append(out.Notes, "the job is stopped: nothing of it is placed")
		return out
	case job.IsTemplate():
		out.Notes = append(out.Notes, "the job only launches others: ask about one of its children")
		return out
	}
	d := newDecision(s, job, env)
	out.Notes = d.notes()
	for _, g := range job.TaskGroups {
		out.Groups = append(out.Groups, d.group(g))
		if job.IsIdle(g.Name) {
			out.Notes = append(out.Notes, "group "+g.Name+" is idle: the next request to one of its routes starts it")
		}
		out.Notes = append(out.Notes, d.endedNotes(g)...)
		if n := d.older(g); n > 0 {
			out.Notes = append(out.Notes,
				fmt.Sprintf("group %s: %d still run an older version, as the deployment of version %d has failed: "+
					"change the job and run it again, or take it back with steppe job revert %s VERSION",
					g.Name, n, job.Version, id))
		}
		if n, one := d.crashing(g); n > 0 {
			out.Notes = append(out.Notes, fmt.Sprintf("group %s: of %d a task has ended and waits to be started again, as restart says: steppe alloc status %s",
				g.Name, n, short(one)))
		}
		if m := d.plan.Eval.FailedTGAllocs[g.Name]; m != nil && m.Gang != "" {
			out.Notes = append(out.Notes, "group "+g.Name+" runs whole or not at all: "+m.Gang)
		}
		if list := d.blockingJobs(g.Name); len(list) > 0 {
			out.Notes = append(out.Notes,
				"group "+g.Name+" would take the place of instances that have to stay for their disruption budgets: of "+strings.Join(list, ", "))
		}
	}
	return out
}

// blockingJobs lists up to MaxChosen other jobs whose disruption budgets keep a group from preempting their
// instances.
func (d *decision) blockingJobs(group string) []string {
	var out []string
	if m := d.plan.Eval.FailedTGAllocs[group]; m != nil {
		for _, id := range m.Kept {
			if id.ID != d.job.ID || id.Namespace != d.job.Namespace {
				out = append(out, "job "+id.ID)
			}
		}
	}
	return out[:min(len(out), MaxChosen)]
}

// decision is the result of a dry run of the scheduler for a job.
type decision struct {
	state  State
	job    *model.Job
	env    sched.Env
	eval   *model.Evaluation
	plan   *model.Plan
	waits  []string                       // why instances of stateful groups are waiting
	allocs map[string][]*model.Allocation // non-terminal allocations, by group
}

// askOf returns the requirements of one of the job's groups, as the scheduler has them.
func (d *decision) askOf(g *model.TaskGroup) *place.Ask {
	ask := place.NewAsk(d.job, g)
	if !g.HasUnsizedTask() {
		return ask
	}
	return ask.AsMeasured(d.state.AllocsByJob(d.job.Namespace, d.job.ID))
}

func newDecision(s State, job *model.Job, env sched.Env) *decision {
	env.Terse, env.Memory = true, new(rank.Pool) // dry runs are sequential, so they can share buffers
	d := &decision{state: s, job: job, env: env, allocs: make(map[string][]*model.Allocation)}
	d.eval = &model.Evaluation{
		ID: "advice", Namespace: job.Namespace, JobID: job.ID, Type: job.Type, Priority: job.Priority,
		TriggeredBy: model.TriggerJobRegister, JobModifyIndex: job.JobModifyIndex, Status: model.EvalPending,
	}
	if d.system() {
		d.eval.TriggeredBy = model.TriggerRetryFailed // so that the dry run does not replace failed instances
	}
	result := sched.Process(s, d.eval, env)
	d.plan, d.waits = result.Plan, result.Waits
	for _, a := range s.AllocsByJob(job.Namespace, job.ID) {
		if !a.Terminal() {
			d.allocs[a.TaskGroup] = append(d.allocs[a.TaskGroup], a)
		}
	}
	return d
}

// system reports whether the job has one instance on each node.
func (d *decision) system() bool {
	return d.job.Type == model.JobTypeSystem || d.job.Type == model.JobTypeSysbatch
}

// notes describes what the job's scheduling is waiting for.
func (d *decision) notes() []string {
	out := slices.Clone(d.waits)
	for _, e := range d.state.EvalsByJob(d.job.Namespace, d.job.ID) {
		switch {
		case e.Status == model.EvalPending && e.WaitUntil.After(d.env.Now):
			out = append(out, fmt.Sprintf("evaluation %s (%s) waits until %s", short(e.ID), e.TriggeredBy, e.WaitUntil.UTC().Format(time.RFC3339)))
		case e.Status == model.EvalPending:
			out = append(out, fmt.Sprintf("evaluation %s (%s) is due", short(e.ID), e.TriggeredBy))
		case e.Status == model.EvalBlocked && readiness.OnlyDependenciesBlock(e) && !links.HasStated(d.job):
			out = append(out, fmt.Sprintf("evaluation %s waits for the job's disruption budget, and goes on as soon as that can spare more", short(e.ID)))
		case e.Status == model.EvalBlocked && readiness.OnlyDependenciesBlock(e):
			out = append(out, fmt.Sprintf("evaluation %s waits for what the job depends on, and goes on as soon as that is ready", short(e.ID)))
		case e.Status == model.EvalBlocked && readiness.HasDeferredWork(e):
			out = append(out,
				fmt.Sprintf("evaluation %s waits for nodes or resources and, elsewhere, for what the job depends on, "+
					"and places what is missing as soon as that is possible", short(e.ID)))
		case e.Status == model.EvalBlocked:
			out = append(out, fmt.Sprintf("evaluation %s waits for nodes or resources, and places what is missing as soon as that is possible", short(e.ID)))
		}
	}
	if c := d.env.Config; c != nil && c.RestoreHold {
		out = append(out, d.state.HoldText())
	}
	if c := d.env.Config; c != nil && c.PauseEvalBroker {
		out = append(out, "the scheduler is paused by its configuration")
	}
	return out
}

// endedNotes describes the instances that have ended and will not be replaced. They count neither as placed nor as
// missing.
func (d *decision) endedNotes(g *model.TaskGroup) []string {
	due := make(map[string]bool)
	for _, e := range d.state.EvalsByJob(d.job.Namespace, d.job.ID) {
		due[e.ID] = e.Status == model.EvalPending
	}
	failed, complete, overran := 0, 0, 0
	newest := make(map[string]*model.Allocation) // by node: for a system job only the newest counts
	list := d.state.AllocsByJob(d.job.Namespace, d.job.ID)
	for _, a := range list {
		if b := newest[a.NodeID]; a.TaskGroup == g.Name && (b == nil || a.CreateIndex > b.CreateIndex) {
			newest[a.NodeID] = a
		}
	}
	for _, a := range list {
		switch {
		case d.system() && (newest[a.NodeID] != a || d.state.Node(a.NodeID) == nil):
		case !d.system() && a.Index() >= g.Count: // beyond the current count
		case d.job.Type == model.JobTypeBatch && d.outdated(a): // the work of an older version is no longer wanted
		case a.TaskGroup != g.Name || a.ServerTerminal() || a.NextAllocation != "" || due[a.FollowupEvalID] || d.replaces(a):
		case a.Overran():
			overran++
		case a.ClientStatus == model.ClientFailed:
			failed++
		case a.ClientStatus == model.ClientComplete:
			complete++
		}
	}
	var out []string
	if complete > 0 {
		out = append(out, fmt.Sprintf("group %s: %d completed", g.Name, complete))
	}
	if failed > 0 {
		out = append(out, fmt.Sprintf("group %s: %d failed and will not be replaced, %s; steppe job eval -force-reschedule %s replaces them",
			g.Name, failed, reconcile.WhyNotReplaced(d.job, g), d.job.ID))
	}
	if overran > 0 {
		out = append(out,
			fmt.Sprintf("group %s: %d ran longer than max_run_duration allows and will not be replaced, whatever reschedule says; "+
				"steppe job eval -force-reschedule %s replaces them", g.Name, overran, d.job.ID))
	}
	return out
}

// crashing counts the running instances that have a task waiting to be restarted, and returns the id of one.
func (d *decision) crashing(g *model.TaskGroup) (n int, one string) {
	for _, a := range d.allocs[g.Name] {
		for _, t := range a.TaskStates {
			if a.ClientStatus == model.ClientRunning && t.State == model.TaskPending && !t.StartedAt.IsZero() {
				n = n + 1
				one = a.ID
				break
			}
		}
	}
	return n, one
}

// replaces reports whether the scheduler would replace an instance, now or later.
func (d *decision) replaces(a *model.Allocation) bool {
	if slices.ContainsFunc(d.plan.Stops, func(s *model.PlanStop) bool { return s.ID == a.ID && s.FollowupEvalID != "" }) {
		return true
	}
	for _, g := range d.plan.Groups {
		if slices.ContainsFunc(g.Placements, func(p *model.Placement) bool { return p.PreviousAllocation == a.ID }) {
			return true
		}
	}
	return false
}

func short(id string) string { return id[:min(len(id), 8)] }

// group explains one group.
func (d *decision) group(g *model.TaskGroup) *insight.Group {
	out, ask := d.tally(g), d.askOf(g)
	d.survey(out, ask)
	d.choices(out, ask)
	if n, why := d.heldBack(g, out); n > 0 {
		out.Missing, out.Waits = out.Missing+n, append(out.Waits, why)
	}
	if out.Missing > 0 && len(out.Waits) == 0 {
		out.Remedies = d.Remedies(g.Name)
	}
	return out
}

// tally counts a group's existing instances, those that would be placed now, and those that cannot be placed.
func (d *decision) tally(g *model.TaskGroup) *insight.Group {
	out := &insight.Group{Name: g.Name, Count: g.Count, Missing: d.missing(g.Name)}
	for _, a := range d.allocs[g.Name] {
		if a.ClientStatus == model.ClientUnknown {
			continue // its node is lost, and it may have a replacement already
		}
		out.Live++
		if a.ClientStatus == model.ClientRunning {
			out.Running++
		}
	}
	for _, p := range d.plan.Groups {
		if p.TaskGroup == g.Name {
			out.Waiting = len(p.Placements)
		}
	}
	if m := d.plan.Eval.FailedTGAllocs[g.Name]; m != nil {
		out.Waits = m.Waits
	}
	return out
}

// waiting returns how many instances of all groups would be placed now.
func (d *decision) waiting() int {
	n := 0
	for _, g := range d.plan.Groups {
		n += len(g.Placements)
	}
	return n
}

// live returns the number of the job's allocations that are not terminal.
func (d *decision) live() int {
	n := 0
	for _, list := range d.allocs {
		n += len(list)
	}
	return n
}

func (d *decision) missing(group string) int {
	m := d.plan.Eval.FailedTGAllocs[group]
	if m == nil {
		return 0
	}
	return 1 + m.CoalescedFailures
}

// board returns a place.Board, a private copy of the nodes' free resources, with the dry run's plan applied.
func (d *decision) board() *place.Board {
	b := place.NewBoard(d.state.Fleet().Fork(), sched.Settings(d.eval, d.env))
	for _, a := range d.state.AllocsByJob(d.job.Namespace, d.job.ID) {
		b.Add(a)
	}
	for _, s := range d.plan.Stops {
		if a := d.state.Alloc(s.ID); a != nil && !s.KeepDesired {
			b.Free(a)
		}
	}
	for _, g := range d.plan.Groups {
		for _, p := range g.Placements {
			grant := cmp.Or(p.Resources, g.Resources)
			b.Book(p.NodeID, g.TaskGroup, grant)
			if tg := d.job.Group(g.TaskGroup); len(tg.VolumeRequests()) > 0 {
				b.Checker(place.NewAsk(d.job, tg)).Claim(p.NodeID, p.Index)
			}
		}
	}
	return b
}

// survey counts the rejected nodes by reason, and records which resources are exhausted.
func (d *decision) survey(out *insight.Group, ask *place.Ask) {
	if d.system() {
		ask = ask.OncePerNode()
	}
	kinds := make(map[insight.Exclusion]*insight.Exclusion)
	binds := make(map[string]*insight.Binding)
	d.board().Survey(ask, func(o place.Outcome) {
		if o.Kind == "" {
			out.Fits++
			return
		}
		if d.system() && o.Reason == place.ReasonDistinctHosts {
			o.Reason = "it has one"
		}
		key := insight.Exclusion{Datacenter: o.Node.Datacenter, Pool: o.Node.NodePool, Class: o.Node.NodeClass, Kind: o.Kind, Reason: o.Reason}
		e := kinds[key]
		if e == nil {
			e = &insight.Exclusion{}
			*e = key
			kinds[key] = e
		}
		e.Nodes++
		if e.Example == "" || o.Node.Name < e.Example {
			e.Example = o.Node.Name
		}
		if o.Kind == place.Exhausted {
			countExhausted(binds, ask, o)
		}
	})
	out.Excluded = slices.AppendSeq(out.Excluded, maps.Values(kinds))
	slices.SortFunc(out.Excluded, func(a, b *insight.Exclusion) int {
		return cmp.Or(cmp.Compare(b.Nodes, a.Nodes), strings.Compare(a.Reason, b.Reason), strings.Compare(a.Datacenter, b.Datacenter),
			strings.Compare(a.Pool, b.Pool), strings.Compare(a.Class, b.Class))
	})
	out.Excluded = out.Excluded[:min(len(out.Excluded), maxExclusions)]
	out.Binds = slices.AppendSeq(out.Binds, maps.Values(binds))
	slices.SortFunc(out.Binds, func(a, b *insight.Binding) int {
		return cmp.Or(cmp.Compare(b.Nodes, a.Nodes), strings.Compare(a.Resource, b.Resource))
	})
}

// countExhausted counts a node under the resource it lacks, and remembers the node with the most of it free.
func countExhausted(binds map[string]*insight.Binding, ask *place.Ask, o place.Outcome) {
	b := binds[o.Reason]
	if b == nil {
		b = &insight.Binding{Resource: o.Reason}
		binds[o.Reason] = b
	}
	b.Nodes++
	need := ask.Needs()
	free := int64(0)
	switch o.Reason {
	case place.DimCPU:
		b.Asked = need.CPU
		free = o.Free.CPU
	case place.DimMemory:
		b.Asked = need.Memory
		free = o.Free.Memory
	case place.DimDisk:
		b.Asked = need.Disk
		free = o.Free.Disk
	case place.DimCores:
		b.Asked, free = int64(need.Cores), int64(o.Free.Cores)
	default:
		return
	}
	if b.On == "" || free > b.MostFree || free == b.MostFree && o.Node.Name < b.On {
		b.MostFree, b.On = free, o.Node.Name
	}
}

// choices explains the placement of the newest instance on each node, for up to MaxChosen nodes.
func (d *decision) choices(out *insight.Group, ask *place.Ask) {
	list := slices.Clone(d.allocs[out.Name])
	slices.SortFunc(list, func(a, b *model.Allocation) int {
		return cmp.Or(cmp.Compare(b.CreateIndex, a.CreateIndex), strings.Compare(a.ID, b.ID))
	})
	seen := make(map[string]bool)
	for _, a := range list {
		if len(out.Chosen) == MaxChosen {
			return
		}
		if !seen[a.NodeID] {
			seen[a.NodeID] = true
			out.Chosen = append(out.Chosen, d.choice(a, ask))
		}
	}
}

// ExplainAlloc explains why an allocation was placed on its node, with the node scores both at placement time and now.
func ExplainAlloc(s State, a *model.Allocation, env sched.Env) *insight.Choice {
	job := a.Job
	if job == nil {
		job = s.Job(a.Namespace, a.JobID)
	}
	g := reconcile.Find(job, a.TaskGroup)
	if g == nil {
		return nil
	}
	d := &decision{state: s, job: job, env: env, eval: &model.Evaluation{ID: "advice", Namespace: a.Namespace, JobID: a.JobID}}
	return d.choice(a, place.NewAsk(job, g))
}

func (d *decision) choice(a *model.Allocation, ask *place.Ask) *insight.Choice {
	c := &insight.Choice{AllocID: a.ID, Name: a.Name, NodeID: a.NodeID, NodeName: a.NodeName, Placed: time.Unix(0, a.CreateTime).UTC()}
	if a.Metrics != nil {
		c.Then = d.scores(a.Metrics.ScoreMetaData, a.NodeID)
	}
	b := place.NewBoard(d.state.Fleet().Fork(), sched.Settings(d.eval, d.env))
	for _, other := range d.state.AllocsByJob(a.Namespace, a.JobID) {
		b.Add(other)
	}
	b.Free(a)
	sel := b.Select(ask.ForIndex(a.Index()))
	defer sel.Close()
	c.Now = d.scores(sel.Scores(a.NodeID), a.NodeID)
	if !slices.ContainsFunc(c.Now, func(s *insight.Score) bool { return s.Chosen }) {
		c.Unfit = sel.Reason(a.NodeID)
	}
	return c
}

func (d *decision) scores(list []*model.NodeScoreMeta, chosen string) []*insight.Score {
	var out []*insight.Score
	for _, m := range list {
		s := &insight.Score{NodeID: m.NodeID, Chosen: m.NodeID == chosen, Components: m.Scores, Final: m.NormScore}
		if n := d.state.Node(m.NodeID); n != nil {
			s.NodeName = n.Name
		}
		out = append(out, s)
	}
	return out
}
