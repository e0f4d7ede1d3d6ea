package catalog

import (
	"net/netip"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
)

func TestOwnersOfAddresses(t *testing.T) {
	instance := func(namespace, name, local, remote string, nodePort int) *msg.CatalogEndpoint {
		route := model.ServiceRoute{Local: local, Remote: remote, NodePort: nodePort}
		return &msg.CatalogEndpoint{Namespace: namespace, Name: name, ID: name, NodeID: "2", Ready: true, Route: route, Claimed: local == remote}
	}
	v := newView("1", "240.96.0.0/16")
	v.apply(&msg.CatalogUpdate{
		Full: true, Mesh: &mesh.Config{Mode: mesh.On, Range: "10.208.0.0/12"},
		Nodes: []*msg.CatalogNode{{ID: "1", Addresses: []string{"192.0.2.1"}}, {ID: "2", Addresses: []string{"192.0.2.2", "2001:db8::2"}}},
		Peers: []*mesh.Peer{
			{NodeID: "1", PublicKey: "k", Blocks: []string{"10.208.1.0/24"}},
			{NodeID: "2", PublicKey: "k", Blocks: []string{"10.208.2.0/24"}, Aliases: map[string]string{"172.26.64.2": "10.208.2.9"}},
		},
		Addresses: []*msg.CatalogAddress{{Namespace: "b", Name: "web", Address: "240.96.0.1"}, {Namespace: "a", Name: "relay", Address: "240.96.0.2"}},
		Endpoints: []*msg.CatalogEndpoint{
			instance("b", "web", "10.208.2.2:80", "192.0.2.2:20000", 30000),
			instance("b", "old", "172.26.64.2:80", "192.0.2.2:20001", 0),
			instance("a", "relay", "10.208.2.2:80", "10.208.2.2:80", 30001),
		},
	}, time.Now())
	ownersWith := func(namespace, service string) *routing.Owners {
		entry := &routing.Entry{Namespace: namespace, Service: service, Host: service, Route: &model.Route{}}
		v.apply(&msg.CatalogUpdate{Routes: []*msg.CatalogRoute{{Key: service, Entry: entry}}}, time.Now())
		return v.routes().Owners
	}
	if got := ownersWith("b", "web"); got != nil {
		t.Errorf("got %v, want no owners while no route names an address", got)
	}
	owners := ownersWith("a", "relay")
	for want, addresses := range map[string][]string{
		"b": {
			"10.208.2.2:80", "10.208.2.2:81", "[::ffff:10.208.2.2]:80", "10.208.2.9:80", "240.96.0.1:80",
			"192.0.2.2:20000", "[2001:db8::2%eth0]:20000", "10.208.2.1:20001", "192.0.2.1:30000",
		},
		"":   {"10.208.2.3:80", "240.96.0.2:80", "240.96.0.3:80", "192.0.2.1:30001"},
		"ab": {"198.51.100.1:30000", "192.0.2.1:20000", "192.0.2.2:443", "10.208.1.1:9090"},
	} {
		for _, address := range addresses {
			got := ""
			for _, namespace := range []string{"a", "b"} {
				if !owners.Foreign(namespace, netip.MustParseAddrPort(address)) {
					got += namespace
				}
			}
			if got != want {
				t.Errorf("%s is open to %q, want %q", address, got, want)
			}
		}
	}
}
