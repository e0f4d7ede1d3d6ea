package reach_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

// placed returns an allocation of one container in the namespace shop, whose ports are assigned at an address.
func placed(address string, change func(*model.Allocation, *model.TaskGroup)) *model.Allocation {
	g := &model.TaskGroup{Name: "g", Tasks: []*model.Task{{Name: "t", Driver: "docker"}}, Networks: []*model.NetworkResource{{Mode: "bridge"}}}
	job := &model.Job{Namespace: "shop", ID: "web", Meta: map[string]string{}, TaskGroups: []*model.TaskGroup{g}}
	a := &model.Allocation{Namespace: "shop", JobID: "web", TaskGroup: "g", Job: job, AllocatedResources: &model.AllocatedResources{}}
	change(a, g)
	for _, p := range g.Ports() {
		a.AllocatedResources.Shared.Ports = append(a.AllocatedResources.Shared.Ports, model.PortMapping{Label: p.Label, Value: 8080, HostIP: address})
	}
	return a
}

func rules(b *reach.Boundaries, policies ...*policy.Policy) reach.Rules {
	return reach.Rules{Policies: policy.NewSet(slices.Values(policies)), Boundaries: b}
}

var enforced = &reach.Boundaries{Enforced: true, ReachAll: []string{"monitoring"}}

func TestAnswer(t *testing.T) {
	type change = func(*model.Allocation, *model.TaskGroup)
	dynamic := func(network string, meta ...string) change {
		return func(a *model.Allocation, g *model.TaskGroup) {
			g.Networks[0].DynamicPorts = []model.Port{{Label: "p", To: 80, HostNetwork: network}}
			for pair := range slices.Chunk(meta, 2) {
				a.Job.Meta[pair[0]] = pair[1]
			}
		}
	}
	static := func(network string) change {
		return func(_ *model.Allocation, g *model.TaskGroup) {
			g.Networks[0].ReservedPorts = []model.Port{{Label: "p", Value: 8080, To: 80, HostNetwork: network}}
		}
	}
	nodePort := func(_ *model.Allocation, g *model.TaskGroup) {
		g.Services = []*model.Service{{PortLabel: "80", NodePort: 8080}}
	}
	pod := func(a *model.Allocation, _ *model.TaskGroup) { a.Pod = &model.AllocPod{} }
	onHost := func(_ *model.Allocation, g *model.TaskGroup) { g.Networks, g.Tasks[0].Driver = nil, "exec" }
	written := policy.OfGroup("shop", "web", &model.TaskGroup{Name: "g", NetworkPolicy: &model.NetworkPolicy{Inbound: &model.NetworkRules{}}})
	closed, usual := rules(enforced, policy.Closed("shop")), rules(enforced)
	for i, c := range []struct {
		rules   reach.Rules
		address string
		change  change
		want    string
	}{
		{usual, "203.0.113.1", dynamic(""), "namespace"},
		{usual, "10.0.0.1", dynamic("", reach.MetaPublished, "p"), "namespace; everybody: 8080"},
		{usual, "10.0.0.1", dynamic("", reach.MetaNetworks, "shop_default"), "app"},
		{usual, "10.0.0.1", dynamic("", reach.MetaNetworks, "shop_default", reach.MetaPublished, "p"), "app; everybody: 8080"},
		{usual, "203.0.113.1", dynamic("public"), "namespace; everybody: 8080"},
		{usual, "203.0.113.1", dynamic("wan"), "namespace; everybody: 8080"},
		{usual, "100.64.0.1", dynamic("vpn"), "namespace; network: 8080"},
		{usual, "10.0.0.1", static(""), "namespace; everybody: 8080"},
		{usual, "10.0.0.1", static("private"), "namespace; network: 8080"},
		{usual, "127.0.0.1", static("loopback"), "namespace; machines: 8080"},
		{usual, "", nodePort, "namespace; everybody: 8080"},
		{usual, "", pod, "cluster"},
		{usual, "", onHost, "unfiltered"},
		{closed, "", pod, "closed"},
		{closed, "10.0.0.1", static(""), "closed"},
		{closed, "10.0.0.1", dynamic("", reach.MetaNetworks, "shop_default", reach.MetaPublished, "p"), "app"},
		{rules(enforced, written), "10.0.0.1", static(""), "policy"},
		{rules(&reach.Boundaries{Enforced: true, Open: []string{"shop"}}), "10.0.0.1", dynamic(""), "cluster"},
		{rules(&reach.Boundaries{}), "10.0.0.1", dynamic("", reach.MetaNetworks, "shop_default"), "cluster"},
		{rules(nil), "10.0.0.1", static(""), "cluster; everybody: 8080"},
	} {
		if got := reach.Text(c.rules.Answer(placed(c.address, c.change))); got != c.want {
			t.Errorf("case %d: %q, want %q", i, got, c.want)
		}
	}
}

func TestUpstreamsBecomeRules(t *testing.T) {
	target := func(namespace, service string, upstreams ...any) *reach.Target {
		a := placed("", func(a *model.Allocation, g *model.TaskGroup) {
			a.Namespace = namespace
			sidecar := map[string]any{"Proxy": map[string]any{"Upstreams": upstreams}}
			g.Services = []*model.Service{{Name: service, PortLabel: "9001", Connect: map[string]any{"SidecarService": sidecar}}}
		})
		return reach.TargetOf(a, a.Job)
	}
	api, upstream := target("shop", "api"), map[string]any{"DestinationName": "api"}
	callers := map[string]policy.End{
		"upstream": {Instance: target("shop", "web", upstream).Instance}, "neighbour": {Instance: target("shop", "blog").Instance},
		"stranger": {Instance: target("other", "web", upstream).Instance}, "monitor": {Instance: target("monitoring", "scraper").Instance},
		"machine": {Machine: true},
	}
	_, all := rules(enforced).For(api, policy.Inbound)
	for port, want := range map[uint16]string{9001: "upstream monitor", 9002: "upstream neighbour monitor machine"} {
		for name, caller := range callers {
			if got := slices.ContainsFunc(all, func(r *policy.Rule) bool { return r.Allows(caller, policy.TCP, port) }); got != strings.Contains(want, name) {
				t.Errorf("%s reaches port %d: %t", name, port, got)
			}
		}
	}
}
