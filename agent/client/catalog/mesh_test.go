package catalog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/mesh"
)

func TestTargetsInTheNetwork(t *testing.T) {
	peer := func(node int, aliases map[string]string) *mesh.Peer {
		return &mesh.Peer{NodeID: fmt.Sprint(node), PublicKey: "key", Blocks: []string{fmt.Sprintf("10.208.%d.0/24", node)}, Aliases: aliases}
	}
	// Nodes 1 and 2 have an instance from before the network, 3 has a new one, and 4 is not in the network.
	whole := &msg.CatalogUpdate{Full: true, Peers: []*mesh.Peer{peer(1, map[string]string{"172.26.64.2": "10.208.1.2"}), peer(2, nil), peer(3, nil)}}
	for node := 1; node <= 4; node++ {
		whole.Endpoints = append(whole.Endpoints, endpoint(node, true)...)
	}
	whole.Endpoints[2].Route.Local = "10.208.3.9:80"
	var v *view
	expect := func(why string, u *msg.CatalogUpdate, want string) {
		t.Helper()
		if u.Full {
			v = newView("1", "")
		}
		v.apply(u, time.Now())
		var got []string
		if update := v.update(false, time.Now()); update != nil {
			for _, e := range update.Services[0].Endpoints {
				got = append(got, e.Target.String()+map[bool]string{true: "!"}[e.Direct])
				if e.Alias.IsValid() {
					got = append(got, "as", e.Alias.String())
				}
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %s", why, got, want)
		}
	}
	const published = "172.26.64.2:80 192.0.2.2:20000 192.0.2.3:20000 192.0.2.4:20000"
	whole.Mesh = &mesh.Config{Mode: mesh.Trial}
	expect("a trial", whole, published)
	whole.Mesh = &mesh.Config{Mode: mesh.On}
	expect("on", whole, "172.26.64.2:80! as 10.208.1.2 192.0.2.2:20000 10.208.3.9:80! 192.0.2.4:20000")
	const aliased = "172.26.64.2:80! as 10.208.1.2 10.208.2.2:80! 10.208.3.9:80! 192.0.2.4:20000"
	expect("an alias", &msg.CatalogUpdate{Peers: []*mesh.Peer{peer(2, map[string]string{"172.26.64.2": "10.208.2.2"})}}, aliased)
	expect("a node joins", &msg.CatalogUpdate{Peers: []*mesh.Peer{peer(5, nil)}}, "")
	expect("from the file", v.snapshot(), aliased)
	expect("this node is out", &msg.CatalogUpdate{Peers: []*mesh.Peer{{NodeID: "1"}}}, published)
}
