package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

func routedJob(namespace, id string, routes ...*model.Route) *fsm.RegisterJob {
	c := serviceJob(id, id)
	c.Job.Namespace = namespace
	for _, r := range routes {
		r.Canonicalize()
	}
	c.Job.TaskGroups[0].Services[0].Routes = routes
	return c
}

func at(hosts, path string) *model.Route {
	return &model.Route{Hosts: strings.Fields(hosts), Path: path}
}

func withIngress(t *testing.T) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelIngress})
	m.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	return m
}

func servedRoutes(s *state.Snapshot) string {
	var out []string
	for e := range s.Routes() {
		if e.Served() {
			out = append(out, e.Host+e.Route.Path+"="+e.JobID)
		}
	}
	return strings.Join(out, " ")
}

func TestRouteClaims(t *testing.T) {
	weighted := func() *model.Route { return &model.Route{Hosts: []string{"a.com"}, Weight: 1} }
	for name, c := range map[string]struct {
		first     *model.Route
		namespace string
		second    *model.Route
		refusal   string
	}{
		"the host of another namespace":   {at("a.com", "/"), "other", at("A.com.", "/x"), "a.com belongs to another namespace"},
		"a name below its wildcard":       {at("*.a.com", "/"), "other", at("x.a.com", "/"), "overlaps a host of another namespace"},
		"a wildcard over its name":        {at("x.a.com", "/"), "other", at("*.a.com", "/"), "overlaps a host of another namespace"},
		"its catch-all":                   {at("*", "/"), "other", at("*", "/x"), "belongs to another namespace"},
		"a name beside its catch-all":     {at("*", "/"), "other", at("intranet", "/"), ""},
		"a catch-all beside its name":     {at("intranet", "/"), "other", at("*", "/"), ""},
		"two labels below its wildcard":   {at("*.a.com", "/"), "other", at("y.x.a.com", "/"), ""},
		"the parent of its wildcard":      {at("*.a.com", "/"), "other", at("a.com", "/"), ""},
		"another path in the namespace":   {at("a.com", "/"), "default", at("a.com", "/x"), ""},
		"the same path, with a slash":     {at("a.com", "/x"), "default", at("a.com", "/x/"), `already a route of service "first" of job "first"`},
		"the same path, with one weight":  {at("a.com", "/"), "default", weighted(), "give both a weight"},
		"the same path, with two weights": {weighted(), "default", weighted(), ""},
		"no host and no domain":           {at("a.com", "/"), "default", at("", "/"), "steppe ingress set -domain"},
	} {
		m := withIngress(t)
		m.must(routedJob("default", "first", c.first))
		err := m.apply(routedJob(c.namespace, "second", c.second))[0].Err
		if c.refusal == "" && err != nil || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: %v", name, err)
		}
		if stored := m.snap().Job(c.namespace, "second") != nil; stored != (err == nil) {
			t.Errorf("%s: stored is %v after %v", name, stored, err)
		}
		if c.namespace == "other" && strings.Contains(fmt.Sprint(err), "first") {
			t.Errorf("%s: names the other namespace's job: %v", name, err)
		}
	}
}

func TestRoutesFollowJobsAndSettings(t *testing.T) {
	m := withIngress(t)
	expect := func(want string, bodies ...fsm.Body) {
		t.Helper()
		m.must(bodies...)
		if got := servedRoutes(m.snap()); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	settings := func(domain string, tags bool) fsm.Body {
		return &fsm.IngressSettings{Settings: routing.Settings{Domain: domain, Tags: tags}}
	}
	expect("a.com/=web b.com/=web", routedJob("default", "web", at("a.com b.com", "")))
	expect("a.com/=web b.com/=web my-api-other.x.org/=my_api", settings("x.org", false), routedJob("other", "my_api", at("", "")))
	expect("a.com/=web b.com/=web my-api-other.y.org/=my_api", settings("y.org", false))
	expect("a.com/=web b.com/=web", settings("", true), routedJob("other", "old"))

	tagged := &fsm.TagRoutes{
		Namespace: "other", JobID: "old", JobModifyIndex: m.snap().Job("other", "old").JobModifyIndex,
		Entries: []*routing.Entry{{Service: "old", Host: "b.com", Route: at("", "/"), Origin: "tag"}},
	}
	expect("a.com/=web b.com/=web", tagged)
	expect("a.com/=web b.com/=old", routedJob("default", "web", at("a.com", ""))) // the tag has waited for the host
	if err := m.apply(&fsm.RevertJob{Namespace: "default", ID: "web", Version: 0})[0].Err; model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("a revert takes a host back: %v", err)
	}
	expect("a.com/=web", settings("", false))
	expect("a.com/=web", tagged)
	expect("", &fsm.DeregisterJob{Namespace: "default", ID: "web"})
}

func TestAStoppedJobKeepsItsGuards(t *testing.T) {
	m := withIngress(t)
	m.must(&fsm.FeatureLevel{Level: feature.Newest})
	admin := func() *fsm.RegisterJob {
		return routedJob("default", "admin", at("open.com", "/"), &model.Route{Hosts: []string{"a.com"}, Path: "/admin", Allow: []string{"10.0.0.1"}})
	}
	expect := func(want string, bodies ...fsm.Body) {
		t.Helper()
		m.must(bodies...)
		var got []string
		for e := range m.snap().RoutesOfJob("default", "admin") {
			got = append(got, fmt.Sprint(e.Host, e.Route.Path, " ", e.Closes()))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("a.com/admin true", admin(), &fsm.DeregisterJob{Namespace: "default", ID: "admin"})
	expect("open.com/ false, a.com/admin false", admin())
	stopped := admin()
	stopped.Job.Stop = true
	expect("a.com/admin true", stopped, routedJob("other", "next", at("a.com", "/"))) // it claims no host
	expect("", &fsm.DeregisterJob{Namespace: "default", ID: "admin", Purge: true})
}

func TestNamesThatADeployHasChosen(t *testing.T) {
	m := withIngress(t)
	template := routedJob("default", "notes", at("notes.x.org notes-api.x.org notes.a.com", "/"))
	template.Job.TaskGroups[0].Tasks = []*model.Task{{Name: "t", Env: map[string]string{"SERVICE_URL_API": "http://notes-api.x.org"}}}
	m.must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "x.org"}}, template,
		routedJob("default", "shop", at("shop.localhost www.localhost shop.x.org shop.a.com", "/")), routedJob("default", "auto", at("", "/")))
	var got []string
	for _, e := range apps.MarkedRoutes(m.snap(), "default") {
		if e.Generated {
			got = append(got, e.Host)
		}
	}
	if want := "auto.x.org notes.x.org notes-api.x.org shop.localhost"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRoutesAnnounceTheirUsers(t *testing.T) {
	m := withIngress(t)
	index := func() uint64 { return slices.Collect(m.snap().Routes())[0].UsersIndex }
	m.must(routedJob("default", "web", &model.Route{Hosts: []string{"a.com"}, BasicAuth: &model.RouteBasicAuth{Variable: "users"}}))
	m.must(&fsm.PutVariable{Namespace: "other", Path: "users"})
	if index() != 0 {
		t.Error("the route follows the variable of another namespace")
	}
	m.must(&fsm.PutVariable{Namespace: "default", Path: "users"})
	if index() != m.snap().Index() {
		t.Errorf("the route has version %d of the variable, not %d", index(), m.snap().Index())
	}
	m.must(&fsm.DeleteVariable{Namespace: "default", Path: "users"})
	if index() != 0 {
		t.Error("the route keeps the users of a deleted variable")
	}
}

func (d draw) route() *model.Route {
	return &model.Route{Hosts: strings.Fields(d.of("", "a.com", "x.a.com", "*.a.com", "*", "a.com x.a.com")), Path: d.of("/", "/x"), Weight: d.count(1)}
}

func (d draw) routing(s *state.Snapshot) fsm.Body {
	ns, job := d.of("default", "other"), d.job()
	switch d.count(7) {
	case 4:
		c := &fsm.GatewayRoutes{Namespace: ns, ID: routing.ObjectID("HTTPRoute", job)}
		for range d.count(2) {
			host := d.of("*.a.com", "a.com", "x.a.com")
			c.Entries = append(c.Entries, &routing.Entry{Host: host, Route: at("", d.of("/", "/x")), Gateway: &routing.GatewayRule{}})
		}
		return c
	case 0:
		return &fsm.DeregisterJob{Namespace: ns, ID: job, Purge: d.yes()}
	case 1:
		return &fsm.RevertJob{Namespace: ns, ID: job, Version: uint64(d.count(2)), DeploymentID: d.one("deployment", 1000)}
	case 2:
		return &fsm.IngressSettings{Settings: routing.Settings{Domain: d.of("", "a.com", "b.com"), Tags: d.count(3) > 0}}
	case 3:
		c := &fsm.TagRoutes{Namespace: ns, JobID: job}
		if j := s.Job(ns, job); j != nil {
			c.JobModifyIndex = j.JobModifyIndex
		}
		for range d.count(2) {
			c.Entries = append(c.Entries, &routing.Entry{Service: "t", Host: d.of("", "a.com", "x.a.com"), Route: at("", d.of("/", "/x")), Origin: "tag"})
		}
		return c
	}
	return routedJob(ns, job, []*model.Route{d.route(), d.route()}[:d.count(2)]...)
}

func clash(a, b *routing.Entry) bool {
	if a.Namespace == b.Namespace {
		return a.Host == b.Host && a.Collides(b)
	}
	return a.Host == b.Host || routing.Wildcard(a.Host) == b.Host || routing.Wildcard(b.Host) == a.Host
}

// No two served routes clash, a route waits only for one that is served, and every block of a running job has its row.
func TestHostsHaveOneOwner(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		a, d := withIngress(t), draw{rt}
		b := a.restored()
		for i := range 30 {
			body := d.routing(a.snap())
			a.apply(body)
			b.apply(body)
			if i%10 == 5 {
				b = b.restored()
			}
			served := slices.Collect(a.snap().ServedRoutes())
			blocks := 0
			for e := range a.snap().Routes() {
				clashes := slices.ContainsFunc(served, func(o *routing.Entry) bool { return o != e && clash(e, o) })
				if e.Host != "" && clashes == e.Served() {
					rt.Fatalf("%+v: clashes is %v, with %s", e, clashes, servedRoutes(a.snap()))
				}
				if e.Gateway != nil {
					continue
				}
				if !routing.Publishes(a.snap().Job(e.Namespace, e.JobID)) {
					rt.Fatalf("%+v outlives its job", e)
				}
				if e.Origin == "" {
					blocks++
				}
			}
			for j := range a.snap().Jobs(state.Range{}) {
				if !j.Stop {
					blocks -= len(routing.Blocks(j))
				}
			}
			if blocks != 0 {
				rt.Fatalf("%d more rows than blocks", blocks)
			}
		}
		if a.snap().Hash() != b.snap().Hash() {
			rt.Fatal("a restored server has another state")
		}
	})
}

func TestOldInstancesKeepTheirRoute(t *testing.T) {
	m := withIngress(t)
	for _, c := range []struct{ ports, want string }{
		{"80", "[]"}, {"81", "[{web 80}]"}, {"82", "[{web 81} {web 80}]"}, {"80", "[{web 82} {web 81}]"},
		{"81 80", "[{web 82}]"}, // the job still has port 80, and has chosen not to publish it
	} {
		job := routedJob("default", "web", at("a.com", "/"))
		g := job.Job.TaskGroups[0]
		for i, port := range strings.Fields(c.ports) {
			if i > 0 {
				g.Services = append(g.Services, &model.Service{Name: "web"})
			}
			g.Services[i].PortLabel = port
		}
		m.must(job)
		e := slices.Collect(m.snap().Routes())[0]
		if got := fmt.Sprint(e.Earlier); got != c.want || e.Selects("x-web-82", "another job") && e.Port != "82" {
			t.Errorf("ports %s: earlier %s, want %s", c.ports, got, c.want)
		}
	}
}

func TestHostsOfForks(t *testing.T) {
	m := withIngress(t)
	m.must(routedJob("other", "old", at("fork-lift--eu.localhost", "/")), &fsm.FeatureLevel{Level: levelPostgres})
	parent := m.snap().Namespace("default")
	fork := repos.NamespaceBelow(parent, "fork-1--shop", "", (&repos.Fork{Parent: "default", App: "shop"}).Meta(parent))
	fork.Closed = false // there is no network
	m.must(&fsm.UpsertNamespace{Namespace: fork})
	try := func(namespace, host string, want bool) {
		t.Helper()
		c := routedJob(namespace, "new", at(host, "/new"))
		g := c.Job.TaskGroups[0]
		g.Tasks, g.Networks = obedientJob("new", "1").TaskGroups[0].Tasks, nil
		if err := m.apply(c)[0].Err; (err == nil) != want || err != nil && !strings.Contains(err.Error(), "reserved") {
			t.Errorf("%s in %s: %v", host, namespace, err)
		}
	}
	try("other", "fork-1--shop.localhost", false)
	try("other", "api-fork-rehearsal--shop.localhost", false)
	for _, host := range []string{"fork-lift--eu.localhost", "fork-lift.localhost", "pitchfork-a--b.localhost", "fork-1--shop.example.com"} {
		try("other", host, true)
	}
	for name, host := range map[string]string{"default": "*.example.com", "other": "*.other.example.com"} {
		m.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: name, Capabilities: &tenancy.Capabilities{RouteHosts: []string{host}}}})
	}
	try(fork.Name, "fork-1--shop.localhost", true)
	try(fork.Name, "fork-1--shop.apps.example.com", true)
	try(fork.Name, "fork-1--shop.other.example.com", false)
}
