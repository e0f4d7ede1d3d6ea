package admit

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestPublishedPortBesideALogin(t *testing.T) {
	s := newStage()
	s.Must(&fsm.FeatureLevel{Level: feature.Postgres})
	s.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "closed", Closed: true}})
	preview := repos.NamespaceBelow(&tenancy.Namespace{}, "preview-fix--shop", "", map[string]string{repos.MetaPreview: "default/shop", repos.MetaLogin: "on"})
	s.Must(&fsm.UpsertNamespace{Namespace: preview})
	allow := func(r model.NetworkRule) func(*model.Job, *model.TaskGroup) {
		return func(_ *model.Job, g *model.TaskGroup) {
			g.NetworkPolicy = &model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{&r}}}
		}
	}
	on := func(mode string) func(*model.Job, *model.TaskGroup) {
		return func(_ *model.Job, g *model.TaskGroup) {
			g.Tasks[0].Driver, g.Networks[0].Mode, g.Networks[0].DynamicPorts[0].HostNetwork = "raw_exec", mode, "private"
		}
	}
	for why, c := range map[string]struct {
		edit    func(*model.Job, *model.TaskGroup)
		refused bool
	}{
		"by its label":        {func(*model.Job, *model.TaskGroup) {}, true},
		"by its number":       {func(_ *model.Job, g *model.TaskGroup) { g.Services[0].PortLabel = "80" }, true},
		"another port":        {func(_ *model.Job, g *model.TaskGroup) { g.Services[0].PortLabel = "81" }, false},
		"a node port":         {func(_ *model.Job, g *model.TaskGroup) { g.Services[0].PortLabel, g.Services[0].NodePort = "81", 30081 }, true},
		"on loopback":         {func(_ *model.Job, g *model.TaskGroup) { g.Networks[0].DynamicPorts[0].HostNetwork = "loopback" }, false},
		"on a public address": {func(_ *model.Job, g *model.TaskGroup) { g.Networks[0].DynamicPorts[0].HostNetwork = "public" }, true},
		"a bridged process":   {on(model.NetworkBridge), false},
		"a plain process":     {on(""), true},
		"on a CNI network":    {on("cni/lan"), true},
		"a closed namespace":  {func(j *model.Job, _ *model.TaskGroup) { j.Namespace = "closed" }, true},
		"a preview":           {func(j *model.Job, _ *model.TaskGroup) { j.Namespace = preview.Name }, false},
		"for an office":       {allow(model.NetworkRule{CIDR: "192.0.2.0/24"}), true},
	} {
		job := withService("admin", &model.Service{Name: "admin", PortLabel: "http", Routes: []*model.Route{{Login: &model.RouteLogin{}}}})
		g := job.TaskGroups[0]
		g.Networks = []*model.NetworkResource{{Mode: model.NetworkBridge, DynamicPorts: []model.Port{{Label: "http", To: 80}}}}
		c.edit(job, g)
		if err := checkLoginPorts(s.Store.Snapshot(), job); c.refused != (err != nil) {
			t.Errorf("%s: %v", why, err)
		}
	}
}
