package catalog

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

func meshNode(id, status string) *model.Node {
	return &model.Node{ID: id, Status: status, HTTPAddr: "192.0.2.1:4646"}
}

// outline lists what updates say about the network.
func outline(updates []*msg.CatalogUpdate) string {
	var words []string
	for _, u := range updates {
		if u.Full {
			words = append(words, "full")
		}
		if u.Mesh != nil {
			words = append(words, u.Mesh.Mode)
		}
		for _, n := range u.Nodes {
			words = append(words, fmt.Sprintf("%s:down=%v", n.ID, n.Down))
		}
		for _, p := range u.Peers {
			words = append(words, p.NodeID+":key="+p.PublicKey)
		}
	}
	return fmt.Sprint(words)
}

func TestNetworkTravelsOnlyWhileActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := state.New()
		feed := NewFeed(store)
		go feed.Run(t.Context())
		w := feed.Follow(func() {})
		expect := func(want string, change func(*state.Txn)) {
			t.Helper()
			write(t, store, change)
			time.Sleep(time.Second)
			if got := outline(w.Take()); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		put := func(rows ...any) func(*state.Txn) {
			return func(x *state.Txn) {
				for _, row := range rows {
					x.Put(row)
				}
			}
		}
		expect("[full]", put(meshNode("a", model.NodeStatusReady), meshNode("b", model.NodeStatusDown), &mesh.Peer{NodeID: "b", PublicKey: "1"}))
		expect("[full trial a:down=false b:down=true b:key=1]", put(&mesh.Config{Mode: mesh.Trial}))
		expect("[a:key=2]", put(&mesh.Peer{NodeID: "a", PublicKey: "2"}))
		expect("[b:down=false]", put(meshNode("b", model.NodeStatusReady)))
		expect("[b:key=]", func(x *state.Txn) { x.Delete(&mesh.Peer{NodeID: "b"}) })
		expect("[full on a:down=false b:down=false a:key=2]", put(&mesh.Config{Mode: mesh.On}))
		expect("[full]", put(&mesh.Config{Mode: mesh.Off}))
		expect("[full a:down=false b:down=false]", put(instance(1, 80)))
		expect("[]", put(meshNode("b", model.NodeStatusDown)))
		expect("[]", func(x *state.Txn) { x.Delete(&mesh.Peer{NodeID: "a"}) })
	})
}

// A join sends each node one row, in a message that all of them share.
func TestJoinCostsOneRowForEachNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 1000
		store := state.New()
		write(t, store, func(x *state.Txn) {
			x.Put(&mesh.Config{Mode: mesh.On})
			for i := range nodes {
				id := fmt.Sprint(i)
				x.Put(meshNode(id, model.NodeStatusReady))
				x.Put(&mesh.Peer{NodeID: id, PublicKey: id})
			}
		})
		feed := NewFeed(store)
		go feed.Run(t.Context())
		synctest.Wait()
		followers := make([]*Follower, nodes)
		for i := range followers {
			followers[i] = feed.Follow(func() {})
			followers[i].Take()
		}
		write(t, store, func(x *state.Txn) { x.Put(&mesh.Peer{NodeID: "new", PublicKey: "k"}) })
		time.Sleep(time.Second)
		rows := 0
		messages := map[*msg.CatalogUpdate]bool{}
		for _, w := range followers {
			for _, u := range w.Take() {
				rows += rowsOf(u)
				messages[u] = true
			}
		}
		if rows != nodes || len(messages) != 1 {
			t.Errorf("%d rows in %d messages", rows, len(messages))
		}
	})
}
