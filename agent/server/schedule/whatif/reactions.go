package whatif

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// reactions simulates the nodes: they report allocations as started, healthy or stopped after fixed delays.
type reactions struct {
	sub    *state.Subscription
	starts []reaction // in order of time
	stops  []reaction
	health []reaction
}

// reaction is a simulated node's report on an allocation, and the time at which it is due.
type reaction struct {
	at time.Time
	id string
}

// open subscribes to allocations, and schedules reports for those that are already starting or stopping.
func (r *reactions) open(s *simulation) {
	var snap *state.Snapshot
	snap, r.sub = s.w.Store.Subscribe(state.TableAllocs)
	for a := range snap.Allocs(state.Range{}) {
		r.note(s.w.Now(), a)
	}
}

func (r *reactions) close() {
	if r.sub != nil {
		r.sub.Close()
	}
}

// note schedules the next report on an allocation, if one is to come.
func (r *reactions) note(now time.Time, a *model.Allocation) {
	switch {
	case a == nil || a.ClientTerminal():
	case a.ServerTerminal():
		r.stops = append(r.stops, reaction{now.Add(StopTime), a.ID})
	case a.ClientStatus == model.ClientPending:
		r.starts = append(r.starts, reaction{now.Add(StartTime), a.ID})
	case a.ClientStatus == model.ClientRunning:
		r.judge(now, a)
	}
}

// judge schedules the report that a running allocation of a deployment is healthy. Simulated allocations never
// fail.
func (r *reactions) judge(now time.Time, a *model.Allocation) {
	if a.DeploymentID == "" || a.Healthy() || a.Unhealthy() {
		return
	}
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil {
		return
	}
	u := a.Job.DeploymentStrategy(g)
	if u == nil || u.HealthCheck == model.HealthCheckManual {
		return
	}
	at := now.Add(u.MinHealthyTime)
	i, _ := slices.BinarySearchFunc(r.health, at, func(x reaction, at time.Time) int {
		if x.at.After(at) {
			return 1
		}
		return -1
	})
	r.health = slices.Insert(r.health, i, reaction{at, a.ID})
}

// next is when the next report comes; zero for never.
func (r *reactions) next() time.Time {
	var at time.Time
	for _, list := range [][]reaction{r.starts, r.stops, r.health} {
		if len(list) > 0 && (at.IsZero() || list[0].at.Before(at)) {
			at = list[0].at
		}
	}
	return at
}

// react sends the reports that are due.
func (r *reactions) react(ctx context.Context, s *simulation) (bool, error) {
	changes, err := pollChanges(r.sub)
	if err != nil {
		return false, err
	}
	now := s.w.Now()
	for i := range changes {
		a, _ := changes[i].After.(*model.Allocation)
		r.note(now, a)
	}
	req := &msg.NodeReportRequest{}
	snap := s.w.Store.Snapshot()
	for len(r.stops) > 0 && !r.stops[0].at.After(now) {
		s.report(req, snap, r.stops[0].id, true)
		r.stops = r.stops[1:]
	}
	for len(r.starts) > 0 && !r.starts[0].at.After(now) {
		s.report(req, snap, r.starts[0].id, false)
		r.starts = r.starts[1:]
	}
	for len(r.health) > 0 && !r.health[0].at.After(now) {
		s.healthy(req, snap, r.health[0].id)
		r.health = r.health[1:]
	}
	if len(req.Nodes) == 0 {
		return false, nil
	}
	out, err := msg.NodeReportAt.Call(ctx, s.Admit, req)
	if err == nil && len(out.Refused) > 0 {
		err = model.Errorf(model.CodeInternal, "a node's report is refused: %s", out.Refused[0].Message)
	}
	return true, err
}

// reportingNode returns an allocation's node, or nil if that node is lost or not ready and so sends no reports.
func (s *simulation) reportingNode(snap *state.Snapshot, a *model.Allocation) *model.Node {
	n := snap.Node(a.NodeID)
	if n == nil || s.dead[n.ID] || n.Status != model.NodeStatusReady {
		return nil
	}
	return n
}

// healthy adds a report that an allocation is healthy, unless its health is already known or its node cannot
// report.
func (s *simulation) healthy(req *msg.NodeReportRequest, snap *state.Snapshot, id string) {
	a := snap.Alloc(id)
	if a == nil || a.Terminal() || a.DeploymentID == "" || a.Healthy() || a.Unhealthy() {
		return
	}
	n := s.reportingNode(snap, a)
	if n == nil {
		return
	}
	up := &model.AllocUpdate{
		ID: id, ClientStatus: a.ClientStatus, TaskStates: a.TaskStates, Services: a.Services,
		DeploymentStatus: &model.AllocDeploymentStatus{Healthy: new(true), Timestamp: s.w.Now(), ModifyIndex: a.AllocModifyIndex},
	}
	req.Nodes = append(req.Nodes, &msg.NodeUpdateAllocsRequest{NodeID: n.ID, SecretID: n.SecretID, Updates: []*model.AllocUpdate{up}})
}

// report adds a report that an allocation has started or, with end set, has stopped. It adds nothing if the report
// is obsolete or the node cannot report.
func (s *simulation) report(req *msg.NodeReportRequest, snap *state.Snapshot, id string, end bool) {
	a := snap.Alloc(id)
	if a == nil || a.ClientTerminal() || a.ServerTerminal() != end || !end && a.ClientStatus != model.ClientPending {
		return
	}
	n := s.reportingNode(snap, a)
	if n == nil {
		return
	}
	up := &model.AllocUpdate{ID: id, ClientStatus: model.ClientRunning, TaskStates: taskStates(a, s.w.Now(), end)}
	if end {
		up.ClientStatus = model.ClientComplete
	} else {
		up.Services = readyServices(a)
	}
	req.Nodes = append(req.Nodes, &msg.NodeUpdateAllocsRequest{NodeID: n.ID, SecretID: n.SecretID, Updates: []*model.AllocUpdate{up}})
}

// readyServices returns the report of an instance whose services all work.
func readyServices(a *model.Allocation) (services []*model.AllocService) {
	if g := a.Job.Group(a.TaskGroup); g != nil {
		for _, s := range g.EachService {
			services = append(services, &model.AllocService{ID: fmt.Sprint(a.ID, "-", len(services)), Name: s.Name, Status: model.CheckPassing})
		}
	}
	return services
}

// taskStates returns an allocation's task states after it has started or, with end set, has stopped.
func taskStates(a *model.Allocation, now time.Time, end bool) map[string]*model.TaskState {
	out := make(map[string]*model.TaskState)
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil {
		return a.TaskStates
	}
	for _, t := range g.Tasks {
		s := &model.TaskState{State: model.TaskRunning, StartedAt: now}
		if old := a.TaskStates[t.Name]; old != nil {
			c := *old
			s = &c
		}
		passing := t.Lifecycle != nil && !t.Lifecycle.Sidecar && t.Lifecycle.Hook != model.HookPoststop
		switch {
		case end || passing:
			s.State, s.FinishedAt = model.TaskDead, now
		case t.Lifecycle != nil && t.Lifecycle.Hook == model.HookPoststop:
			s.State, s.StartedAt = model.TaskPending, time.Time{}
		default:
			s.State = model.TaskRunning
		}
		out[t.Name] = s
	}
	return out
}
