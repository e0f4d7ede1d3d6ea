package gateway

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	anyNamespace = `"allowedRoutes":{"namespaces":{"from":"All"}}`
	openDoor     = `{"gatewayClassName":"steppe","listeners":[{"name":"http","port":80,"protocol":"HTTP",` + anyNamespace + `}]}`
	toWeb        = `"backendRefs":[{"name":"web","port":80}]`
)

type cluster struct {
	*memlog.Log
	t   *testing.T
	run func(context.Context) error
}

// newCluster has the definitions, the Gateway default/door, and the Service web in the namespaces default and shop.
func newCluster(t *testing.T) *cluster {
	c := &cluster{Log: memlog.New(), t: t}
	c.run = LeaderTask(Config{Writer: proposal.Writer{Store: c.Store, Proposer: c.Log}, Now: time.Now}).Run
	c.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "shop"}})
	for _, kind := range []string{classKind, gatewayKind, httpKind, grpcKind, grantKind, tlsPolicyKind} {
		c.store(kube.GatewayDefinition(kind), `{}`)
	}
	for _, namespace := range []string{"default", "shop"} {
		c.store(kube.Key{Namespace: namespace, Kind: "Service", Name: "web"}, `{"selector":{"app":"web"},"ports":[{"port":80}]}`)
	}
	c.put("Gateway default/door", openDoor)
	return c
}

func keyOf(name string) kube.Key {
	kind, rest, _ := strings.Cut(name, " ")
	namespace, own, _ := strings.Cut(rest, "/")
	return kube.Key{Namespace: namespace, Group: kube.Gateway, Kind: kind, Name: own}
}

func (c *cluster) store(key kube.Key, spec string) {
	old := cmp.Or(c.Store.Snapshot().Object(key), &kube.Object{})
	row := kube.Object{Key: key, Manifest: []byte(`{"spec":` + spec + `}`), Generation: old.Generation + 1, ModifyIndex: old.ModifyIndex}
	if key.Group == kube.Gateway {
		row.Memo = map[string]string{kube.MemoDefined: "true"}
	}
	c.Must(&fsm.WriteObjects{Put: []kube.Object{row}})
}

func (c *cluster) put(name, spec string) { c.store(keyOf(name), spec) }

func (c *cluster) route(name, host, rules string) {
	c.put(name, `{"parentRefs":[{"namespace":"default","name":"door"}],"hostnames":["`+host+`"],"rules":[`+rules+`]}`)
}

func (c *cluster) remove(key kube.Key) {
	c.Must(&fsm.WriteObjects{Delete: []kube.Ref{{Key: key, ModifyIndex: c.Store.Snapshot().Object(key).ModifyIndex}}})
}

// serves lets the task come to rest, and checks the routes.
func (c *cluster) serves(want ...string) {
	c.t.Helper()
	for i, index := 0, uint64(0); index != c.Store.Snapshot().Index(); i++ {
		index = c.Store.Snapshot().Index()
		if err := c.run(c.t.Context()); err != nil || i > 4 {
			c.t.Fatalf("pass %d: %v", i, err)
		}
	}
	var got []string
	for e := range c.Store.Snapshot().ServedRoutes() {
		to := e.ServiceNamespace() + "/" + e.Service
		if e.Fails() != 0 {
			to = fmt.Sprint(e.Fails())
		}
		got = append(got, e.Host+e.Route.Path+" "+to)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		c.t.Fatalf("got %q, want %q", got, want)
	}
}

func (c *cluster) says(name, text string) {
	c.t.Helper()
	if manifest := string(c.Store.Snapshot().Object(keyOf(name)).Manifest); !strings.Contains(manifest, text) {
		c.t.Fatalf("%s lacks %q: %s", name, text, manifest)
	}
}

func TestOnlyOwnClassesAreServed(t *testing.T) {
	c := newCluster(t)
	c.route("HTTPRoute default/r", "a.test", "{"+toWeb+"}")
	c.serves("a.test/ default/web")
	c.says("GatewayClass /steppe", `"reason":"Accepted"`)

	c.put("Gateway default/door", strings.Replace(openDoor, "steppe", "envoy", 1))
	c.serves()
	c.says("HTTPRoute default/r", `"parents":[]`)
	c.put("GatewayClass /envoy", `{"controllerName":"example.com/envoy"}`)
	c.serves()
	c.Must(&fsm.IngressSettings{Settings: routing.Settings{Classes: &[]string{"envoy"}}})
	c.serves("a.test/ default/web")
	c.Must(&fsm.IngressSettings{}) // of a program that does not know the setting
	c.serves("a.test/ default/web")
	c.Must(&fsm.IngressSettings{Settings: routing.Settings{Classes: &[]string{}}})
	c.serves()
	if row := c.Store.Snapshot().Object(keyOf("Gateway default/door")); statusOf(row).Conditions != nil {
		t.Errorf("the Gateway keeps Steppe's status: %s", row.Manifest)
	}
}

func TestPrivateGatewaysStayClosed(t *testing.T) {
	c := newCluster(t)
	c.route("HTTPRoute default/r", "a.test", "{"+toWeb+"}")
	const https = `"port":443,"protocol":"HTTPS","tls":{"options":{"steppe.io/certificate":"auto"}}`
	with := func(field string) string { return strings.Replace(openDoor, "{", "{"+field+",", 1) }
	for spec, reason := range map[string]string{
		with(`"addresses":[{"value":"10.0.0.1"}]`):                                                            "UnsupportedAddress",
		with(`"infrastructure":{"parametersRef":{"name":"p"}}`):                                               "InvalidParameters",
		with(`"infrastructure":{"annotations":{"networking.gke.io/load-balancer-type":"Internal"}}`):          "limits its clients",
		strings.Replace(with(`"tls":{"frontend":{"default":{}}}`), `"port":80,"protocol":"HTTP"`, https, 1):   "certificates of clients",
		strings.Replace(openDoor, "80", "8080", 1):                                                            "PortUnavailable",
		strings.Replace(openDoor, `"port":80,"protocol":"HTTP"`, `"port":443,"protocol":"HTTPS"`, 1):          "InvalidCertificateRef",
		strings.Replace(openDoor, `"port":80,"protocol":"HTTP"`, strings.Replace(https, "steppe", "x", 1), 1): "is unknown",
	} {
		c.put("Gateway default/door", spec)
		c.serves()
		c.says("Gateway default/door", reason)
	}
	c.put("Gateway default/door", strings.Replace(openDoor, `"port":80,"protocol":"HTTP"`, https, 1))
	c.serves("a.test/ default/web")
}

func TestHostsFollowTheRulesOfNamespaces(t *testing.T) {
	c := newCluster(t)
	c.route("HTTPRoute default/first", "a.test", "{"+toWeb+"}")
	c.route("HTTPRoute shop/second", "a.test", `{"matches":[{"path":{"value":"/x"}}],`+toWeb+"}")
	c.serves("a.test/ default/web")
	c.says("HTTPRoute shop/second", "belongs to another namespace")
	c.remove(keyOf("HTTPRoute default/first"))
	c.serves("a.test/x shop/web")

	c.route("HTTPRoute default/deep", "*.b.test", "{"+toWeb+"}")
	c.serves("*.b.test/ default/web", "a.test/x shop/web")
	c.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "shop", Capabilities: &tenancy.Capabilities{RouteHosts: []string{"x.y.b.test"}}}})
	c.serves()
	c.says("HTTPRoute shop/second", "is not in route_hosts")
	c.says("HTTPRoute default/deep", "is reserved for another namespace")
}

func TestOtherNamespacesMustAgree(t *testing.T) {
	c := newCluster(t)
	c.route("HTTPRoute default/r", "a.test", `{"backendRefs":[{"namespace":"shop","name":"web","port":80}]}`)
	grant := `{"from":[{"group":"` + kube.Gateway + `","kind":"%s","namespace":"default"}],"to":[{"group":"","kind":"Service"}]}`
	c.put("ReferenceGrant default/g", fmt.Sprintf(grant, httpKind))
	c.put("ReferenceGrant shop/g", fmt.Sprintf(grant, grpcKind))
	c.serves("a.test/ 500")
	c.says("HTTPRoute default/r", "RefNotPermitted")
	c.put("ReferenceGrant shop/g", fmt.Sprintf(grant, httpKind))
	c.serves("a.test/ shop/web")
	c.remove(keyOf("ReferenceGrant shop/g"))
	c.serves("a.test/ 500")

	c.route("HTTPRoute shop/r", "b.test", "{"+toWeb+"}")
	c.put("Gateway default/door", strings.Replace(openDoor, "All", "Same", 1))
	c.serves("a.test/ 500")
	c.says("HTTPRoute shop/r", "NotAllowedByListeners")
}

func TestNothingIsSilentlyIgnored(t *testing.T) {
	c := newCluster(t)
	admin := func(more string) string {
		return `{"matches":[{"path":{"value":"/admin"}}],` + more + "," + toWeb + "},{" + toWeb + "}"
	}
	c.route("HTTPRoute default/r", "a.test", admin(`"filters":[{"type":"ExtensionRef"}]`))
	c.serves("a.test/ default/web", "a.test/admin 500")
	c.says("HTTPRoute default/r", "no filter ExtensionRef")
	c.route("HTTPRoute default/r", "a.test", admin(`"filters":[{"type":"RequestMirror"}]`))
	c.serves("a.test/ default/web", "a.test/admin default/web")
	c.says("HTTPRoute default/r", "no copies")
	c.route("HTTPRoute default/r", "a.test", `{"matches":[{"headers":[{"type":"RegularExpression","name":"a","value":"."}]}]},{`+toWeb+"}")
	c.serves()
	c.says("HTTPRoute default/r", "no regular expressions")

	c.route("GRPCRoute default/r", "a.test", `{"matches":[{"method":{"service":"shop.Cart","method":"Add"}}],`+toWeb+"}")
	c.serves("a.test/shop.Cart/Add default/web")
	c.put("BackendTLSPolicy default/p", `{"targetRefs":[{"group":"","kind":"Service","name":"web"}]}`)
	c.serves("a.test/shop.Cart/Add 503")
	c.says("GRPCRoute default/r", "BackendTLSPolicy")
}

func TestStatusOfOtherControllersStays(t *testing.T) {
	c := newCluster(t)
	const other = `{"controllerName":"example.com/envoy","parentRef":{"name":"x"}}`
	c.put("HTTPRoute default/r", `{"parentRefs":[{"name":"door"}]},"status":{"parents":[`+other+`]}`)
	c.Must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}})
	c.serves("*/ 500", "door.apps.test/ 500")
	c.says("HTTPRoute default/r", `"parents":[`+other+`,{"conditions"`)
}

func TestRoutesGoWithTheDefinitions(t *testing.T) {
	c := newCluster(t)
	c.route("HTTPRoute default/r", "a.test", "{"+toWeb+"}")
	c.serves("a.test/ default/web")
	c.remove(kube.GatewayDefinition(classKind))
	c.remove(kube.GatewayDefinition(gatewayKind))
	c.serves()
}

func TestANamespaceHasLimitedRoom(t *testing.T) {
	// Each of these objects makes 16 routes for each rule.
	route := func(c *cluster, name string, rules int, more string) {
		var hosts, list []string
		for i := range 16 {
			hosts = append(hosts, fmt.Sprintf(`"h%d.%s.test"`, i, name))
		}
		for i := range rules {
			list = append(list, fmt.Sprintf(`{"path":{"value":"/%d"}}`, i))
		}
		c.put("HTTPRoute shop/"+name, `{"parentRefs":[{"namespace":"default","name":"door"}],"hostnames":[`+strings.Join(hosts, ",")+`],`+
			`"rules":[{"matches":[`+strings.Join(list, ",")+`],`+more+toWeb+`}]}`)
	}
	header := `"filters":[{"type":"RequestHeaderModifier","requestHeaderModifier":{"set":[{"name":"a","value":"` + strings.Repeat("x", 4000) + `"}]}}],`
	for _, kind := range []struct {
		rules, objects int
		more           string
	}{{62, 11, ""}, {24, 12, header}} {
		c := newCluster(t)
		route(c, "huge", 62, header)
		for i := range kind.objects {
			route(c, fmt.Sprint("r", 99-i), kind.rules, kind.more)
		}
		c.route("HTTPRoute default/r", "a.test", "{"+toWeb+"}")
		if err := c.run(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.says("HTTPRoute shop/huge", "or 2 MiB")
		c.says(fmt.Sprint("HTTPRoute shop/r", 100-kind.objects), "With the older objects of its namespace")
		c.says("HTTPRoute shop/r99", `"reason":"Accepted"`)
		c.says("HTTPRoute default/r", `"reason":"Accepted"`)
	}
}

func TestNoRouteGetsAroundALogin(t *testing.T) {
	c := newCluster(t)
	c.Must(&fsm.EnableACL{})
	c.Must(&fsm.IngressSettings{Settings: routing.Settings{Domain: "apps.test"}})
	login := &model.Route{Path: "/", Login: &model.RouteLogin{Open: []string{"/hooks"}}}
	c.Must(&fsm.RegisterJob{Job: guardedJob(login)})
	problemAt := func(path string) string {
		c.route("HTTPRoute default/r", "a.test", `{"matches":[{"path":{"value":"`+path+`"}}],`+toWeb+"}")
		for range 2 { // the verdict must hold once the entry is stored
			if err := c.run(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		return seq.Find(c.Store.Snapshot().Routes(), func(e *routing.Entry) bool { return e.Gateway != nil }).Problem
	}
	if problem := problemAt("/api"); !strings.Contains(problem, `would get around the login of job "admin"`) {
		t.Errorf("below the login: %q", problem)
	}
	if problem := problemAt("/hooks/git"); problem != "" {
		t.Errorf("below an open path: %q", problem)
	}

	stray := &route{object: &object[routeSpec]{}}
	stray.Metadata.Annotations = map[string]string{"steppe.io/login": "true"}
	if entries := (&pass{}).readRules(stray); len(entries) > 0 || !stray.refusal.exists() {
		t.Errorf("a route that asks for a login has the entries %v", entries)
	}
}

func guardedJob(route *model.Route) *model.Job {
	route.Hosts = []string{"a.test"}
	job := &model.Job{ID: "admin", Namespace: "default", NodePool: "default", Type: model.JobTypeService, TaskGroups: []*model.TaskGroup{{
		Name: "admin", Networks: []*model.NetworkResource{{Mode: model.NetworkBridge}}, Tasks: []*model.Task{{Name: "admin", Driver: "container"}},
		Services: []*model.Service{{Name: "admin", PortLabel: "80", Routes: []*model.Route{route}}},
	}}}
	job.Canonicalize()
	return job
}
