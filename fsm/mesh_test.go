package fsm_test

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/mesh"
)

func meshKey(i int) string { return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%032d", i)) }

func setMesh(mode, addresses string) *fsm.SetMesh {
	return &fsm.SetMesh{Config: mesh.Config{Mode: mode, Range: addresses, Port: mesh.DefaultPort}}
}

func joinMesh(node, blocks int) *fsm.JoinMesh {
	return &fsm.JoinMesh{Peer: mesh.Peer{NodeID: testNode(node).ID, PublicKey: meshKey(node), Address: "192.0.2.1", MTU: 1420}, Blocks: blocks}
}

// meshMachine has a network that is on, and nodes from 0 on that a token has admitted.
func meshMachine(t testing.TB, addresses string, nodes int) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelMesh}, setMesh(mesh.On, addresses))
	m.must(&fsm.CreateJoinTokens{Tokens: []join.Token{{ID: "t", Digest: "t", Role: join.Client, ExpireTime: 1 << 62}}})
	for i := range nodes {
		m.must(&fsm.JoinAgent{Digest: "t", Agent: join.Agent{ID: testNode(i).ID, Key: "k"}}, &fsm.RegisterNode{Node: testNode(i)})
	}
	return m
}

func (d draw) networking() fsm.Body {
	if d.count(2) == 0 {
		return setMesh(d.of(mesh.On, mesh.On, mesh.Trial, mesh.Off), d.of("10.8.0.0/22", "10.8.0.0/22", "10.9.0.0/23"))
	}
	c := joinMesh(d.count(5), d.count(2))
	c.Peer.NodeID = d.node()
	return c
}

// checkMesh checks that every peer is a node that may take part, and that no block or key has two owners.
func checkMesh(t *rapid.T, s *state.Snapshot) {
	owners := map[string]string{}
	for p := range s.MeshPeers() {
		if joined := s.Joined(p.NodeID); s.Node(p.NodeID) == nil || joined != nil && joined.Revoked {
			t.Fatalf("node %s is gone or revoked, and still in the network", p.NodeID)
		}
		if len(p.Blocks) == 0 || s.MeshPeerByKey(p.PublicKey) != p {
			t.Fatalf("%+v has no block, or shares its key", p)
		}
		for _, block := range p.Blocks {
			if owners[block] != "" || !s.MeshConfig().Prefix().Overlaps(netip.MustParsePrefix(block)) {
				t.Fatalf("block %s of %s is outside of the range, or belongs to %q", block, p.NodeID, owners[block])
			}
			owners[block] = p.NodeID
		}
	}
}

// A node keeps its blocks until it leaves or the range changes, and is refused more only if there are none.
func TestMeshLeases(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		d := draw{rt}
		m := meshMachine(t, "10.8.0.0/22", 5)
		for range 40 {
			node := d.count(4)
			id := testNode(node).ID
			bodies := []fsm.Body{
				joinMesh(node, d.count(3)), joinMesh(node, 1), joinMesh(node, 1),
				setMesh(d.of(mesh.On, mesh.On, mesh.Off), d.of("10.8.0.0/22", "10.8.0.0/22", "10.9.0.0/23")),
				&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: id, Status: model.NodeStatusDown}}},
				&fsm.RegisterNode{Node: testNode(node)}, &fsm.Collect{Nodes: []string{id}},
				&fsm.DeregisterNodes{NodeIDs: []string{id}}, &fsm.RevokeAgent{ID: id},
			}
			body := bodies[d.count(len(bodies)-1)]
			before := m.snap()
			err := m.apply(body)[0].Err
			checkMesh(rt, m.snap())
			leased := checkLeasesStay(rt, before, m.snap())
			c, joins := body.(*fsm.JoinMesh)
			switch {
			case joins && err == nil && len(m.snap().MeshPeer(id).Blocks) < c.Blocks:
				rt.Fatalf("%+v lacks blocks", m.snap().MeshPeer(id))
			case joins && err != nil && strings.Contains(err.Error(), "used up") && leased+max(c.Blocks, 1) <= before.MeshConfig().Capacity():
				rt.Fatalf("%d blocks are leased: %v", leased, err)
			}
		}
	})
}

// checkLeasesStay returns the number of blocks that were leased before.
func checkLeasesStay(t *rapid.T, before, after *state.Snapshot) (leased int) {
	for p := range before.MeshPeers() {
		leased += len(p.Blocks)
		if after.Node(p.NodeID) == nil || after.Joined(p.NodeID).Revoked || after.MeshConfig().Range != before.MeshConfig().Range {
			continue
		}
		if now := after.MeshPeer(p.NodeID); now == nil || len(now.Blocks) < len(p.Blocks) || !slices.Equal(now.Blocks[:len(p.Blocks)], p.Blocks) {
			t.Fatalf("%+v became %+v", p, now)
		}
	}
	return leased
}

func TestMeshRefusals(t *testing.T) {
	m := meshMachine(t, "10.8.0.0/23", 4)
	m.must(joinMesh(0, 1), &fsm.RevokeAgent{ID: testNode(3).ID}, &fsm.SettleAddresses{Range: "10.99.0.0/16"})
	peer := func(change func(*mesh.Peer)) fsm.Body {
		c := joinMesh(1, 1)
		change(&c.Peer)
		return c
	}
	aliases := func(all map[string]string) fsm.Body { return peer(func(p *mesh.Peer) { p.Aliases = all }) }
	for want, body := range map[string]fsm.Body{
		"not 32 bytes":          peer(func(p *mesh.Peer) { p.PublicKey = "AAAA" }),
		"in base64":             peer(func(p *mesh.Peer) { p.PublicKey = meshKey(0) + "\n" }),
		"has the same key":      peer(func(p *mesh.Peer) { p.PublicKey = meshKey(0) }),
		"its advertise block":   peer(func(p *mesh.Peer) { p.Address = "0.0.0.0" }),
		"behind NAT":            peer(func(p *mesh.Peer) { p.NAT = "host" }),
		"an MTU of 0":           peer(func(p *mesh.Peer) { p.MTU = 0 }),
		"not an IPv4 address":   aliases(map[string]string{"::1": "10.8.1.2"}),
		`alias "10.8.0.2"`:      aliases(map[string]string{"172.26.64.2": "10.8.0.2"}),
		`alias "10.8.1.1"`:      aliases(map[string]string{"172.26.64.2": "10.8.1.1"}),
		`alias "10.8.1.255"`:    aliases(map[string]string{"172.26.64.2": "10.8.1.255"}),
		"used twice":            aliases(map[string]string{"172.26.64.2": "10.8.1.2", "172.26.64.3": "10.8.1.2"}),
		"a wider -range":        joinMesh(1, 2),
		"at most 16 blocks":     joinMesh(1, 17),
		"is revoked":            joinMesh(3, 1),
		"is not registered":     joinMesh(9, 1),
		"network disable first": setMesh(mesh.On, "10.9.0.0/16"),
		"the service_range":     setMesh(mesh.On, "10.96.0.0/12"),
		"range 10.8.0.0/23":     &fsm.SettleAddresses{Range: "10.8.0.0/16", Renumber: true},
		"from /8 to /23":        setMesh(mesh.Off, "10.8.0.0/24"),
		`write "10.8.0.0/16"`:   setMesh(mesh.Off, "10.8.1.0/16"),
		"not an IPv4 range":     setMesh(mesh.Off, "fd00::/16"),
		"special meaning":       setMesh(mesh.Off, "127.0.0.0/16"),
		"bridges":               setMesh(mesh.Off, "172.16.0.0/12"),
		"mode is":               setMesh("maybe", "10.8.0.0/23"),
		"port is":               &fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Port: 65536}},
		"MTU is":                &fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Port: 1, MTU: 575}},
		"somebody else":         &fsm.SetMesh{Config: setMesh(mesh.Off, "10.8.0.0/23").Config, CAS: true},
	} {
		if err := m.apply(body)[0].Err; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	m.must(aliases(map[string]string{"172.26.64.2": "10.8.1.2", "172.26.64.3": "10.8.1.254"}), setMesh(mesh.Off, "10.8.0.0/23"))
	if err := m.apply(joinMesh(0, 1))[0].Err; model.CodeOf(err) != model.CodeConflict {
		t.Errorf("a join while the network is off: %v", err)
	}
}

func TestMeshWritesOnlyChanges(t *testing.T) {
	m := meshMachine(t, mesh.DefaultRange, 1)
	m.must(joinMesh(0, 2))
	before := m.snap().Hash()
	m.must(joinMesh(0, 1), setMesh(mesh.On, mesh.DefaultRange))
	if m.snap().Hash() != before {
		t.Error("the state has changed")
	}
}

func TestRestoreBringsNoRevokedPeerBack(t *testing.T) {
	m := meshMachine(t, mesh.DefaultRange, 2)
	m.must(joinMesh(0, 1), joinMesh(1, 1))
	old := m.restored()
	m.must(&fsm.RevokeAgent{ID: testNode(0).ID})
	fsm.KeepTrust(old.Store(), m.snap())
	if peers := slices.Collect(old.snap().MeshPeers()); len(peers) != 1 || peers[0].NodeID != testNode(1).ID {
		t.Errorf("%+v", peers)
	}
}

// BenchmarkJoinMesh measures a node's first join, which leases a block, and its removal.
func BenchmarkJoinMesh(b *testing.B) {
	for _, nodes := range []int{100, 1000, 10000} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			m := meshMachine(b, "10.0.0.0/10", nodes)
			for i := range nodes {
				m.must(joinMesh(i, 1))
			}
			last := testNode(nodes)
			for b.Loop() {
				m.must(&fsm.RegisterNode{Node: last}, joinMesh(nodes, 1), &fsm.DeregisterNodes{NodeIDs: []string{last.ID}})
			}
		})
	}
}
