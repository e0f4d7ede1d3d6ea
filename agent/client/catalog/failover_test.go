package catalog

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func TestFailoverOnlyWithoutAnInstanceAtHome(t *testing.T) {
	home := endpoint(2, true)[0]
	abroad := &msg.CatalogEndpoint{Namespace: home.Namespace, Name: home.Name, ID: "_failover-a", Failover: true}
	abroad.Route = model.ServiceRoute{VirtualPort: home.Route.VirtualPort, Remote: "198.51.100.1:20000"}
	v, now := newView("1", ""), time.Now()
	expect := func(why string, u *msg.CatalogUpdate, want string) {
		t.Helper()
		v.apply(u, now)
		now = now.Add(doubtAfter)
		var balanced, routed []string
		for _, e := range v.update(true, now).Services[0].Endpoints {
			if e.Ready {
				balanced = append(balanced, e.Target.String())
			}
		}
		for _, i := range v.instances(nameOf(home)).Instances {
			if !i.Standby {
				routed = append(routed, i.Address.String())
			}
		}
		if strings.Join(balanced, " ") != want || strings.Join(routed, " ") != want {
			t.Errorf("%s: connections go to %v and requests to %v, want %s", why, balanced, routed, want)
		}
	}
	expect("ready", &msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{home, abroad}}, home.Route.Remote)
	expect("unhealthy", &msg.CatalogUpdate{Endpoints: endpoint(2, false)}, abroad.Route.Remote)
	expect("healthy again", &msg.CatalogUpdate{Endpoints: endpoint(2, true)}, home.Route.Remote)
	expect("its node is away", &msg.CatalogUpdate{Nodes: []*msg.CatalogNode{{ID: "2", Away: true}}}, abroad.Route.Remote)
	expect("none abroad", &msg.CatalogUpdate{Nodes: []*msg.CatalogNode{{ID: "2"}}, Endpoints: []*msg.CatalogEndpoint{
		{Namespace: home.Namespace, Name: home.Name, ID: abroad.ID, Removed: true},
	}}, home.Route.Remote)
}
