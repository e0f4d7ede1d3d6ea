package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

func siteJob(command string, count int) *model.Job {
	job := testJob("site", count)
	g := job.TaskGroups[0]
	g.Update = &model.UpdateStrategy{Order: model.OrderAuto, MaxParallel: 1, AutoRevert: true, Canary: 1, AutoPromote: true}
	g.Services = []*model.Service{{Name: "site", PortLabel: "80", Routes: []*model.Route{{Hosts: []string{"site.test"}, Path: "/"}}}}
	g.Tasks[0].Driver, g.Tasks[0].Config = "raw_exec", map[string]any{"command": command}
	return job
}

func atLevel(t *testing.T, level feature.Level) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: level})
	return m
}

func TestRollbackStopsFirstWhatHasTheMachine(t *testing.T) {
	for level, canaries := range map[feature.Level]int{feature.Previous: 1, feature.Newest: 0} {
		m := atLevel(t, level)
		m.must(&fsm.RegisterJob{Job: siteJob("one", 1)}, &fsm.RegisterJob{Job: siteJob("two", 1)})
		m.must(&fsm.RevertJob{Namespace: "default", ID: "site", DeploymentID: "back", OnlyCode: true})
		if got := m.snap().Job("default", "site").TaskGroups[0].Update.Canary; got != canaries {
			t.Errorf("level %d: %d canaries, want %d", level, got, canaries)
		}
	}
}

func TestPlanSkipsCanaries(t *testing.T) {
	for level, canaries := range map[feature.Level]int{feature.Previous: 1, feature.Newest: 0} {
		m := atLevel(t, level)
		m.must(&fsm.RegisterJob{Job: siteJob("one", 1), Eval: testEval("e", "site")})
		for _, planned := range []int{1, 0} {
			d := &model.Deployment{
				ID: "d", Namespace: "default", JobID: "site", JobCreateIndex: m.snap().Job("default", "site").CreateIndex, Status: model.DeploymentRunning,
				TaskGroups: map[string]*model.DeploymentState{"web": {DesiredTotal: 1, DesiredCanaries: planned}},
			}
			m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: "default", JobID: "site", Deployment: d}})
		}
		if got := m.snap().Deployment("d").TaskGroups["web"].DesiredCanaries; got != canaries {
			t.Errorf("level %d: %d canaries, want %d", level, got, canaries)
		}
	}
}

func TestAutoRevertKeepsCounts(t *testing.T) {
	for level, count := range map[feature.Level]int{feature.Previous: 2, feature.Newest: 7} {
		m := atLevel(t, level)
		m.deployWithAutoRevert("good", siteJob("one", 2))
		m.must(&fsm.DeploymentStatus{ID: "good", Status: model.DeploymentSuccessful})
		m.deployWithAutoRevert("bad", siteJob("two", 7))
		m.must(&fsm.DeploymentStatus{ID: "bad", Status: model.DeploymentFailed, RevertID: "back"})
		if g := m.snap().Job("default", "site").TaskGroups[0]; g.Count != count || g.Tasks[0].Config["command"] != "one" {
			t.Errorf("level %d: %d instances of %v, want %d of one", level, g.Count, g.Tasks[0].Config["command"], count)
		}
	}
}
