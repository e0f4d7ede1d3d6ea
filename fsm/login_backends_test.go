package fsm_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func TestALabelPutsAnOpenPodBehindALogin(t *testing.T) {
	m := withPod(t, levelPostgres, "Deployment", &model.Service{Name: model.PodChecks})
	admin := testJob("admin", 1)
	g := admin.TaskGroups[0]
	g.Networks = []*model.NetworkResource{{Mode: model.NetworkBridge}}
	g.Services = []*model.Service{{Name: "admin", PortLabel: "80", Routes: []*model.Route{{Login: &model.RouteLogin{}}}}}
	m.must(&fsm.EnableACL{}, &fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}}, &fsm.RegisterJob{Job: admin})
	m.must(m.write("default/Service/admin", `{"spec":{"selector":{"app":"admin"},"ports":[{"port":80}]}}`))
	for label, refused := range map[string]bool{"admin": true, "db": false} {
		m.must(m.relabel(map[string]string{"app": label}))
		if err := fsm.CheckLoginBackends(m.snap(), "default"); refused != (err != nil) {
			t.Errorf("app=%s: %v", label, err)
		}
	}
}

func TestNoRollbackPastTheLoginOfAnotherJob(t *testing.T) {
	open := func(g *model.TaskGroup) { g.Networks[0].DynamicPorts = []model.Port{{Label: "http", To: 80}} }
	guard := func(g *model.TaskGroup) { g.Services[0].Routes = []*model.Route{{Login: &model.RouteLogin{}}} }
	member := func(id string, edit func(*model.TaskGroup)) *model.Job {
		job := testJob(id, 1)
		g := job.TaskGroups[0]
		g.Update = &model.UpdateStrategy{MaxParallel: 1, AutoRevert: true}
		g.Networks = []*model.NetworkResource{{Mode: model.NetworkBridge}}
		g.Services = []*model.Service{{Name: "admin", PortLabel: "80"}}
		edit(g)
		return job
	}
	for _, c := range []struct{ stable, other func(*model.TaskGroup) }{{open, guard}, {guard, open}} {
		m := policyMachine(t)
		m.must(&fsm.FeatureLevel{Level: levelPostgres}, &fsm.EnableACL{}, &fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}})
		m.deployWithAutoRevert("good", member("a", c.stable))
		m.must(&fsm.DeploymentStatus{ID: "good", Status: model.DeploymentSuccessful})
		m.deployWithAutoRevert("bad", member("a", func(*model.TaskGroup) {}))
		m.must(&fsm.RegisterJob{Job: member("b", c.other)}, &fsm.DeploymentStatus{ID: "bad", Status: model.DeploymentFailed, RevertID: "back"})
		if got := m.snap().Deployment("bad").StatusDescription; !strings.Contains(got, "does not go back to version 0: the login of") {
			t.Error(got)
		}
	}
}
