package catalog

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// ingressSum adds up the updates of an ingress.
type ingressSum struct {
	entries   map[*routing.Entry]bool
	services  map[string]*routing.Service
	nodePorts map[int]string
}

func (s *ingressSum) follow(v *view) *routes.Update {
	v.update(false, time.Now())
	u := v.routes()
	if u == nil {
		return nil
	}
	if u.Full {
		s.entries, s.services = map[*routing.Entry]bool{}, map[string]*routing.Service{}
	}
	for _, e := range u.Removed {
		delete(s.entries, e)
	}
	for _, e := range u.Added {
		s.entries[e] = true
	}
	maps.Copy(s.services, u.Services)
	maps.DeleteFunc(s.services, func(_ string, service *routing.Service) bool { return service == nil })
	s.nodePorts = u.NodePorts
	return u
}

func (s *ingressSum) routes() (all []string) {
	for e := range s.entries {
		all = append(all, fmt.Sprint(e.Host, e.Service, e.Route.Allow))
	}
	slices.Sort(all)
	return all
}

func routeRow(key, host, service string, allow ...string) *msg.CatalogRoute {
	route := &model.Route{Path: "/", Allow: allow}
	return &msg.CatalogRoute{Key: key, Entry: &routing.Entry{Namespace: "ns", Host: host, Service: service, Port: "http", Route: route}}
}

func endpointRow(service string, port int) *msg.CatalogEndpoint {
	route := model.ServiceRoute{Local: fmt.Sprint("192.0.2.1:", port)}
	return &msg.CatalogEndpoint{Namespace: "ns", Name: service, ID: "a-" + service + "-http", NodeID: "1", Ready: true, Route: route}
}

func TestChangesAddUpToTheWholeTable(t *testing.T) {
	name := rapid.SampledFrom([]string{"a", "b", "c"})
	rapid.Check(t, func(t *rapid.T) {
		stepwise, atOnce := newView("1", ""), newView("1", "")
		var got, want ingressSum
		for range rapid.IntRange(1, 12).Draw(t, "updates") {
			route, endpoint := routeRow(name.Draw(t, "key"), name.Draw(t, "host"), name.Draw(t, "service")), endpointRow(name.Draw(t, "of"), 80)
			route.Entry.Generated, endpoint.Removed = rapid.Bool().Draw(t, "generated"), rapid.Bool().Draw(t, "removed")
			endpoint.Route.NodePort = rapid.IntRange(0, 1).Draw(t, "node port") * int(endpoint.Name[0])
			u := &msg.CatalogUpdate{Routes: []*msg.CatalogRoute{route}}
			switch rapid.IntRange(0, 3).Draw(t, "kind") {
			case 0:
				route.Entry = nil
			case 1:
				route.Entry.Route.Allow = []string{"10.0.0.0/8"}
			case 2:
				u = &msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{endpoint}}
			}
			stepwise.apply(u, time.Now())
			atOnce.apply(u, time.Now())
			got.follow(stepwise)
		}
		want.follow(atOnce)
		if !slices.Equal(got.routes(), want.routes()) || !reflect.DeepEqual(got.services, want.services) || !maps.Equal(got.nodePorts, want.nodePorts) {
			t.Fatalf("got %v %+v, want %v %+v", got.routes(), got, want.routes(), want)
		}
		if !reflect.DeepEqual(stepwise.policy.routed, atOnce.policy.routed) {
			t.Fatalf("the ingress may reach %v, want %v", stepwise.policy.routed, atOnce.policy.routed)
		}
	})
}

func TestOneMoreAppIsAllThatTheIngressGets(t *testing.T) {
	v := newView("1", "")
	var sum ingressSum
	for i := range 20 {
		app := fmt.Sprint("app-", i)
		v.apply(&msg.CatalogUpdate{
			Routes: []*msg.CatalogRoute{routeRow(app, app, app)}, Endpoints: []*msg.CatalogEndpoint{endpointRow(app, 80+i)},
			Certificates: []*msg.CatalogCertificate{{Host: app, KeyIndex: 1}},
		}, time.Now())
		if u := sum.follow(v); len(u.Added) != 1 || len(u.Removed) != 0 || len(u.Services) != 1 || len(u.Certificates) != 1 {
			t.Fatalf("for %s, it gets %+v", app, u)
		}
	}
	if u := sum.follow(v); u != nil {
		t.Errorf("without a change, it gets %+v", u)
	}
}
