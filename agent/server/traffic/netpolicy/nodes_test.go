package netpolicy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
)

// threeNodes has web on nodes 1 and 3, and the only instance of db on node 2, with the published port 8081 and the node
// port 8090. Node 3 does not reach node 2.
func threeNodes(mode string, rules ...*rule) *state.Snapshot {
	store := state.New()
	x := store.Begin(2)
	for i := 1; i <= 3; i++ {
		n := &model.Node{ID: fmt.Sprint(i), HTTPAddr: fmt.Sprintf("192.0.2.%d:4646", i), Attributes: map[string]string{}}
		if i == 3 {
			n.Attributes[mesh.AttrUnreached] = "2"
		}
		x.Put(n)
		x.Put(&mesh.Peer{NodeID: n.ID, PublicKey: n.ID, Address: fmt.Sprint("192.0.2.", i), Blocks: []string{fmt.Sprintf("10.208.%d.0/24", i)}})
	}
	web, db := job("shop", "web", "docker"), job("shop", "db", "docker")
	g := db.TaskGroups[0]
	g.Count = 1
	g.NetworkPolicy = &model.NetworkPolicy{Inbound: allow(rules...)}
	g.Networks = []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "http", Value: 8081, To: 80}}}}
	only := running("dddd", db, "2", "10.208.2.2")
	only.AllocatedResources = &model.AllocatedResources{Shared: model.AllocatedSharedResources{Ports: []model.PortMapping{{Label: "http",
		Value: 8081, To: 80}}}}
	only.Services = []*model.AllocService{{Name: "db", Route: model.ServiceRoute{NodePort: 8090, Local: "10.208.2.2:80"}}}
	for _, row := range []any{
		&mesh.Config{Mode: mode, Range: mesh.DefaultRange}, &tenancy.Namespace{Name: "shop"}, web, db, policy.OfGroup("shop", "db", g),
		only, running("aaaa", web, "1", "10.208.1.2"), running("cccc", web, "3", "10.208.3.2"),
	} {
		x.Put(row)
	}
	x.Publish()
	return store.Snapshot()
}

func TestExplainFollowsThePathOverNodes(t *testing.T) {
	web, outside := rule{Job: "web"}, rule{CIDR: "198.51.100.0/24"}
	for _, c := range []struct {
		rule       rule
		ends, want string
	}{
		{outside, "198.51.100.7 192.0.2.2:8090", "true 80 db.g[0]"},
		{outside, "198.51.100.7 192.0.2.2:8081", "true 80 db.g[0]"},
		{outside, "198.51.100.7 192.0.2.1:8090", `false 80 db.g[0] allow { cidr = "192.0.2.1/32", ports = ["80/tcp"] }`},
		{outside, "198.51.100.7 192.0.2.1:8081", "true 8081 192.0.2.1"},
		{outside, "198.51.100.7 192.0.2.3:8090", "does not answer"},
		{rule{CIDR: "192.0.2.0/24"}, "192.0.2.77 192.0.2.1:8090", "true 80"},
		{rule{CIDR: "192.0.2.0/24"}, "198.51.100.7 192.0.2.1:8090", `false 80 db.g[0] allow { cidr = "198.51.100.7/32"`},
		{rule{CIDR: "10.0.0.0/8"}, "198.51.100.7 192.0.2.1:8090", "false 80"},
		{rule{CIDR: "10.208.1.1"}, "192.0.2.1 192.0.2.1:8090", "true 80"},
		{rule{CIDR: "10.208.1.1"}, "192.0.2.1 db:80", "true 80"},
		{web, "aaaa 192.0.2.1:8090", "true 80"},
		{web, "aaaa 192.0.2.2:8081", `false 80 db.g[0] allow { cidr = "192.0.2.1/32"`},
		{web, "aaaa 192.0.2.3:8090", `false 80 db.g[0] allow { cidr = "192.0.2.1/32"`},
		{web, "web db:80", "does not answer"},
		{web, "aaaa db:80", `true 80 db.g allow { job = "web" } []`},
		{outside, "db db:80", "true 80"},
		{outside, "web db:8081", `false 8081 db.g allow { job = "web", ports = ["80/tcp"] }`},
		{outside, "web db:8090", `false 8090 db.g allow { job = "web", ports = ["80/tcp"] }`},
	} {
		from, to, _ := strings.Cut(c.ends, " ")
		e, err := NewView(t.Context(), threeNodes(mesh.On, &c.rule)).Explain("shop", from, to)
		if err != nil || len(e.Connections) != 1 {
			t.Fatalf("%s: %+v, %v", c.ends, e, err)
		}
		first := e.Connections[0]
		got := fmt.Sprint(e.Allowed, " ", first.Port, " ", first.To.Name)
		if first.To.Rule != nil {
			got += " " + policy.Text(first.To.Rule)
		}
		got += fmt.Sprint(" ", e.Notes)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s with %s:\n got %s\nwant %s", c.ends, policy.Text(&c.rule), got, c.want)
		}
	}
}

func TestANodePortDoesNotShowAnotherNamespace(t *testing.T) {
	e, err := NewView(readerOf(t, "ops"), threeNodes(mesh.On)).Explain("ops", "198.51.100.7", "192.0.2.1:8090")
	if model.CodeOf(err) != model.CodeDenied {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestUndeclaredPortsNeedTheNetwork(t *testing.T) {
	for to, want := range map[string]bool{"db:80": false, "db:7002": true} {
		e, err := NewView(t.Context(), threeNodes(mesh.Off)).Explain("shop", "web", to)
		if err != nil || strings.Contains(fmt.Sprint(e.Notes), "network is off") != want {
			t.Errorf("%s: %+v, %v", to, e, err)
		}
	}
}
