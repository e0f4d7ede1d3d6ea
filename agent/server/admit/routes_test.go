package admit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

func withService(id string, s *model.Service) *model.Job {
	j := web()
	j.ID = id
	j.TaskGroups[0].Services = []*model.Service{s}
	return j
}

func withStaticPort(id, pool string, port int) *model.Job {
	j := web()
	j.ID, j.NodePool = id, pool
	j.TaskGroups[0].Networks = []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "p", Value: port}}}}
	return j
}

func TestPortsOfTheIngress(t *testing.T) {
	s := newStage()
	s.Must(&fsm.UpsertNodePool{Pool: &model.NodePool{Name: "edge"}})
	node := goodNode()
	node.Status, node.NodePool = model.NodeStatusReady, model.DefaultNodePool
	node.Attributes = map[string]string{routing.AttrHTTPPort: "80", routing.AttrHTTPSPort: "443"}
	s.Must(&fsm.RegisterNode{Node: node})
	routed := withService("shop", &model.Service{Name: "shop", PortLabel: "80", Routes: []*model.Route{{Hosts: []string{"a.com"}}}})
	for _, c := range []struct {
		why     string
		job     *model.Job
		refused bool
	}{
		{"there is no route yet", withStaticPort("first", "", 80), false},
		{"the first route", routed, false},
		{"the job had the port before", withStaticPort("first", "all", 80), false},
		{"it had another port", withStaticPort("first", "", 443), true},
		{"a new job", withStaticPort("second", "", 80), true},
		{"a pool without an ingress", withStaticPort("second", "edge", 80), false},
		{"a node port", withService("third", &model.Service{Name: "third", PortLabel: "8080", NodePort: 443}), true},
		{"the job gives up the last route", withStaticPort("shop", "", 443), false},
	} {
		_, err := msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: c.job})
		if c.refused != (err != nil) || c.refused && !strings.Contains(fmt.Sprint(err), "route block") {
			t.Errorf("%s: %v", c.why, err)
		}
	}
}

func TestRemarksOnTags(t *testing.T) {
	s := newStage()
	job := withService("shop", &model.Service{Name: "shop", PortLabel: "80", Tags: []string{
		"traefik.enable=true", "traefik.http.routers.shop.rule=Host(`a.com`)", "traefik.http.routers.shop.middlewares=sso@file",
	}})
	resp := s.register(t, &msg.JobRegisterRequest{Job: job})
	if !strings.Contains(fmt.Sprint(resp.Notes), "steppe ingress set -tags=true") || resp.Warnings != "" {
		t.Errorf("without tags: notes %q, warnings %q", resp.Notes, resp.Warnings)
	}
	s.Must(&fsm.IngressSettings{Settings: routing.Settings{Tags: true}})
	if resp := s.register(t, &msg.JobRegisterRequest{Job: job}); !strings.Contains(resp.Warnings, "sso") {
		t.Errorf("with tags: warnings %q", resp.Warnings)
	}
}

func TestLostGuardsAreNamed(t *testing.T) {
	s := newStage()
	run := func(id string, r model.Route) string {
		r.Hosts = []string{"a.com"}
		return s.register(t, &msg.JobRegisterRequest{Job: withService(id, &model.Service{Name: id, PortLabel: "80", Routes: []*model.Route{&r}})}).Warnings
	}
	stop := func(id string) string {
		resp, err := msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: id})
		if err != nil {
			t.Fatal(err)
		}
		return resp.Warnings
	}
	expect := func(want, got string) {
		t.Helper()
		if (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	guarded := model.Route{Path: "/admin", Allow: []string{"10.0.0.0/8"}}
	expect("", run("admin", guarded))
	expect(`a.com/admin no longer has an allow list: job "admin"`, run("admin", model.Route{Path: "/admin"}))
	expect("", run("admin", guarded))
	expect("", stop("admin")) // nothing else serves the host
	expect("", run("site", model.Route{})+run("admin", guarded))
	expect("", run("admin", model.Route{Path: "/admin", Closed: "for now"}))
	expect("", stop("admin"))
	_, err := msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "admin", Purge: true})
	expect(`a.com/admin is no longer closed: job "site" serves it to everybody. Stop job "admin" instead`, fmt.Sprint(err))
	expect(`a.com/admin answers 503, because job "admin"`, run("open", model.Route{Path: "/admin"}))
	expect("", run("open", guarded))
	if _, err := msg.JobDeregister.Call(t.Context(), s.call, &msg.JobDeregisterRequest{JobID: "admin", Purge: true}); err != nil {
		t.Errorf("another job guards the path: %v", err)
	}

	s.Must(&fsm.IngressSettings{Settings: routing.Settings{Tags: true}})
	tagged := func(id string, tags ...string) {
		s.register(t, &msg.JobRegisterRequest{Job: withService(id, &model.Service{Name: id, PortLabel: "80", Tags: append(tags, "traefik.enable=true")})})
		cmds, _ := settled(s).Step(s.Now(), s.Store.Snapshot())
		if _, err := s.Propose(t.Context(), cmds...); err != nil {
			t.Fatal(err)
		}
	}
	tagged("proxy", "traefik.http.routers.p.rule=Host(`p.com`)", "traefik.http.middlewares.office.ipallowlist.sourcerange=10.0.0.0/8")
	tagged("wiki", "traefik.http.routers.w.rule=Host(`w.com`)", "traefik.http.routers.w.middlewares=office")
	expect(`w.com/ of job "wiki" is no longer served`, stop("proxy"))
	tagged("keys", "traefik.http.routers.k.rule=Host(`a.com`) && PathPrefix(`/keys`)", "traefik.http.routers.k.middlewares=own",
		"traefik.http.middlewares.own.ipallowlist.sourcerange=10.0.0.0/8")
	expect("", stop("keys"))
	cmds, _ := settled(s).Step(s.Now(), s.Store.Snapshot())
	if kept := fsm.TaggedRoutes(s.Store.Snapshot(), "default", "keys"); len(cmds) > 0 || len(kept) != 1 || !kept[0].Closes() {
		t.Errorf("the stopped job has the routes %v, and %d commands are due", kept, len(cmds))
	}
}

func settled(s *stage) *control.TagRoutes {
	k := control.NewTagRoutes()
	k.Reset(s.Store.Snapshot())
	return k
}

func TestClassesLeaveTheIngressItsPorts(t *testing.T) {
	s := newStage()
	node := goodNode()
	node.Status, node.Attributes = model.NodeStatusReady, map[string]string{routing.AttrHTTPPort: "80"}
	s.Must(&fsm.RegisterNode{Node: node})
	entry := &routing.Entry{Host: "a.com", Route: &model.Route{}, Gateway: &routing.GatewayRule{}}
	s.Must(&fsm.GatewayRoutes{Namespace: "default", ID: routing.ObjectID("HTTPRoute", "r"), Entries: []*routing.Entry{entry}})
	for class, port := range map[string]int{"db": 5432, "proxy": 80} {
		manifest := fmt.Appendf(nil, `{"spec":{"type":"LoadBalancer","loadBalancerClass":%q,"ports":[{"port":%d}]}}`, class, port)
		s.Must(&fsm.WriteObjects{Put: []kube.Object{{Key: kube.Key{Namespace: "default", Kind: "Service", Name: class}, Manifest: manifest}}})
		_, err := msg.IngressSet.Call(t.Context(), s.call, &msg.IngressSettingsRequest{Settings: routing.Settings{Classes: &[]string{class}}})
		if open := s.Store.Snapshot().KubeService("default", class).Published(); open != (port != 80) || open != (err == nil) {
			t.Errorf("port %d: open is %v: %v", port, open, err)
		}
	}
}
