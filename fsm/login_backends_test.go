package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/routing"
)

func TestALabelPutsAnOpenPodBehindALogin(t *testing.T) {
	m := withPod(t, feature.Postgres, "Deployment", &model.Service{Name: model.PodChecks})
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
