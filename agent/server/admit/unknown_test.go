package admit

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// TestUnknownIsPendingAgain: an allocation that never started leaves the status unknown when its node is back.
func TestUnknownIsPendingAgain(t *testing.T) {
	s := newStage()
	n := goodNode()
	register := func() {
		t.Helper()
		if _, err := msg.NodeRegisterAt.Call(t.Context(), s.call, &msg.NodeRegisterRequest{Node: n}); err != nil {
			t.Fatal(err)
		}
	}
	report := func(order uint64, status, want string, wantEvals int) *model.Allocation {
		t.Helper()
		up := &model.AllocUpdate{ID: "a", Order: order, ClientStatus: status, TaskStates: map[string]*model.TaskState{
			"t": {State: model.TaskPending, Restarts: 3},
		}}
		r := &msg.NodeUpdateAllocsRequest{NodeID: n.ID, SecretID: n.SecretID, Updates: []*model.AllocUpdate{up}}
		if _, err := msg.NodeUpdateAllocs.Call(t.Context(), s.call, r); err != nil {
			t.Fatal(err)
		}
		snap := s.Store.Snapshot()
		evals := 0
		for e := range snap.Evals(state.Range{}) {
			if e.TriggeredBy == model.TriggerReconnect {
				evals++
			}
		}
		a := snap.Alloc("a")
		if a.ClientStatus != want || evals != wantEvals {
			t.Fatalf("after report %d (%s): %s with %d evaluations, want %s with %d", order, status, a.ClientStatus, evals, want, wantEvals)
		}
		return a
	}
	register()
	s.register(t, &msg.JobRegisterRequest{Job: web()})
	s.Must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: model.DefaultNamespace, JobID: "web", Groups: []*model.PlanGroup{
		{TaskGroup: "g", Resources: &model.AllocatedResources{}, Placements: []*model.Placement{{ID: "a", NodeID: n.ID}}},
	}}})
	s.Must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: n.ID, Status: model.NodeStatusDown}}})
	s.Must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "f", Namespace: model.DefaultNamespace, JobID: "web", Stops: []*model.PlanStop{
		{ID: "a", ClientStatus: model.ClientUnknown, KeepDesired: true, Since: 1},
	}}})
	register()

	a := report(2, model.ClientPending, model.ClientPending, 1)
	if a.UnknownSince != 0 || a.TaskStates["t"] == nil || a.TaskStates["t"].Restarts != 3 {
		t.Errorf("unknown since %d, with tasks %v", a.UnknownSince, a.TaskStates)
	}
	report(3, model.ClientPending, model.ClientPending, 1)
	report(4, model.ClientRunning, model.ClientRunning, 1)
	report(5, model.ClientPending, model.ClientRunning, 1)
}
