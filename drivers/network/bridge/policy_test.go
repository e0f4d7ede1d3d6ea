package bridge

import (
	"errors"
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

func syncPolicy(t *testing.T, d *Driver, u plugins.PolicyUpdate) {
	t.Helper()
	if err := d.SyncPolicy(t.Context(), &u); err != nil {
		t.Fatal(err)
	}
}

func isDropped(t *testing.T, path string, addrs ...string) {
	t.Helper()
	for _, addr := range addrs {
		var timeout net.Error
		if _, err := quickly(path, addr); !errors.As(err, &timeout) || !timeout.Timeout() {
			t.Errorf("%s from %s: %v, want no answer", addr, path, err)
		}
	}
}

func setOf(networks ...*plugins.NetworkStatus) []netip.Addr {
	var set []netip.Addr
	for _, n := range networks {
		set = append(set, netip.MustParseAddr(n.Address))
	}
	return set
}

var port80 = []plugins.PortRange{{Protocol: unix.IPPROTO_TCP, First: 80, Last: 80}, {Protocol: unix.IPPROTO_UDP, First: 79, Last: 80}}

// dialsAs reports whether a user of the machine can connect to an address.
func dialsAs(user, group int, addr string) bool {
	done := make(chan bool)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with its user
		_ = unix.Setfsgid(group)
		_ = unix.Setfsuid(user)
		c, err := net.DialTimeout("tcp4", addr, 300*time.Millisecond)
		if err == nil {
			c.Close()
		}
		done <- err == nil
	}()
	return <-done
}

// TestInboundGuard has neighbours with addresses of the bridge, and of the cluster's network.
func TestInboundGuard(t *testing.T) {
	tier.CI(t)
	for _, joined := range []bool{false, true} {
		t.Run(map[bool]string{false: "bridged", true: "routed"}[joined], func(t *testing.T) {
			d, other := online(t)
			t.Cleanup(func() {
				syncPolicy(t, d, plugins.PolicyUpdate{})
				syncMesh(t, d, &plugins.MeshUpdate{Full: true})
			})
			if joined {
				syncMesh(t, d, meshOf(t, "10.208.2.0/24"))
			}
			web, evil := attach(t, d, "web"), attach(t, d, "evil")
			suite.Greet(t, web.Path, 80, "web")
			wants(t, evil.Path, web.Address+":80", "web "+evil.Address)
			guards := []plugins.Guard{{ID: "db", Inbound: &plugins.Filter{Rules: []plugins.FilterRule{{Set: 1, Ports: port80}}}, Routed: []uint16{81}}}
			syncPolicy(t, d, plugins.PolicyUpdate{Guards: guards, Sets: [][]netip.Addr{setOf(web)}})
			db, sidecar := attach(t, d, "db.main", port(8080, 80)), attach(t, d, "db.side")
			suite.Greet(t, db.Path, 80, "db")
			suite.Greet(t, db.Path, 81, "db")
			offer(t, d, service(1, db.Address+":80"))

			wants(t, web.Path, db.Address+":80", "db "+web.Address)
			wants(t, sidecar.Path, db.Address+":81", "db "+sidecar.Address)
			wants(t, db.Path, web.Address+":80", "web "+db.Address)
			wants(t, evil.Path, web.Address+":80", "web "+evil.Address)
			isDropped(t, web.Path, db.Address+":81")
			isDropped(t, other, "192.0.2.1:8080")
			isDropped(t, evil.Path, db.Address+":80", "240.96.0.1:80", "192.0.2.1:8080")
			if !dialsAs(0, 0, db.Address+":80") || !dialsAs(plugins.IngressUser, 0, db.Address+":81") || dialsAs(65534, 0, db.Address+":80") {
				t.Error("of the machine's users, root and the ingress should reach it, and no other")
			}
			if dialsAs(plugins.IngressUser, 0, db.Address+":80") || dialsAs(0, plugins.ErrandGroup, db.Address+":80") {
				t.Error("the ingress reaches a port without a route, or root does on a job's errand")
			}
			if in, out, _ := d.Refused(t.Context(), "db"); in != 8 || out != 0 {
				t.Errorf("%d and %d were refused, want 8 and 0", in, out)
			}

			t.Log("a neighbour cannot go past the machine")
			if err := suite.Within(evil.Path, func() error { return addNeighbour(netip.MustParseAddr(db.Address)) }); err != nil {
				t.Fatal(err)
			}
			isDropped(t, evil.Path, db.Address+":80")

			t.Log("a new member, and an open connection of a former one")
			var conn net.Conn
			if err := suite.Within(web.Path, func() (err error) {
				conn, err = net.Dial("udp4", db.Address+":80")
				return err
			}); err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			answers := func(patience time.Duration) bool {
				_, _ = conn.Write([]byte("?"))
				_ = conn.SetReadDeadline(time.Now().Add(patience))
				_, err := conn.Read(make([]byte, 64))
				return err == nil
			}
			before := answers(10 * time.Second)
			late := attach(t, d, "late")
			syncPolicy(t, d, plugins.PolicyUpdate{Guards: guards, Sets: [][]netip.Addr{setOf(late)}})
			if after := answers(300 * time.Millisecond); !before || after {
				t.Errorf("it was answered before the change: %t, and after it: %t", before, after)
			}
			wants(t, late.Path, db.Address+":80", "db "+late.Address)
		})
	}
}

// Guards come and go without a new table, and the result is what a repair would install.
func TestGuardsAreAmended(t *testing.T) {
	tier.CI(t)
	d, other := online(t)
	t.Cleanup(func() { syncPolicy(t, d, plugins.PolicyUpdate{}) })
	inbound := &plugins.Filter{Rules: []plugins.FilterRule{{Set: 1}, {Machines: true}}}
	u := plugins.PolicyUpdate{Guards: []plugins.Guard{{ID: "db", Inbound: inbound}}, Sets: [][]netip.Addr{nil}, Locals: [][]string{{"db", "web"}}}
	syncPolicy(t, d, u)
	db, evil := attach(t, d, "db", port(8080, 80)), attach(t, d, "evil")
	suite.Greet(t, db.Path, 80, "db")
	u.Guards = append(u.Guards, plugins.Guard{ID: "web", Inbound: inbound})
	syncPolicy(t, d, u)
	web := attach(t, d, "web")
	suite.Greet(t, web.Path, 80, "web")
	wants(t, web.Path, db.Address+":80", "db "+web.Address)
	wants(t, other, "192.0.2.1:8080", "db 192.0.2.2")
	isDropped(t, evil.Path, db.Address+":80", web.Address+":80")
	if !dialsAs(65534, 0, db.Address+":80") || dialsAs(plugins.IngressUser, 0, db.Address+":80") || dialsAs(0, plugins.ErrandGroup, db.Address+":80") {
		t.Error("the machine's users should reach it, but neither the ingress nor an errand")
	}
	u.Guards = u.Guards[:1]
	syncPolicy(t, d, u)
	wants(t, evil.Path, web.Address+":80", "web "+evil.Address)
	if in, _, _ := d.Refused(t.Context(), "db"); in != 1 {
		t.Errorf("%d were refused, want 1", in)
	}
	if repaired := d.repairPolicy(); repaired != nil {
		t.Errorf("the table is not as it should be: %v", repaired)
	}
}

// addNeighbour has the calling thread's network send the packets for an address straight to its owner.
func addNeighbour(addr netip.Addr) error {
	link, err := netlink.LinkByName(containerLink)
	if err != nil {
		return err
	}
	index := link.Attrs().Index
	return errors.Join(
		netlink.RouteAdd(&netlink.Route{LinkIndex: index, Dst: ipnet.From(addr, 32), Scope: netlink.SCOPE_LINK}),
		netlink.NeighSet(&netlink.Neigh{LinkIndex: index, IP: addr.AsSlice(), HardwareAddr: macAddress(addr), State: netlink.NUD_PERMANENT}))
}

func TestOutboundGuard(t *testing.T) {
	tier.CI(t)
	d, other := online(t)
	t.Cleanup(func() { syncPolicy(t, d, plugins.PolicyUpdate{}) })
	app, db := attach(t, d, "app", port(8080, 80)), attach(t, d, "db")
	for _, path := range []string{app.Path, db.Path, other, netns.Thread} {
		suite.Greet(t, path, 80, "it")
	}
	offer(t, d, service(1, db.Address+":80"))
	allow := func(rules ...plugins.FilterRule) {
		syncPolicy(t, d, plugins.PolicyUpdate{Guards: []plugins.Guard{{ID: "app", Outbound: &plugins.Filter{Rules: rules}}}, Sets: [][]netip.Addr{setOf(db)}})
	}
	allow()
	isDropped(t, app.Path, "192.0.2.2:80", "192.0.2.1:80", "240.96.0.1:80")
	resolves(t, app.Path, plugins.BridgeResolver, "s1", "240.96.0.1")
	wants(t, other, "192.0.2.1:8080", "it 192.0.2.2")
	stale := save(t)

	allow(plugins.FilterRule{Set: 1},
		plugins.FilterRule{Range: netip.MustParsePrefix("192.0.2.0/24"), Except: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}, Ports: port80})
	works := func() {
		t.Helper()
		wants(t, app.Path, "192.0.2.2:80", "it 192.0.2.1")
		wants(t, app.Path, "240.96.0.1:80", "it "+app.Gateway)
		isDropped(t, app.Path, "192.0.2.1:80")
	}
	works()
	if _, out, _ := d.Refused(t.Context(), "app"); out != 4 {
		t.Errorf("%d were refused, want 4", out)
	}

	t.Log("the rules can be saved, and are repaired")
	before := listing(t)
	for _, change := range []string{save(t), stale, "nft flush set steppe-policy-steppe0 set-1", "nft delete table steppe-policy-steppe0"} {
		run(t, "sh", "-ec", change)
		d.repairPolicy()
		if after := listing(t); after != before {
			t.Errorf("before %s\n%s\nafter it\n%s", change, before, after)
		}
	}
	works()

	t.Log("a new process has the guards, and without any the table goes")
	next := New(d.files.dir)
	next.loadPolicy()
	if len(next.policy.update.Guards) != 1 || !next.policy.strict.Load() {
		t.Errorf("it has %+v", next.policy.update)
	}
	syncPolicy(t, d, plugins.PolicyUpdate{})
	run(t, "sh", "-ec", stale)
	d.repairPolicy()
	hasLines(t, listing(t), map[string]bool{"steppe-policy": false})
}
