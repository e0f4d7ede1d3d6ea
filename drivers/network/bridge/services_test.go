package bridge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

var serviceRange = netip.MustParsePrefix("240.96.0.0/16")

// service is "sN" at port 80 of the range's Nth address.
func service(n int, targets ...string) *plugins.Service {
	s := &plugins.Service{ServiceName: plugins.ServiceName{Namespace: "default", Name: fmt.Sprint("s", n)},
		Address: netip.AddrFrom4([4]byte{240, 96, byte(n >> 8), byte(n)})}
	for _, target := range targets {
		s.Endpoints = append(s.Endpoints, plugins.Endpoint{Port: 80, Target: netip.MustParseAddrPort(target), Ready: true, Weight: 1})
	}
	return s
}

// catalogue has services of three endpoints, numbered from 10.
func catalogue(size int) []*plugins.Service {
	var all []*plugins.Service
	for n := 10; n < 10+size; n++ {
		all = append(all, service(n, fmt.Sprint("192.0.2.11:", n), fmt.Sprint("192.0.2.12:", n), fmt.Sprint("192.0.2.13:", n)))
	}
	return all
}

func update(t testing.TB, d *Driver, u plugins.ServiceUpdate) {
	t.Helper()
	if err := d.SyncServices(context.Background(), &u); err != nil {
		t.Fatal(err)
	}
}

// offer adds services for the time of the test.
func offer(t testing.TB, d *Driver, services ...*plugins.Service) {
	t.Helper()
	t.Cleanup(func() { update(t, d, plugins.ServiceUpdate{Full: true}) })
	update(t, d, plugins.ServiceUpdate{Range: serviceRange, Services: services})
}

func resolves(t *testing.T, path, server, name, want string) {
	t.Helper()
	if got, err := suite.Resolver(path, server).LookupHost(t.Context(), name+"."); err != nil || strings.Join(got, " ") != want {
		t.Errorf("%s at %s: %q, %v; want %s", name, server, got, err, want)
	}
}

func isRefused(t *testing.T, path, addr string) {
	t.Helper()
	if got, err := asks(path, "tcp4", addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("%s from %q: %q, %v; want a refusal", addr, path, got, err)
	}
}

// TestServiceTargets reaches each kind of target from the machine, first without a bridge, and from containers.
func TestServiceTargets(t *testing.T) {
	d := started(t, nil)
	other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
	suite.Greet(t, other, 90, "other")
	suite.Greet(t, netns.Thread, 90, "machine")
	offer(t, d, service(1, "192.0.2.2:90"), service(2, "127.0.0.1:90"), service(3, "192.0.2.1:90"))
	wants(t, "", "240.96.0.1:80", "other 192.0.2.1")
	web := attach(t, d, "web")
	suite.Greet(t, web.Path, 80, "web")
	offer(t, d, service(4, web.Address+":80"), service(5, web.Address+":80", "192.0.2.2:90"))
	for _, path := range []string{netns.Thread, web.Path} { // first, because the kernel limits the rate of ICMP
		if _, err := asks(path, "udp4", "240.96.0.9:80"); err == nil || os.IsTimeout(err) {
			t.Errorf("a datagram to no service from %s: %v", path, err)
		}
	}
	for _, mode := range []string{"0", "1"} {
		if err := sysctl("net/bridge/bridge-nf-call-iptables", mode); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{netns.Thread, web.Path} {
			for i, want := range []string{"other", "machine", "machine", "web"} {
				for _, protocol := range []string{"tcp4", "udp4"} {
					if got, err := asks(path, protocol, fmt.Sprintf("240.96.0.%d:80", i+1)); err != nil || !strings.HasPrefix(got, want) {
						t.Errorf("service %d over %s from %s, mode %s: %q, %v", i+1, protocol, path, mode, got, err)
					}
				}
			}
		}
	}
	seen := map[string]bool{}
	for range 40 {
		got, _ := asks(web.Path, "tcp4", "240.96.0.5:80")
		seen[got] = true
	}
	if len(seen) != 2 || seen[""] {
		t.Errorf("two endpoints answer %v", seen)
	}
	isRefused(t, other, "240.96.0.4:80")
	if _, err := quickly(other, fmt.Sprint(plugins.BridgeResolver, ":", d.services.server.TCP)); err == nil {
		t.Error("another machine reaches the name server")
	}
}

// TestAllPorts checks that the tag forwards unlisted ports to a local endpoint, and never to a remote one.
func TestAllPorts(t *testing.T) {
	d := started(t, nil)
	web := attach(t, d, "web")
	suite.Greet(t, web.Path, 90, "web")
	tagged := service(1, web.Address+":0")
	remote := service(2, web.Address+":80")
	plain := service(3, web.Address+":80")
	tagged.Endpoints[0].Port = 0
	tagged.Endpoints[0].Local = true
	plain.Endpoints[0].Local = true
	tagged.Endpoints[0].Tags, remote.Endpoints[0].Tags = []string{plugins.TagAllPorts}, []string{plugins.TagAllPorts}
	offer(t, d, tagged, remote, plain)
	resolves(t, web.Path, plugins.BridgeResolver, "s1", "240.96.0.1")
	wants(t, web.Path, "240.96.0.1:90", "web "+web.Gateway)
	isRefused(t, web.Path, "240.96.0.2:90")
	isRefused(t, web.Path, "240.96.0.3:90")
}

// TestServiceFlows checks that a UDP client that keeps sending is moved off an endpoint that was removed but still
// answers.
func TestServiceFlows(t *testing.T) {
	d := started(t, nil)
	web := attach(t, d, "web")
	offer(t, d, service(1))
	client, err := net.Dial("udp4", "240.96.0.1:80")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for i, name := range []string{"one", "two"} {
		suite.Greet(t, web.Path, 80+i, name)
		offer(t, d, service(1, fmt.Sprint(web.Address, ":", 80+i)))
		buffer := make([]byte, len(name))
		for end := time.Now().Add(10 * time.Second); string(buffer) != name; {
			if time.Now().After(end) {
				t.Fatalf("%q answers, not %s", buffer, name)
			}
			_ = client.SetDeadline(time.Now().Add(50 * time.Millisecond))
			_, _ = client.Write([]byte("?"))
			_, _ = client.Read(buffer)
		}
	}
}

func TestServiceRepair(t *testing.T) {
	d := started(t, nil)
	d.stop() // the test repairs by itself
	d.watching.Wait()
	suite.Greet(t, machine(t, "192.0.2.1/24", "192.0.2.2/24"), 90, "other")
	run(t, "ip", "route", "add", "default", "via", "192.0.2.2")
	offer(t, d, service(1, "192.0.2.2:90"))
	table := regexp.MustCompile(`steppe-services-\w+`).FindString(run(t, "nft", "list", "ruleset"))
	link := regexp.MustCompile(`stsvc-\w+`).FindString(run(t, "ip", "link"))
	for _, command := range []string{
		"nft flush ruleset", "nft flush chain TABLE pick-1", "nft insert rule TABLE balance accept", "nft add table TABLE { flags dormant; }",
		"nft delete element TABLE services { 240.96.0.1 . 80 }",
		"nft flush map TABLE endpoints; add element TABLE endpoints { 240.96.0.1 . 80 . none : 192.0.2.2 . 91 }",
		"ip route del 240.96.0.0/16", "ip addr flush dev LINK", "ip link set LINK down", "ip link del LINK",
	} {
		run(t, strings.Fields(strings.NewReplacer("TABLE", table, "LINK", link).Replace(command))...)
		if way := run(t, "ip", "route", "get", "240.96.0.1"); strings.HasPrefix(command, "nft") && !strings.Contains(way, link) {
			t.Errorf("%s: packets leave by %s", command, way)
		}
		if len(d.repairServices()) == 0 {
			t.Errorf("%s: not noticed", command)
		}
		wants(t, "", "240.96.0.1:80", "other 192.0.2.1")
		resolves(t, netns.Thread, plugins.HostResolver, "s1", "240.96.0.1")
		run(t, "nft", "add table other; delete table other")
		if again := d.repairServices(); len(again) > 0 {
			t.Errorf("%s: repaired twice: %q", command, again)
		}
	}
}

// TestManyServices: a large catalogue is installed, and changed without replacing the table.
func TestManyServices(t *testing.T) {
	d := started(t, nil)
	suite.Greet(t, netns.Thread, 90, "machine")
	var targets []string
	for i := range 1000 {
		targets = append(targets, fmt.Sprintf("127.1.%d.%d:90", i/250, i%250+1))
	}
	offer(t, d, catalogue(3000)...)
	handles := func() string {
		return regexp.MustCompile(`table .*`).FindString(run(t, "nft", "--handle", "--terse", "list", "ruleset"))
	}
	before := handles()
	for _, some := range [][]string{targets, targets[1:], targets[:2]} {
		run(t, "nft", "add table other; delete table other")
		offer(t, d, service(1, some...))
		if got, err := asks("", "tcp4", "240.96.0.1:80"); err != nil {
			t.Errorf("%d endpoints: %q, %v", len(some), got, err)
		}
	}
	update(t, d, plugins.ServiceUpdate{Removed: []plugins.ServiceName{service(1).ServiceName}})
	isRefused(t, "", "240.96.0.1:80")
	if after := handles(); after != before {
		t.Errorf("%q became %q", before, after)
	}
}

// TestServicesOutlive checks that the next process serves the catalogue without being sent it again, and removes
// all of it on request.
func TestServicesOutlive(t *testing.T) {
	d := started(t, nil)
	suite.Greet(t, machine(t, "192.0.2.1/24", "192.0.2.2/24"), 90, "other")
	before := state(t, d.files.dir)
	s, err := d.Attach(t.Context(), &plugins.NetworkRequest{ID: "a", Upstreams: []plugins.Upstream{{Port: 5000, Service: "s1"}}})
	if err != nil {
		t.Fatal(err)
	}
	update(t, d, plugins.ServiceUpdate{Full: true, Range: serviceRange, Services: []*plugins.Service{service(1, "192.0.2.2:90")}})
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	wants(t, s.Path, "127.0.0.1:5000", "other 192.0.2.1")
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := suite.Resolver(s.Path, plugins.BridgeResolver).LookupHost(ctx, "s1."); !os.IsTimeout(err) {
		t.Errorf("a lookup between two processes does not wait: %v", err)
	}
	d = configured(t, d.files.dir, nil)
	wants(t, s.Path, "127.0.0.1:5000", "other 192.0.2.1")
	resolves(t, s.Path, plugins.BridgeResolver, "s1", "240.96.0.1")
	if err := d.Detach(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	update(t, d, plugins.ServiceUpdate{Full: true})
	if after := state(t, d.files.dir); after != before {
		t.Errorf("before\n%s\nafter\n%s", before, after)
	}
}

func TestServiceRange(t *testing.T) {
	d := started(t, nil)
	machine(t, "192.0.2.1/24", "192.0.2.2/24")
	before := state(t, d.files.dir)
	for addresses, want := range map[string]string{"192.0.0.0/16": "route to 192.0.2.0/24 over lan0",
		"172.26.0.0/16": "bridge steppe0", "127.0.0.0/16": "address 127.0.0.1"} {
		err := d.SyncServices(t.Context(), &plugins.ServiceUpdate{Full: true, Range: netip.MustParsePrefix(addresses), Services: catalogue(1)})
		if err == nil || !strings.Contains(err.Error(), want+": set server { service_range }") || state(t, d.files.dir) != before {
			t.Errorf("%s: %v", addresses, err)
		}
	}
	offer(t, d, service(1))
	update(t, d, plugins.ServiceUpdate{Range: netip.MustParsePrefix("240.96.0.0/12")})
	if routes := run(t, "ip", "route"); strings.Contains(routes, "/16") || !strings.Contains(routes, "/12") {
		t.Errorf("after a change of the range:\n%s", routes)
	}
}

// TestServicesOfTwoAgents: one agent's containers reach the other's by its host port, and the
// machine follows the agent with the newest catalogue.
func TestServicesOfTwoAgents(t *testing.T) {
	a, b := started(t, nil), started(t, map[string]any{"bridge_network_name": "second0", "bridge_network_subnet": "10.9.0.0/24"})
	client := attach(t, a, "client")
	offer(t, a, service(1))
	web := attach(t, b, "web", plugins.PublishedPort{Label: "http", To: 80, MembersOnly: true})
	suite.Greet(t, web.Path, 80, "web")
	offer(t, b, service(1))
	offer(t, a, service(1, fmt.Sprint("127.0.0.1:", web.Chosen["http"])))
	wants(t, client.Path, "240.96.0.1:80", "web 10.9.0.1")
	wants(t, "", "240.96.0.1:80", "web 10.9.0.1")
	for _, s := range []*plugins.NetworkStatus{client, web} {
		resolves(t, s.Path, plugins.BridgeResolver, "s1", "240.96.0.1")
	}
	offer(t, b, service(1))
	isRefused(t, "", "240.96.0.1:80")
	if words := append(a.repairServices(), b.repairServices()...); len(words) > 0 {
		t.Errorf("the agents disturb each other: %q", words)
	}
}

// TestMembersOnly reaches a program that listens at the loopback inside.
func TestMembersOnly(t *testing.T) {
	d := started(t, nil)
	other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
	s := attach(t, d, "web", plugins.PublishedPort{Label: "http", To: 80, MembersOnly: true, Loopback: true})
	var l net.Listener
	if err := suite.Within(s.Path, func() (err error) { l, err = net.Listen("tcp4", "127.0.0.1:80"); return err }); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	const addr = "192.0.2.1:32001"
	isRefused(t, other, addr)
	update(t, d, plugins.ServiceUpdate{Members: []netip.Addr{netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("2001:db8::1")}})
	update(t, d, plugins.ServiceUpdate{})
	if _, err := asks(other, "tcp4", addr); err != nil {
		t.Errorf("a member: %v", err)
	}
	if err := d.Check(t.Context(), "web"); err != nil {
		t.Error(err)
	}
	update(t, d, plugins.ServiceUpdate{Members: []netip.Addr{netip.MustParseAddr("192.0.2.3")}})
	isRefused(t, other, addr)
}

// TestResolverAmongOthers: names work beside a job with port 53 and a firewall that drops input.
func TestResolverAmongOthers(t *testing.T) {
	d := started(t, nil)
	offer(t, d, service(1))
	run(t, "nft", "add table inet wall; add chain inet wall input { type filter hook input priority 0; policy drop; }; "+
		"add rule inet wall input iif lo accept; add rule inet wall input ct state established accept")
	defer run(t, "nft", "delete table inet wall")
	s := attach(t, d, "dns", port(53, 53))
	suite.Greet(t, s.Path, 53, "job")
	wants(t, "", "127.0.0.1:53", "job "+s.Gateway)
	resolves(t, s.Path, plugins.BridgeResolver, "s1", "240.96.0.1")
	resolves(t, netns.Thread, plugins.HostResolver, "s1", "240.96.0.1")
}

// TestHostDNS: a task on the machine's network has the name server without any service or bridge.
func TestHostDNS(t *testing.T) {
	d := started(t, nil)
	before := state(t, d.files.dir)
	s, err := d.Attach(t.Context(), &plugins.NetworkRequest{ID: "a", Isolated: true, HostDNS: true, Namespace: "shop"})
	if err != nil || len(s.DNS.Servers) != 1 || s.DNS.Searches[0] != "shop.svc.steppe" {
		t.Fatalf("%+v, %v", s, err)
	}
	update(t, d, plugins.ServiceUpdate{Full: true})
	resolves(t, netns.Thread, s.DNS.Servers[0], "c0000201.addr.steppe", "192.0.2.1")
	if err := d.Detach(t.Context(), "a"); err != nil || state(t, d.files.dir) != before {
		t.Errorf("Detach: %v, left\n%s", err, state(t, d.files.dir))
	}
}

func atNodePort(n int, target string) *plugins.Service {
	s := service(n, target)
	s.Endpoints[0].NodePort = 30000 + n
	return s
}

// TestNodePorts reaches each kind of target from everywhere, behind a firewall that forwards nothing.
func TestNodePorts(t *testing.T) {
	d := started(t, nil)
	other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
	suite.Greet(t, other, 90, "other")
	suite.Greet(t, netns.Thread, 90, "machine")
	run(t, "nft", "add table strict; add chain strict through { type filter hook forward priority 0; policy drop; }")
	defer run(t, "nft", "delete table strict")
	offer(t, d, atNodePort(1, "192.0.2.2:90"), atNodePort(2, "192.0.2.1:90"))
	wants(t, other, "192.0.2.1:30001", "other 192.0.2.1")
	web := attach(t, d, "web")
	suite.Greet(t, web.Path, 80, "web")
	offer(t, d, atNodePort(3, web.Address+":80"))
	wants(t, other, "192.0.2.1:30003", "web 192.0.2.2")

	sibling := started(t, map[string]any{"bridge_network_name": "steppe1", "bridge_network_subnet": "172.27.0.0/24"})
	offer(t, sibling, atNodePort(1, "192.0.2.2:90"))
	suite.Greet(t, netns.Thread, 30004, "owner")
	err := d.SyncServices(t.Context(), &plugins.ServiceUpdate{Services: []*plugins.Service{atNodePort(4, "192.0.2.2:90")}})
	if !strings.HasPrefix(fmt.Sprint(err), plugins.NodePortsClosed+`port 30004 ("s4") is taken`) {
		t.Errorf("a taken port: %v", err)
	}
	wants(t, other, "192.0.2.1:30004", "owner 192.0.2.2")
	for _, from := range [][2]string{{"", "127.0.0.1"}, {"", "192.0.2.1"}, {other, "192.0.2.1"}, {web.Path, "192.0.2.1"}} {
		for i, want := range []string{"other", "machine", "web"} {
			for _, protocol := range []string{"tcp4", "udp4"} {
				if got, err := asks(from[0], protocol, fmt.Sprint(from[1], ":", 30001+i)); err != nil || !strings.HasPrefix(got, want) {
					t.Errorf("%s over %s by %q: %q, %v", want, protocol, from, got, err)
				}
			}
		}
	}
	run(t, "nft", "list", "ruleset")
	update(t, d, plugins.ServiceUpdate{Full: true})
	isRefused(t, other, "192.0.2.1:30003")
	sibling.repairServices()
	wants(t, other, "192.0.2.1:30001", "other 192.0.2.1")
}

func TestNodePortBecomesStaticAndBack(t *testing.T) {
	d := started(t, nil)
	other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
	suite.Greet(t, other, 90, "old")
	offer(t, d, atNodePort(1, "192.0.2.2:90"))
	local := plugins.PublishedPort{Label: "http", HostIP: "127.0.0.1", HostPort: 30001, To: 80}
	early, err := d.reserveOverNodePort(local)
	if err != nil {
		t.Fatal(err)
	}
	d.repairServices() // before a record has the port
	early.release()
	d.repairServices()
	wants(t, other, "192.0.2.1:30001", "old 192.0.2.1")

	next, err := d.Attach(t.Context(), &plugins.NetworkRequest{ID: "next", Ports: []plugins.PublishedPort{local}})
	if err != nil {
		t.Fatal(err)
	}
	suite.Greet(t, next.Path, 80, "new")
	if got, err := asks("", "tcp4", "127.0.0.1:30001"); err != nil || !strings.HasPrefix(got, "new") {
		t.Errorf("the static port: %q, %v", got, err)
	}
	isRefused(t, other, "192.0.2.1:30001")
	if err := d.Detach(t.Context(), "next"); err != nil {
		t.Fatal(err)
	}
	d.repairServices()
	wants(t, other, "192.0.2.1:30001", "old 192.0.2.1")
}

// TestServiceProtocols checks that a port takes only the protocols that its tags name, and both without any.
func TestServiceProtocols(t *testing.T) {
	d, other := online6(t)
	web := attach(t, d, "web")
	suite.Greet(t, web.Path, 80, "web")
	for _, declared := range []string{"tcp", "udp", "tcp udp", "tcp", ""} {
		s := atNodePort(1, web.Address+":80")
		for _, name := range strings.Fields(declared) {
			s.Endpoints[0].Tags = append(s.Endpoints[0].Tags, "steppe-protocol_"+name)
		}
		offer(t, d, s)
		run(t, "nft", "add table other; delete table other")
		if repaired := d.repairServices(); len(repaired) > 0 {
			t.Errorf("%q: the rules differ: %q", declared, repaired)
		}
		run(t, "sh", "-ec", save(t))
		for _, way := range [][2]string{{web.Path, "240.96.0.1:80"}, {netns.Thread, "240.96.0.1:80"}, {other, "192.0.2.1:30001"}, {other, at6(here6, 30001)}} {
			for _, network := range []string{"tcp", "udp"} {
				open, patience := declared == "" || strings.Contains(declared, network), 10*time.Second
				if !open {
					patience = 100 * time.Millisecond
				}
				if got, err := greeting(way[0], network, way[1], patience); (err == nil) != open {
					t.Errorf("declared for %q, %s by %q: %q, %v", declared, network, way, got, err)
				}
			}
		}
	}
}
