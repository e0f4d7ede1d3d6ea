package admit

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestPublishedPortBesideALogin(t *testing.T) {
	s := newStage()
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
		"a dynamic port":      {func(j *model.Job, _ *model.TaskGroup) { j.Meta = nil }, false},
		"with a failover":     {func(j *model.Job, g *model.TaskGroup) { j.Meta, g.Services[0].Failover = nil, []string{"us"} }, true},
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
		job.Meta = map[string]string{reach.MetaPublished: "http"}
		c.edit(job, g)
		if err := checkLoginPorts(s.Store.Snapshot(), job); c.refused != (err != nil) {
			t.Errorf("%s: %v", why, err)
		}
	}
}

func TestAPreviewWithDataAdmitsOnlyTheRolesOfItsApp(t *testing.T) {
	s := newStage()
	s.Must(&fsm.EnableACL{})
	s.Must(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	s.Must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}})
	meta := map[string]string{repos.MetaPreview: "default/shop", repos.MetaLogin: "on", repos.MetaClosed: "on"}
	preview := repos.NamespaceBelow(&tenancy.Namespace{}, "preview-fix--shop", "", meta)
	s.Must(&fsm.UpsertNamespace{Namespace: preview})
	run := func(namespace string, roles ...[]string) {
		service := &model.Service{Name: "shop", PortLabel: "80"}
		for i, list := range roles {
			service.Routes = append(service.Routes, &model.Route{Path: fmt.Sprint("/", i), Login: &model.RouteLogin{Roles: list}})
		}
		job := withService("shop", service)
		g := job.TaskGroups[0]
		job.Namespace, g.Networks = namespace, []*model.NetworkResource{{Mode: model.NetworkBridge}}
		g.Tasks[0].Driver, g.Tasks[0].Config = "container", map[string]any{"image": "shop:1"}
		s.register(t, &msg.JobRegisterRequest{Job: job})
	}
	for want, production := range map[string][][]string{
		"teammates": {nil}, "billing": {nil, {"billing", "support"}, {"billing"}}, noRole: {{"billing"}, {"support"}},
	} {
		run(model.DefaultNamespace, production...)
		run(preview.Name, []string{"anybody"})
		if got := s.Store.Snapshot().Job(preview.Name, "shop").TaskGroups[0].Services[0].Routes[0].Login.Describe(); got != want {
			t.Errorf("with the roles %v in production, the preview admits %s", production, got)
		}
	}
}
