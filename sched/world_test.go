package sched_test

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/place/class"
	"github.com/steppe-project/steppe/sched/place/rank"
	"github.com/steppe-project/steppe/sched/verify"
)

// world is a small simulated cluster: its state, its clock, and the code to apply plans.
type world struct {
	index    uint64
	now      time.Time
	seed     uint64
	config   *model.SchedulerConfiguration
	nodes    map[string]*model.Node
	jobs     map[string]*model.Job
	versions map[string]*model.Job // "<job> <create index> <version>"
	allocs   map[string]*model.Allocation
	byJob    map[string][]string
	evals    map[string]*model.Evaluation
	fleet    *place.Fleet
	names    []string // allocation ids in order of creation: a1 is the first
	nextEval int
	heard    map[string]bool              // jobs with a reconnected allocation that has not been evaluated yet
	deployed map[string]*model.Deployment // the newest of each job
	memory   *rank.Pool
	restored time.Time // when a snapshot replaced the state
	// deploymentsEnded gives each version a deployment that has ended, so that its update goes by time.
	deploymentsEnded bool
}

func newWorld() *world {
	return &world{
		index: 1, now: time.Unix(1_700_000_000, 0).UTC(), seed: 1,
		nodes: map[string]*model.Node{}, jobs: map[string]*model.Job{}, versions: map[string]*model.Job{},
		allocs: map[string]*model.Allocation{}, byJob: map[string][]string{}, evals: map[string]*model.Evaluation{},
		fleet: place.NewFleet(), deployed: map[string]*model.Deployment{}, heard: map[string]bool{},
	}
}

func (w *world) Index() uint64                     { return w.index }
func (w *world) Job(_, id string) *model.Job       { return w.jobs[id] }
func (w *world) Node(id string) *model.Node        { return w.nodes[id] }
func (w *world) Alloc(id string) *model.Allocation { return w.allocs[id] }
func (w *world) LastRun(*model.Job) *model.Job     { return nil }
func (w *world) MayServe(*model.Allocation) bool   { return true }
func (w *world) Leaving(string) bool               { return false }
func (w *world) Fleet() *place.Fleet               { return w.fleet.Fork() }

func (w *world) AllocsByJob(_, id string) []*model.Allocation {
	var out []*model.Allocation
	for _, a := range w.byJob[id] {
		if w.allocs[a] != nil {
			out = append(out, w.allocs[a])
		}
	}
	return out
}

func (w *world) AllocsByNode(id string) []*model.Allocation {
	var out []*model.Allocation
	for _, name := range w.names {
		if a := w.allocs[name]; a.NodeID == id {
			out = append(out, a)
		}
	}
	return out
}

func (w *world) EvalsByJob(_, id string) []*model.Evaluation {
	var out []*model.Evaluation
	for _, e := range w.evals {
		if e.JobID == id {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b *model.Evaluation) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), strings.Compare(a.ID, b.ID))
	})
	return out
}

func (w *world) tick() uint64 { w.index++; return w.index }

func (w *world) setNode(n *model.Node) {
	n.ComputedClass = class.Computed(n)
	n.ModifyIndex = w.tick()
	if was := w.nodes[n.ID]; was == nil || was.Status != n.Status {
		n.StatusUpdatedAt = w.now.Unix()
	}
	w.nodes[n.ID] = n
	w.fleet.UpsertNode(n)
}

func (w *world) deleteNode(id string) {
	w.tick()
	delete(w.nodes, id)
	w.fleet.DeleteNode(id)
}

// setJob registers a job as a new version.
func (w *world) setJob(j *model.Job) {
	w.tick()
	if old := w.jobs[j.ID]; old != nil {
		j.Version, j.CreateIndex = old.Version+1, old.CreateIndex
	} else {
		j.CreateIndex = w.index
	}
	j.ModifyIndex, j.JobModifyIndex = w.index, w.index
	w.jobs[j.ID] = j
	w.versions[versionKey(j.ID, j.CreateIndex, j.Version)] = j
	if d := model.NewDeployment("ended", j, w.now, func(*model.TaskGroup) bool { return false }); d != nil && w.deploymentsEnded {
		d.Status, w.deployed[j.ID] = model.DeploymentCancelled, d
	}
}

func versionKey(id string, create, version uint64) string {
	return fmt.Sprintf("%s %d %d", id, create, version)
}

func (w *world) setAlloc(a *model.Allocation) {
	before := w.allocs[a.ID]
	if before == nil {
		w.byJob[a.JobID] = append(w.byJob[a.JobID], a.ID)
		w.names = append(w.names, a.ID)
	}
	w.allocs[a.ID] = a
	w.fleet.UpsertAlloc(before, a)
	if d := w.deployed[a.JobID]; d != nil && d.ID == a.DeploymentID && model.CountsInDeployment(before, a) {
		next := d.Copy()
		next.CountAlloc(before, a, w.now, w.index)
		w.deployed[a.JobID] = next
	}
}

// changeAlloc updates a copy.
func (w *world) changeAlloc(id string, f func(a *model.Allocation)) {
	next := *w.allocs[id]
	f(&next)
	next.ModifyIndex, next.ModifyTime = w.tick(), w.now.UnixNano()
	w.setAlloc(&next)
}

func (w *world) newEval(jobID, trigger string) *model.Evaluation {
	w.nextEval++
	e := &model.Evaluation{
		ID: fmt.Sprintf("eval-%d", w.nextEval), Namespace: "default", JobID: jobID, TriggeredBy: trigger,
		Status: model.EvalPending, Priority: 50, CreateIndex: w.tick(), AnnotatePlan: true,
	}
	if j := w.jobs[jobID]; j != nil {
		e.Type, e.Priority = j.Type, j.Priority
	}
	w.evals[e.ID] = e
	return e
}

func (w *world) process(e *model.Evaluation) *model.Plan {
	return sched.Process(w, e, sched.Env{
		Now: w.now, Restored: w.restored, Seed: w.seed, Config: w.config, Deployment: w.deployed[e.JobID], Memory: w.memory,
		SkipsCanaries: true,
	}).Plan
}

// run processes, verifies and applies one evaluation.
func (w *world) run(e *model.Evaluation) (*model.Plan, *model.PlanResult) {
	plan, result := verify.Check(w, w.process(e))
	w.apply(plan)
	return plan, result
}

// apply does to the world what committing a plan does to the state.
func (w *world) apply(plan *model.Plan) {
	w.tick()
	job := w.jobs[plan.JobID]
	delete(w.heard, plan.JobID)
	if d := plan.Deployment; d != nil && !w.deployed[plan.JobID].IsOf(job) {
		w.deployed[plan.JobID] = d
	} else if d != nil {
		next := w.deployed[plan.JobID].Copy()
		model.ResizeDeployment(w.deployed[plan.JobID], d, job, func(string) *model.Deployment { return next })
		w.deployed[plan.JobID] = next
	}
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			version := plan.JobVersionFor(job, g, p, func(id string) *model.Allocation { return w.allocs[id] })
			w.placed(plan, version, g, p)
			w.joins(plan, g, p.ID, p.Canary)
		}
		for _, u := range g.InPlace {
			next := *w.allocs[u.ID]
			next.Job, next.JobVersion = job, job.Version
			next.AllocatedResources = g.Resources
			if u.Resources != nil {
				next.AllocatedResources = u.Resources
			}
			w.setAlloc(&next)
			w.joins(plan, g, u.ID, false)
		}
	}
	for _, s := range plan.Stops {
		next := *w.allocs[s.ID]
		if !s.KeepDesired {
			next.DesiredStatus, next.DesiredDescription = model.DesiredStop, s.Description
			next.ModifyTime = w.now.UnixNano()
		}
		if s.PreemptedBy != "" {
			next.DesiredStatus, next.PreemptedByAllocation = model.DesiredEvict, s.PreemptedBy
		}
		if s.ClientStatus != "" {
			next.ClientStatus, next.UnknownSince = s.ClientStatus, s.Since
		}
		if s.NextAllocation != "" {
			next.NextAllocation = s.NextAllocation
		}
		if s.FollowupEvalID != "" {
			next.FollowupEvalID = s.FollowupEvalID
		}
		next.ModifyIndex = w.index
		w.setAlloc(&next)
	}
	for _, e := range append([]*model.Evaluation{plan.Eval}, plan.NewEvals...) {
		if old := w.evals[e.ID]; old != nil {
			e.CreateIndex = old.CreateIndex
		} else {
			e.CreateIndex = w.index
		}
		w.evals[e.ID] = e
	}
	if e := plan.Eval; e.Status == model.EvalComplete && len(e.FailedTGAllocs) == 0 {
		for _, b := range w.EvalsByJob("", e.JobID) {
			if b.Status == model.EvalBlocked {
				c := *b
				c.Status = model.EvalCancelled
				w.evals[b.ID] = &c
			}
		}
	}
}

// joins puts an allocation into the plan's deployment.
func (w *world) joins(plan *model.Plan, g *model.PlanGroup, id string, canary bool) {
	d := plan.Deployment
	if d == nil || g.OfPrevious || w.allocs[id].DeploymentID == d.ID {
		return
	}
	next := *w.allocs[id]
	next.DeploymentID, next.DeploymentStatus = d.ID, &model.AllocDeploymentStatus{Canary: canary}
	w.setAlloc(&next)
}

// judge sets an allocation's health in its deployment.
func (w *world) judge(id string, healthy bool) {
	w.changeAlloc(id, func(a *model.Allocation) {
		a.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: &healthy, Canary: a.IsCanary()}
	})
}

// steer sets the status of a job's deployment, or promotes it if to is "promoted".
func (w *world) steer(job, to string) {
	d := w.deployed[job].Copy()
	w.deployed[job] = d
	if to != "promoted" {
		d.Status = to
		return
	}
	for _, s := range d.TaskGroups {
		s.Promoted = true
	}
	for _, a := range w.AllocsByJob("", job) {
		if a.IsCanary() && a.DeploymentID == d.ID {
			w.changeAlloc(a.ID, func(a *model.Allocation) {
				a.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: a.DeploymentStatus.Healthy}
			})
		}
	}
}

func (w *world) placed(plan *model.Plan, job *model.Job, g *model.PlanGroup, p *model.Placement) {
	a := &model.Allocation{
		ID: p.ID, Namespace: job.Namespace, Name: model.AllocName(job.ID, g.TaskGroup, p.Index), NodeID: p.NodeID,
		JobID: job.ID, JobVersion: job.Version, Job: job, TaskGroup: g.TaskGroup, EvalID: plan.EvalID,
		AllocatedResources: g.Resources, Metrics: g.Metrics, DesiredStatus: model.DesiredRun, ClientStatus: model.ClientPending,
		PreviousAllocation: p.PreviousAllocation, RescheduleTracker: p.RescheduleTracker, PreemptedAllocations: p.Preempts,
		CreateIndex: w.index, ModifyIndex: w.index, CreateTime: w.now.UnixNano(), ModifyTime: w.now.UnixNano(),
	}
	if p.Resources != nil {
		a.AllocatedResources = p.Resources
	}
	w.setAlloc(a)
	if prev := w.allocs[p.PreviousAllocation]; prev != nil {
		next := *prev
		next.NextAllocation = p.ID
		w.setAlloc(&next)
	}
}

// report does what a node's report does.
func (w *world) report(id, status string) {
	w.changeAlloc(id, func(a *model.Allocation) {
		was := *a
		a.DeploymentStatus = a.HealthAfterReport(status, nil, w.now, w.index)
		if a.ClientStatus == model.ClientUnknown && status == model.ClientRunning {
			w.heard[a.JobID] = true
		}
		a.ClientStatus = status
		model.ClearUnknown(&was, a)
		states := map[string]*model.TaskState{}
		for _, g := range a.Job.TaskGroups {
			for _, t := range g.Tasks {
				if g.Name == a.TaskGroup {
					states[t.Name] = taskState(a.TaskStates[t.Name], status, w.now)
				}
			}
		}
		a.TaskStates = states
	})
}

func taskState(old *model.TaskState, status string, now time.Time) *model.TaskState {
	s := model.TaskState{State: model.TaskPending}
	if old != nil {
		s = *old
	}
	switch status {
	case model.ClientRunning:
		if s.State != model.TaskRunning {
			s.StartedAt = now
		}
		s.State = model.TaskRunning
	case model.ClientComplete, model.ClientFailed:
		s.State = model.TaskDead
		s.Failed = status == model.ClientFailed
		s.FinishedAt = now
	}
	return &s
}

// due returns the pending evaluations whose time has come, oldest first.
func (w *world) due() []*model.Evaluation {
	var out []*model.Evaluation
	for _, e := range w.evals {
		if e.Status == model.EvalPending && !e.WaitUntil.After(w.now) {
			out = append(out, e)
		}
	}
	sort.Slice(out, func(i, j int) bool {
		return cmp.Or(cmp.Compare(out[i].CreateIndex, out[j].CreateIndex), strings.Compare(out[i].ID, out[j].ID)) < 0
	})
	return out
}

// short returns an allocation's name in scenarios.
func (w *world) short(id string) string {
	for i, a := range w.names {
		if a == id {
			return fmt.Sprintf("a%d", i+1)
		}
	}
	return "?"
}

func (w *world) byShort(short string) string {
	for i, id := range w.names {
		if fmt.Sprintf("a%d", i+1) == short {
			return id
		}
	}
	return ""
}

func (w *world) JobsWithService(namespace, name string) iter.Seq[*model.Job] {
	return seq.Filter(maps.Values(w.jobs), func(j *model.Job) bool { return j.Namespace == namespace && slices.Contains(j.ServiceNames(), name) })
}
