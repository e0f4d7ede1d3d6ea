package bridge

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

func newKey(t *testing.T) wgtypes.Key {
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// meshOf returns the update for a machine with the block 10.208.1.0/24. Nothing answers at its peers.
func meshOf(t *testing.T, peers ...string) *plugins.MeshUpdate {
	u := &plugins.MeshUpdate{Full: true, MeshSettings: plugins.MeshSettings{
		Range: netip.MustParsePrefix("10.208.0.0/12"), Blocks: []netip.Prefix{netip.MustParsePrefix("10.208.1.0/24")}, InUse: true,
		Address: netip.MustParseAddr("192.0.2.1"), Port: 4650, PrivateKey: newKey(t).String(),
	}}
	for _, block := range peers {
		u.Peers = append(u.Peers, plugins.MeshPeer{
			ID: block, PublicKey: newKey(t).PublicKey().String(), Endpoint: netip.MustParseAddrPort("192.0.2.2:4650"),
			Blocks: []netip.Prefix{netip.MustParsePrefix(block)}, MTU: 1300,
		})
	}
	return u
}

func syncMesh(t *testing.T, d *Driver, u *plugins.MeshUpdate) *plugins.MeshStatus {
	t.Helper()
	status, err := d.SyncMesh(t.Context(), u)
	if err != nil || status.Problem != "" {
		t.Fatalf("%+v, %v", status, err)
	}
	return status
}

func hasLines(t *testing.T, text string, want map[string]bool) {
	t.Helper()
	for words, present := range want {
		if strings.Contains(text, words) != present {
			t.Errorf("%q should be there: %t\n%s", words, present, text)
		}
	}
}

func TestANetworkWaitsForTheNextBlock(t *testing.T) {
	d, _ := online(t)
	u := meshOf(t)
	t.Cleanup(func() { syncMesh(t, d, &plugins.MeshUpdate{Full: true}) })
	syncMesh(t, d, u)
	d.mu.Lock()
	var taken []string
	for addr := d.addressFor("", u.Blocks); addr.IsValid(); addr = d.addressFor("", u.Blocks) {
		taken = append(taken, addr.String())
		d.networks[addr.String()] = &network{record: &record{Address: addr}}
	}
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		for _, id := range taken {
			delete(d.networks, id)
		}
	}()

	impatient, cancel := context.WithTimeout(t.Context(), 2*leasePoll)
	defer cancel()
	if _, err := d.Attach(impatient, &plugins.NetworkRequest{ID: "a"}); !plugins.IsRecoverable(err) && !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without a block: %v", err)
	}
	var leasing sync.WaitGroup
	defer leasing.Wait()
	leasing.Go(func() {
		time.Sleep(2 * leasePoll)
		u.Blocks = append(u.Blocks, netip.MustParsePrefix("10.208.7.0/24"))
		if _, err := d.SyncMesh(t.Context(), u); err != nil {
			t.Error(err)
		}
	})
	if got := attach(t, d, "a").Address; got != "10.208.7.2" {
		t.Errorf("got %s", got)
	}
}

func TestAddressesOutliveABoot(t *testing.T) {
	d, _ := online(t)
	dir, u := t.TempDir(), meshOf(t)
	d.loadKept(dir)
	old := attach(t, d, "old")
	t.Cleanup(func() { syncMesh(t, d, &plugins.MeshUpdate{Full: true}) })
	had := map[string]string{"old": syncMesh(t, d, u).Aliases[netip.MustParseAddr(old.Address)].String()}
	for _, id := range []string{"a", "b", "gone"} {
		had[id] = attach(t, d, id).Address
	}
	if err := d.Detach(t.Context(), "gone"); err != nil {
		t.Fatal(err)
	}
	had["new"] = had["gone"]

	booted := &Driver{}
	booted.loadKept(dir)
	for _, id := range []string{"new", "b", "old", "a"} {
		if got := booted.addressFor(id, u.Blocks).String(); got != had[id] {
			t.Errorf("%s gets %s, want %s", id, got, had[id])
		}
	}
}

func TestATunnelKeepsItsPortIfTheNextIsTaken(t *testing.T) {
	d, _ := online(t)
	u := meshOf(t, "10.208.2.0/24")
	t.Cleanup(func() { syncMesh(t, d, &plugins.MeshUpdate{Full: true}) })
	syncMesh(t, d, u)
	taken, err := net.ListenPacket("udp", ":4651")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	u.Port = 4651
	if status, err := d.SyncMesh(t.Context(), u); err != nil || !strings.Contains(status.Problem, "another program uses UDP port 4651") {
		t.Errorf("%+v, %v", status, err)
	}
	if old, err := net.ListenPacket("udp", ":4650"); err == nil {
		old.Close()
		t.Error("the tunnel has given up its port")
	}
}

// TestMeshOnOneMachine has networks from before and after the machine has joined.
func TestMeshOnOneMachine(t *testing.T) {
	d, other := online(t)
	shell(t, strictRules)
	old := attach(t, d, "old")
	t.Cleanup(func() { syncMesh(t, d, &plugins.MeshUpdate{Full: true}) })
	syncMesh(t, d, meshOf(t))
	hasLines(t, run(t, "ip", "route"), map[string]bool{"stwg-": false, "blackhole": false})

	status := syncMesh(t, d, meshOf(t, "10.208.2.0/24"))
	a, b := attach(t, d, "a", port(8080, 80)), attach(t, d, "b")
	alias := status.Aliases[netip.MustParseAddr(old.Address)].String()
	if alias != "10.208.1.2" || a.Address != "10.208.1.3" || status.MTU != 1420 {
		t.Fatalf("%+v and %+v", status, a)
	}
	suite.Greet(t, old.Path, 80, "old")
	suite.Greet(t, a.Path, 80, "a")
	suite.Greet(t, other, 90, "other")
	offer(t, d, service(1, a.Address+":80"))
	works := func() {
		t.Helper()
		wants(t, b.Path, a.Address+":80", "a "+b.Address)
		wants(t, b.Path, "240.96.0.1:80", "a "+b.Address)
		wants(t, a.Path, "240.96.0.1:80", "a "+a.Gateway)
		wants(t, old.Path, a.Address+":80", "a "+old.Address)
		wants(t, b.Path, old.Address+":80", "old "+b.Address)
		wants(t, b.Path, "192.0.2.2:90", "other 192.0.2.1")
		wants(t, other, "192.0.2.1:8080", "a 192.0.2.2")
		resolves(t, b.Path, plugins.BridgeResolver, "s1", "240.96.0.1")
		if _, err := quickly(other, a.Address+":80"); err == nil {
			t.Error("a machine outside the network reaches an instance")
		}
	}
	works()
	wants(t, b.Path, alias+":80", "old "+b.Address)

	t.Log("the rules survive being saved and loaded, and routes are repaired")
	before, load := listing(t), save(t)
	run(t, "sh", "-ec", load+"; ip route flush root 10.208.0.0/12; ip link del "+d.mesh.tunnel.Name())
	if after := listing(t); after != before {
		t.Errorf("before\n%s\nafter\n%s", before, after)
	}
	d.reconcile()
	d.repairMesh()
	works()
	hasLines(t, run(t, "ip", "route"), map[string]bool{"blackhole 10.208.0.0/12": true, "10.208.0.0/12 dev stwg-": true, "mtu 1300": true})

	t.Log("without the network its instances keep their addresses")
	syncMesh(t, d, &plugins.MeshUpdate{Full: true})
	works()
	hasLines(t, run(t, "ip", "route")+listing(t), map[string]bool{"stwg-": false, "blackhole": false})
}

func TestMeshRefusals(t *testing.T) {
	d, _ := online(t)
	t.Cleanup(func() { syncMesh(t, d, &plugins.MeshUpdate{Full: true}) })
	u := meshOf(t, "10.208.2.0/24")
	u.Range = netip.MustParsePrefix("192.0.0.0/16")
	if _, err := d.SyncMesh(t.Context(), u); err == nil || !strings.Contains(err.Error(), "route to 192.0.2.0/24 over lan0") {
		t.Errorf("a range that hides a route: %v", err)
	}
	suite.Greet(t, "/proc/thread-self/ns/net", 4650, "another program")
	if status, err := d.SyncMesh(t.Context(), meshOf(t, "10.208.2.0/24")); err != nil ||
		!strings.Contains(status.Problem, "another program uses UDP port 4650") {
		t.Errorf("a port that is taken: %+v, %v", status, err)
	}
}

func TestAddressesOfBlocks(t *testing.T) {
	d := New(t.TempDir())
	blocks := []netip.Prefix{netip.MustParsePrefix("10.208.7.0/24"), netip.MustParsePrefix("10.208.1.0/24")}
	take := func() string {
		addr := d.nextInBlocks(blocks, d.addresses())
		d.networks[addr.String()] = &network{record: &record{Address: addr}}
		return addr.String()
	}
	first := take()
	delete(d.networks, first)
	var rest []string
	for range 2*253 + 1 {
		rest = append(rest, take())
	}
	got := strings.Join([]string{first, rest[0], rest[251], rest[252], rest[504], rest[505], rest[506]}, " ")
	if want := "10.208.1.2 10.208.1.3 10.208.1.254 10.208.7.2 10.208.7.254 10.208.1.2 invalid IP"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestAClosedTunnelIsNamedWithoutTheAgent(t *testing.T) {
	d, _ := online(t)
	t.Cleanup(func() { syncMesh(t, d, &plugins.MeshUpdate{Full: true}) })
	syncMesh(t, d, meshOf(t, "10.208.2.0/24"))
	own(t, "iifname != steppe0 reject")
	f, err := Trial(t.Context(), "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	hasLines(t, f.Description+remarksOf(f), map[string]bool{"Healthy": true, "--add-interface=stwg-+": true})
}
