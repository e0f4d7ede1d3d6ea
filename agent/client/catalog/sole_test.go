package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

func TestSoleInstance(t *testing.T) {
	own, other := endpoint(1, true)[0], endpoint(2, true)[0]
	own.Route.Sole, other.Route.Sole = true, true
	v := newView("1", "")
	expect := func(why, want string) {
		t.Helper()
		got := ""
		for _, e := range v.update(true, time.Now()).Services[0].Endpoints {
			got += fmt.Sprint(e.Target, e.Sole)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", why, got, want)
		}
	}
	v.apply(&msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{other}}, time.Now())
	expect("with a leader", "192.0.2.2:20000 true")
	v.observe(&local{own: []*msg.CatalogEndpoint{own}})
	expect("on the replica's node, without a leader", "192.0.2.2:20000 true")
	v.apply(&msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{own, {Name: other.Name, ID: other.ID, Removed: true}}}, time.Now())
	expect("on the primary's node, without a leader", "172.26.64.2:80 true")
	v.restored = true
	expect("from the file", "172.26.64.2:80 false")
}
