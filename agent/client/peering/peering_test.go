package peering

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/plugins"
)

var on = &mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}

func peer(n int, nat string) *mesh.Peer {
	return &mesh.Peer{NodeID: fmt.Sprint(n), PublicKey: "key", Address: fmt.Sprint("192.0.2.", n), NAT: nat, Blocks: []string{fmt.Sprintf("10.208.%d.0/24", n)}}
}

func rows(peers ...*mesh.Peer) map[string]*mesh.Peer {
	out := map[string]*mesh.Peer{}
	for _, p := range peers {
		out[p.NodeID] = p
	}
	return out
}

func summary(u *plugins.MeshUpdate) string {
	parts := []string{map[bool]string{true: "full", false: "change"}[u.Full]}
	for _, p := range u.Peers {
		switch {
		case p.Via != "":
			parts = append(parts, p.ID+" via "+p.Via)
		case p.Endpoint.IsValid():
			parts = append(parts, p.ID+" at "+p.Endpoint.Addr().String())
		default:
			parts = append(parts, p.ID+" calls")
		}
	}
	return strings.Join(append(parts, u.Removed...), ", ")
}

func TestWaysToPeers(t *testing.T) {
	all := rows(peer(1, ""), peer(2, ""), peer(3, "198.51.100.1"), peer(4, "198.51.100.1"), peer(5, "198.51.100.2"))
	expect := func(table *table, c *Change, want string) {
		t.Helper()
		table.apply(c)
		if got := summary(table.update(false)); got != want {
			t.Errorf("node %s: %s, want %s", table.id, got, want)
		}
	}
	public, hidden := newTable("2", on), newTable("3", on)
	expect(public, &Change{Peers: all}, "full, 1 at 192.0.2.1, 3 calls, 4 calls, 5 calls")
	expect(hidden, &Change{Peers: all}, "full, 1 at 192.0.2.1, 2 at 192.0.2.2, 4 at 192.0.2.4, 5 via 1")
	down := &Change{Down: map[string]bool{"1": true}}
	expect(public, down, "change")
	expect(hidden, down, "full, 1 at 192.0.2.1, 2 at 192.0.2.2, 4 at 192.0.2.4, 5 via 2")
	expect(public, &Change{Peers: map[string]*mesh.Peer{"5": nil, "6": peer(6, ""), "1": peer(1, "")}}, "change, 6 at 192.0.2.6, 5")
}

// TestJoinCostsOneRow: a node that joins a large network is one peer for each plugin.
func TestJoinCostsOneRow(t *testing.T) {
	table := newTable("0", on)
	table.apply(&Change{Peers: rows(peer(0, ""))})
	table.update(false)
	sent := 0
	for n := 1; n < 1000; n++ {
		table.apply(&Change{Peers: rows(peer(n, ""))})
		sent += len(table.update(false).Peers)
	}
	if sent != 999 {
		t.Errorf("999 nodes have joined, and the plugin was sent %d", sent)
	}
}

// world is the plugin and the servers of node 1.
type world struct {
	plugins.Network
	plugins.MeshProvider
	sync.Mutex
	refusal error
	needed  int
	joins   []string
	last    mesh.Peer
	closed  map[string]bool
}

func (w *world) SyncMesh(context.Context, *plugins.MeshUpdate) (*plugins.MeshStatus, error) {
	w.Lock()
	defer w.Unlock()
	if w.refusal != nil {
		return nil, w.refusal
	}
	return &plugins.MeshStatus{MTU: 1420, Needed: w.needed}, nil
}

func (w *world) ProbeMesh(_ context.Context, ids []string) (links []plugins.MeshLink, err error) {
	w.Lock()
	defer w.Unlock()
	for _, id := range ids {
		links = append(links, plugins.MeshLink{ID: id, RoundTrip: map[bool]time.Duration{false: time.Millisecond}[w.closed[id]]})
	}
	return links, nil
}

func TestTunnelsThatKeepFailingAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{}
		n := w.node(t.TempDir())
		n.Apply(t.Context(), &Change{Full: true, Config: on, Peers: rows(peer(0, ""), peer(1, ""), peer(2, ""), peer(3, "")), Down: map[string]bool{"3": true}})
		go n.Watch(t.Context())
		time.Sleep(time.Second)
		for i, step := range [][2]string{{"0 3", ""}, {"0 2 3", "0"}, {"0 2 3", "2,0"}, {"3", ""}} {
			w.Lock()
			w.closed = map[string]bool{}
			for _, id := range strings.Fields(step[0]) {
				w.closed[id] = true
			}
			w.Unlock()
			time.Sleep(watchInterval)
			if got := n.Unreached(); got != step[1] {
				t.Errorf("step %d: got %q, want %q", i, got, step[1])
			}
		}
	})
}

func (w *world) node(dir string) *Node {
	return New(Config{
		NodeID: "1", KeyFile: filepath.Join(dir, "key"), Address: netip.MustParseAddr("192.0.2.1"),
		ProblemChanged: func() {}, Logger: slog.New(slog.DiscardHandler),
		Plugin: func(context.Context) (plugins.Network, <-chan struct{}, error) { return w, nil, nil },
		Observe: func(context.Context, *msg.MeshObserveRequest) (*msg.MeshObserveResponse, error) {
			return &msg.MeshObserveResponse{Address: "198.51.100.1"}, nil
		},
		Join: func(_ context.Context, p mesh.Peer, blocks int) error {
			w.Lock()
			defer w.Unlock()
			w.last = p
			w.joins = append(w.joins, fmt.Sprint(blocks, " behind ", p.NAT))
			return nil
		},
	})
}

func TestJoining(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, dir := &world{refusal: errors.New("it overlaps")}, t.TempDir()
		n := w.node(dir)
		go n.Run(t.Context())
		expect := func(why string, after time.Duration, joins, problem string, then func()) {
			t.Helper()
			time.Sleep(after + time.Millisecond)
			w.Lock()
			defer w.Unlock()
			if got := strings.Join(w.joins, "; "); got != joins || n.Problem() != problem {
				t.Fatalf("%s: joined with %q and has the problem %q", why, got, n.Problem())
			}
			w.joins = nil
			then()
		}
		n.Apply(t.Context(), &Change{Full: true, Config: on})
		expect("a refused range", time.Minute, "", "it overlaps", func() { w.refusal = nil })
		var row mesh.Peer
		expect("a free range", checkInterval, "1 behind 198.51.100.1", "", func() { row = w.last })

		waited := make(chan time.Time)
		go func() {
			n.Await(t.Context())
			waited <- time.Now()
		}()
		time.Sleep(time.Second)
		row.NodeID, row.Blocks = "1", []string{"10.208.1.0/24"}
		n.Apply(t.Context(), &Change{Peers: rows(&row)})
		if leased := time.Now(); !(<-waited).Equal(leased) {
			t.Error("a new network has not waited for the block")
		}
		expect("nothing new", time.Minute, "", "", func() { w.needed = mesh.BlockSize - spareAddresses })
		n.Wake()
		expect("a block that is nearly full", 0, "2 behind 198.51.100.1", "", func() {})

		for _, id := range []string{"1", "2"} {
			if again, err := loadKey(filepath.Join(dir, "key"), id); err != nil || (again.public == row.PublicKey) != (id == "1") {
				t.Errorf("node %s gets the wrong key: %v", id, err)
			}
		}
	})
}
