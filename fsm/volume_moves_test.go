package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// movingCluster has the allocation "first" of job a on n0, and has begun to move its volume to n1.
func movingCluster(t *testing.T) (*machine, *model.HostVolume) {
	m := volumeCluster(t, func(_ *model.Job, g *model.TaskGroup) {
		g.Volumes = map[string]*model.VolumeRequest{"x": {Source: "v", Create: true}}
	})
	m.must(&fsm.FeatureLevel{Level: levelCopies})
	m.tryPlace("first", "a", 0, 0, "")
	v := m.snap().VolumesNamed(model.DefaultNamespace, "v")[0]
	m.must(&fsm.BeginMove{ID: "move", VolumeIDs: []string{v.ID}, NodeID: testNode(1).ID})
	return m, v
}

func (m *machine) stopForMove(v *model.HostVolume) *fsm.SwitchVolumes {
	m.must(&fsm.AdvanceMove{ID: "move", Phase: model.MoveStopping})
	return &fsm.SwitchVolumes{Volumes: []fsm.VolumeEpoch{fsm.EpochOf(v)}, NodeID: testNode(1).ID,
		MoveID: "move", StoppedAt: m.snap().VolumeCopies(v.ID).Move.StoppedAt}
}

func TestMoveSwitchesOnlyWhileItsTasksAreSuspended(t *testing.T) {
	m, v := movingCluster(t)
	early := m.stopForMove(v)
	if why := m.tryPlace("second", "b", 0, 0, ""); m.snap().Alloc("first").Suspended == "" || !strings.Contains(why, "is being moved") {
		t.Fatalf("in the last phase, the allocation is %+v and a new one gets: %q", m.snap().Alloc("first"), why)
	}
	m.must(&fsm.AdvanceMove{ID: "move", Phase: model.MoveCopying, Failed: true})
	if a := m.snap().Alloc("first"); a.Suspended != "" || a.Terminal() || m.snap().Volume(v.ID).Closed != "" {
		t.Fatalf("after a failed attempt, the allocation is %+v", a)
	}
	// The tasks have run since the pass that this switch rests on.
	m.fails(model.CodeConflict, early)
	current := m.stopForMove(v)
	m.fails(model.CodeConflict, early)
	m.must(current)
	m.fails(model.CodeConflict, current)

	m = m.restored()
	moved, row := m.snap().Volume(v.ID), m.snap().VolumeCopies(v.ID)
	if moved.NodeName != "n1" || moved.Epoch != 1 || moved.Closed != "" || moved.OnFirstUse ||
		!slices.Equal(row.Leftovers, []string{v.NodeID}) || row.Move.Phase != model.MoveDone {
		t.Errorf("the volume is %+v, with %+v", moved, row)
	}
	if a := m.snap().Alloc("first"); a.Suspended == "" || !reconcile.NeedsReplacement(a) {
		t.Errorf("the old allocation is %+v", a)
	}
	if !slices.ContainsFunc(slices.Collect(m.snap().Evals(state.Range{})), func(e *model.Evaluation) bool {
		return e.TriggeredBy == fsm.TriggerVolumeMove && e.JobID == "a"
	}) {
		t.Error("the job is not evaluated")
	}
	if why := m.tryPlace("third", "a", 0, 1, "first"); why != "" || m.snap().Alloc("third").Volumes[0].Make {
		t.Errorf("the replacement gets %q, or may make the volume anew", why)
	}
}

func TestLastLeftoverGoesAlikeOnRestoredServers(t *testing.T) {
	m, v := movingCluster(t)
	m.must(&fsm.FeatureLevel{Level: feature.Newest})
	m.must(&fsm.AdvanceMove{ID: "move", Phase: model.MoveFailed})
	m.must(&fsm.ForgetLeftover{VolumeID: v.ID, NodeID: testNode(1).ID, ModifyIndex: m.snap().VolumeCopies(v.ID).ModifyIndex})
	if restored := m.restored().snap(); len(restored.VolumeCopies(v.ID).Leftovers) > 0 || restored.Hash() != m.snap().Hash() {
		t.Errorf("the states differ, or the leftover stays: %#v", m.snap().VolumeCopies(v.ID))
	}
}

func TestStandbyMarksClaimsAndBecomesALeftover(t *testing.T) {
	m, v := movingCluster(t)
	other := testNode(1).ID
	m.must(&fsm.AdvanceMove{ID: "move", Phase: model.MoveFailed})
	m.must(&fsm.ForgetLeftover{VolumeID: v.ID, NodeID: other, ModifyIndex: m.snap().VolumeCopies(v.ID).ModifyIndex})
	m.must(&fsm.RecordStandby{Volume: fsm.EpochOf(v), Standby: &model.VolumeStandby{NodeID: other, At: 1}})
	m.tryPlace("second", "b", 0, 0, "")
	for _, id := range []string{"first", "second"} {
		if !m.snap().Alloc(id).Volumes[0].Standby {
			t.Errorf("%s would start after a boot without asking", id)
		}
	}
	m.must(&fsm.RecordStandby{Volume: fsm.EpochOf(v)})
	if row := m.snap().VolumeCopies(v.ID); !slices.Equal(row.Leftovers, []string{other}) || m.snap().Alloc("first").Volumes[0].Standby {
		t.Errorf("without a standby: %+v", row)
	}
	m.must(&fsm.SwitchVolumes{Volumes: []fsm.VolumeEpoch{fsm.EpochOf(v)}, NodeID: other, AsOf: 1, Automatic: true})
	if move := m.snap().VolumeCopies(v.ID).Move; move.Phase != model.MoveDone || move.AsOf != 1 || !move.Automatic || move.FromNodeName != v.NodeName {
		t.Errorf("the promotion is recorded as %+v", move)
	}
	m.fails(model.CodeConflict, &fsm.RecordStandby{Volume: fsm.EpochOf(v), Standby: &model.VolumeStandby{NodeID: other, At: 2}})
}

func TestClaimsSayWhoPromotes(t *testing.T) {
	m, v := movingCluster(t)
	m.found("ours")
	m.must(&fsm.RecordStandby{Volume: fsm.EpochOf(v), Standby: &model.VolumeStandby{NodeID: testNode(1).ID, At: 1}})
	for _, c := range []struct {
		node            string
		automatic, want bool
	}{
		{model.NodeStatusReady, false, true},
		{model.NodeStatusDown, true, true}, // the node has not learnt that it must stop its tasks
		{model.NodeStatusReady, true, false},
	} {
		m.must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: v.NodeID, Status: c.node}}})
		next := *m.snap().Volume(v.ID)
		next.Policy = &model.VolumePolicy{Standby: true, AutoPromote: c.automatic}
		m.must(&fsm.PutVolume{Volume: next})
		if got := m.snap().Alloc("first").Volumes[0].ManualPromotion; got != c.want {
			t.Errorf("auto_promote = %t on a node that is %s: ManualPromotion = %t, want %t", c.automatic, c.node, got, c.want)
		}
	}
}

func TestJobKeepsThePolicyOfItsVolume(t *testing.T) {
	m, v := movingCluster(t)
	place := func(id, job string, r model.VolumeRequest) *model.VolumePolicy {
		j := testJob(job, 2)
		r.Source = "v"
		j.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"x": &r}
		m.must(&fsm.RegisterJob{Job: j})
		if why := m.tryPlace(id, job, 1, 0, ""); why != "" {
			t.Fatal(why)
		}
		return m.snap().Volume(v.ID).Policy
	}
	if p := place("on", "a", model.VolumeRequest{Standby: true, Backup: new(false)}); p.StandbyEvery() != model.DefaultStandbyInterval ||
		m.snap().Volume(v.ID).BackedUp() {
		t.Errorf("the policy is %+v", p)
	}
	if p := place("silent", "b", model.VolumeRequest{}); p == nil || p.SetBy != "a" {
		t.Errorf("a job without settings has changed the policy to %+v", p)
	}
	if p := place("off", "a", model.VolumeRequest{}); p != nil {
		t.Errorf("the job has dropped its settings, and the policy is %+v", p)
	}
}

func TestVolumesThatStayTogether(t *testing.T) {
	type request = model.VolumeRequest
	for name, c := range map[string]struct {
		a, b           []request
		system         bool
		want, obstacle string
	}{
		"through another job": {a: []request{{Source: "v"}, {Source: "w"}}, b: []request{{Source: "w"}, {Source: "x"}}, want: "v w x"},
		"unrelated":           {a: []request{{Source: "v"}}, b: []request{{Source: "w"}, {Source: "x"}}, want: "v"},
		"its own instance":    {a: []request{{Source: "v"}, {Source: "p", PerAlloc: true}}, want: "p[0] p[1] v"},
		"static":              {a: []request{{Source: "v"}, {Source: "static"}}, want: "v"},
		"absolute path":       {a: []request{{Source: "v"}, {Source: "node.path.srv"}}, want: "node.path.srv v", obstacle: "absolute path"},
		"system job":          {a: []request{{Source: "v"}}, system: true, want: "v", obstacle: "one on each node"},
	} {
		m := volumeCluster(t, func(j *model.Job, g *model.TaskGroup) {
			g.Volumes = map[string]*request{}
			for _, r := range map[string][]request{"a": c.a, "b": c.b}[j.ID] {
				g.Volumes[r.Source] = &r
			}
			if c.system {
				j.Type = model.JobTypeSystem
			}
		})
		for _, name := range []string{"v", "w", "x", "p[0]", "p[1]", "p[2]", "node.path.srv"} {
			m.must(&fsm.PutVolume{Volume: model.HostVolume{ID: name, Name: name, Namespace: model.DefaultNamespace,
				NodeID: testNode(0).ID, PluginID: model.VolumePlugin}})
		}
		set := copies.Together(m.snap(), m.snap().Volume("v"))
		if got := strings.Join(set.Names(), " "); got != c.want || (set.Obstacle == "") != (c.obstacle == "") || !strings.Contains(set.Obstacle, c.obstacle) {
			t.Errorf("%s: %s with the obstacle %q, want %s with %q", name, got, set.Obstacle, c.want, c.obstacle)
		}
	}
}

func (m *machine) fails(code model.Code, b fsm.Body) {
	m.t.Helper()
	if err := m.apply(b)[0].Err; model.CodeOf(err) != code {
		m.t.Fatalf("%T: %v, want the code %v", b, err, code)
	}
}
