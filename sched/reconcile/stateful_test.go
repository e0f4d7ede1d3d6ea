package reconcile

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

// TestJudgeRestarting: an instance that was healthy for a day and is now restarting is not broken. One in a crash
// loop is.
func TestJudgeRestarting(t *testing.T) {
	now := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	ended := func(ago, ran time.Duration) []*model.TaskEvent {
		at := now.Add(-ago)
		return []*model.TaskEvent{
			{Type: model.EventStarted, Time: at.Add(-ran).UnixNano()}, {Type: model.EventTerminated, Time: at.UnixNano()},
			{Type: model.EventRestarting, Time: at.UnixNano()},
		}
	}
	for name, tc := range map[string]struct {
		events []*model.TaskEvent
		broken bool
	}{
		"did well until now":      {ended(time.Second, 23*time.Hour), false},
		"failed for ten minutes":  {ended(10*time.Minute, 23*time.Hour), true},
		"fails each time":         {append(ended(time.Minute, 5*time.Second), ended(time.Second, 5*time.Second)...), true},
		"has no history any more": {nil, true},
	} {
		job := testJob()
		job.TaskGroups[0].Update = &model.UpdateStrategy{MaxParallel: 1, MinHealthyTime: 10 * time.Second, HealthyDeadline: 5 * time.Minute}
		r := &reconciler{in: Input{Job: job, Now: now}, out: &Output{}}
		s := &statefulGroup{rollout: &rollout{reconciler: r, group: job.TaskGroups[0]}}
		well, broken := s.health(&model.Allocation{
			Job: job, TaskGroup: "g", ClientStatus: model.ClientPending, CreateTime: now.Add(-24 * time.Hour).UnixNano(),
			TaskStates: map[string]*model.TaskState{"t": {State: model.TaskPending, Events: tc.events}},
		})
		if well || broken != tc.broken {
			t.Errorf("%s: well %v, broken %v, want %v", name, well, broken, tc.broken)
		}
	}
}

// Nothing stops an instance with a volume on a node that is cut off, so a version without that volume must wait.
func TestUpdateWaitsForUnfencedInstance(t *testing.T) {
	old := testJob()
	g := old.TaskGroups[0]
	g.Count = 1
	g.Stateful = &model.StatefulConfig{}
	g.StopAfterClientDisconnect = model.DefaultStateful
	next := old.Copy()
	next.Version++
	a := &model.Allocation{
		ID: "a", Name: old.ID + ".g[0]", Job: old, TaskGroup: g.Name, NodeID: "n", Volumes: []*model.VolumeClaim{{ID: "v"}},
		DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
	}
	down := &model.Node{ID: "n", Status: model.NodeStatusDown}
	out := Job(Input{
		NewID: func() string { return "d" },
		Job:   next, Allocs: []*model.Allocation{a}, Now: time.Unix(86400, 0), Eval: &model.Evaluation{},
		Node: func(string) *model.Node { return down },
		Tied: func(_ *model.Allocation, job *model.Job, _ *model.TaskGroup) bool { return job == old },
	})
	if got := out.Groups[0].Places; len(got) > 0 {
		t.Errorf("placements = %+v, want none", got)
	}
}
