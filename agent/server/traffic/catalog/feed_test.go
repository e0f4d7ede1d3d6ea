package catalog

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func write(t *testing.T, store *state.Store, change func(*state.Txn)) {
	x := store.Begin(store.Snapshot().Index() + 1)
	if err := x.Do(func() error { change(x); return nil }); err != nil {
		t.Fatal(err)
	}
	x.Publish()
}

func instance(id, port int) *model.ServiceRegistration {
	return &model.ServiceRegistration{Namespace: "default", ServiceName: "web", ID: fmt.Sprint(id), Port: port}
}

// Followers end with the state's catalogue, however seldom they read.
func TestFollowersAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, dice := state.New(), rand.New(rand.NewPCG(1, 1))
		feed := NewFeed(store)
		go feed.Run(t.Context())
		var reads []func() map[string]int
		for range 3 {
			w, ports := feed.Follow(func() {}), map[string]int{}
			reads = append(reads, func() map[string]int {
				for _, u := range w.Take() {
					if u.Full {
						clear(ports)
					}
					for _, e := range u.Endpoints {
						ports[e.ID] = e.Port
						if e.Removed {
							delete(ports, e.ID)
						}
					}
				}
				return ports
			})
		}
		want := map[string]int{}
		for step := range 100 {
			write(t, store, func(x *state.Txn) {
				for range 1 << dice.IntN(13) {
					r := instance(dice.IntN(2*partRows), step)
					x.Put(r)
					if dice.IntN(3) > 0 {
						want[r.ID] = step
					} else {
						x.Delete(r)
						delete(want, r.ID)
					}
				}
			})
			time.Sleep(time.Duration(dice.IntN(4)) * time.Millisecond)
			for i, read := range reads {
				if step%(1+i*i*12) == 0 {
					read()
				}
			}
		}
		time.Sleep(time.Second)
		for i, read := range reads {
			if got := read(); !maps.Equal(got, want) {
				t.Errorf("follower %d has %d endpoints that differ from the state's %d", i, len(got), len(want))
			}
		}
	})
}

func TestWithdrawnWaitsForEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := state.New()
		node := func(id, status string) *model.Node {
			return &model.Node{ID: id, Status: status, StatusUpdatedAt: time.Now().Unix()}
		}
		write(t, store, func(x *state.Txn) {
			x.Put(node("a", model.NodeStatusReady))
			x.Put(node("b", model.NodeStatusReady))
			x.Put(node("c", model.NodeStatusDown))
			x.Put(instance(1, 80))
		})
		var servers [2]*rpc.Server
		var confirm [2]func(draining ...string)
		for i := range servers {
			feed := NewFeed(store)
			go feed.Run(t.Context())
			servers[i] = rpc.NewServer(rpc.Config{Logger: slog.Default()})
			feed.Register(servers[i], func() []rpc.Caller { return []rpc.Caller{servers[1-i].Caller()} }, time.Now)
			w := feed.Follow(func() {})
			confirm[i] = func(draining ...string) {
				w.Take()
				w.Confirm(store.Snapshot().Index(), draining...)
			}
			confirm[i]()
		}
		expect := func(done, restarting bool) {
			t.Helper()
			time.Sleep(time.Second)
			got, err := msg.CatalogWithdrawn.Call(t.Context(), servers[0].Caller(), &msg.WithdrawnRequest{AllocID: "a", IDs: []string{"1"}})
			if err != nil || got.Done != done || got.Restarting != restarting {
				t.Fatalf("%+v, %v", got, err)
			}
		}
		write(t, store, func(x *state.Txn) { x.Delete(instance(1, 80)) })
		expect(false, false)
		confirm[0]()
		expect(false, false)
		confirm[1]("1") // its ingress still has a request in flight
		expect(false, false)
		confirm[1]("2")
		expect(true, false)
		write(t, store, func(x *state.Txn) { x.Put(node("c", model.NodeStatusAway)) })
		expect(false, true)
		time.Sleep(restartTime)
		expect(true, false)
	})
}
