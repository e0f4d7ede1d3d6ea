package bridge

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/nat64"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

// The IPv6 addresses of this machine and of the other one.
const here6, there6 = "2001:db8::1", "2001:db8::2"

func at6(addr string, port int) string { return net.JoinHostPort(addr, fmt.Sprint(port)) }

func shellIn(t *testing.T, path, line string) {
	t.Helper()
	run(t, "nsenter", "--net="+path, "sh", "-ec", line)
}

// giveIPv6 gives both machines an address and a default route, and lets the driver notice.
func giveIPv6(t *testing.T, d *Driver, other string) {
	t.Helper()
	run(t, "sh", "-ec", "ip addr add "+here6+"/64 dev lan0 nodad; ip addr add fe80::11/64 dev lan0 nodad; ip -6 route add default via "+there6)
	shellIn(t, other, "ip addr add "+there6+"/64 dev up0 nodad; ip addr add fe80::12/64 dev up0 nodad; ip -6 route add default via "+here6)
	d.reconcile()
}

// online6 is like online, with both families.
func online6(t *testing.T) (*Driver, string) {
	t.Helper()
	d, other := online(t)
	giveIPv6(t, d, other)
	return d, other
}

// greet6 is like suite.Greet, for IPv6 alone.
func greet6(t *testing.T, path string, port int, name string) {
	t.Helper()
	answer := func(from net.Addr) []byte {
		host, _, _ := net.SplitHostPort(from.String())
		return []byte(name + " " + host)
	}
	serveAt(t, path, "6", port, func(c net.Conn) { _, _ = c.Write(answer(c.RemoteAddr())) }, func(_ []byte, from net.Addr) []byte { return answer(from) })
}

// mirror sends back whatever arrives over one family.
func mirror(t *testing.T, path, family string, port int) {
	t.Helper()
	serveAt(t, path, family, port, func(c net.Conn) { _, _ = io.Copy(c, c) }, func(b []byte, _ net.Addr) []byte { return b })
}

func serveAt(t *testing.T, path, family string, port int, stream func(net.Conn), datagram func([]byte, net.Addr) []byte) {
	t.Helper()
	var listener net.Listener
	var packets net.PacketConn
	if err := suite.Within(path, func() (err error) {
		if listener, err = net.Listen("tcp"+family, fmt.Sprint(":", port)); err == nil {
			packets, err = net.ListenPacket("udp"+family, fmt.Sprint(":", port))
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	var done sync.WaitGroup
	done.Go(func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			done.Go(func() {
				defer c.Close()
				defer context.AfterFunc(t.Context(), func() { c.Close() })()
				stream(c)
			})
		}
	})
	done.Go(func() {
		buffer := make([]byte, 1<<16)
		for n, from, err := packets.ReadFrom(buffer); err == nil; n, from, err = packets.ReadFrom(buffer) {
			_, _ = packets.WriteTo(datagram(buffer[:n], from), from) // the client misses its answer
		}
	})
	t.Cleanup(func() {
		listener.Close()
		packets.Close()
		done.Wait()
	})
}

func dial(path, network, addr string, patience time.Duration) (c net.Conn, err error) {
	err = suite.Within(path, func() (err error) {
		c, err = net.DialTimeout(network, addr, patience)
		return err
	})
	if err == nil {
		err = c.SetDeadline(time.Now().Add(patience))
	}
	return c, err
}

func greeting(path, network, addr string, patience time.Duration) (string, error) {
	c, err := dial(path, network, addr, patience)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if network == "udp" {
		_, _ = c.Write([]byte("?")) // the read reports what is wrong
	}
	buffer := make([]byte, 128)
	n, err := c.Read(buffer)
	return string(buffer[:n]), err
}

// answers is like wants for either family, and compares only the beginning of the answer.
func answers(t *testing.T, path, addr, want string) {
	t.Helper()
	for _, network := range []string{"tcp", "udp"} {
		if got, err := greeting(path, network, addr, 10*time.Second); err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("%s %s from %s: %q, %v; want %q", network, addr, path, got, err, want)
		}
	}
}

func isSilent(t *testing.T, path string, addrs ...string) {
	t.Helper()
	var all sync.WaitGroup
	for _, addr := range addrs {
		all.Go(func() {
			if got, err := greeting(path, "tcp", addr, 300*time.Millisecond); !os.IsTimeout(err) {
				t.Errorf("%s from %s: %q, %v; want no answer", addr, path, got, err)
			}
		})
	}
	all.Wait()
}

func isClosed(t *testing.T, path string, addrs ...string) {
	t.Helper()
	for _, addr := range addrs {
		if got, err := greeting(path, "tcp", addr, 10*time.Second); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%s from %s: %q, %v; want a refusal", addr, path, got, err)
		}
	}
}

func own6(n *plugins.NetworkStatus) string { return address6(netip.MustParseAddr(n.Address)).String() }

func translated(addr string) string {
	return nat64.Embed(nat64.Translated, netip.MustParseAddr(addr)).String()
}

// standIn is how a program that listens over IPv4 sees an IPv6 client.
const standIn = " 254.64."

func TestIPv6PortsAndHosts(t *testing.T) {
	d, other := online6(t)
	web := attach(t, d, "web", port(8080, 80), plugins.PublishedPort{Label: "four", HostIP: "192.0.2.1", HostPort: 8081, To: 80},
		plugins.PublishedPort{Label: "six", HostIP: "::", HostPort: 8082, To: 80}, plugins.PublishedPort{Label: "one", HostIP: here6, HostPort: 8083, To: 80},
		plugins.PublishedPort{Label: "member", HostPort: 8084, To: 80, MembersOnly: true}, port(8085, 85))
	client := attach(t, d, "client")
	suite.Greet(t, web.Path, 80, "web")
	greet6(t, web.Path, 81, "web")
	greet6(t, other, 90, "other")
	greet6(t, netns.Thread, 90, "machine")
	greet6(t, netns.Thread, 4646, "agent")

	answers(t, web.Path, at6(there6, 90), "other "+here6)
	answers(t, web.Path, at6(here6, 90), "machine "+own6(web))
	for _, from := range []string{other, netns.Thread, client.Path, web.Path} {
		for _, port := range []int{8080, 8082, 8083} {
			answers(t, from, at6(here6, port), "web"+standIn)
		}
	}
	isClosed(t, other, at6(here6, 8081), "192.0.2.1:8082", at6(here6, 8084), at6(here6, 8085))
	isClosed(t, netns.Thread, "[::1]:8080")
	for _, mode := range []string{"0", "1"} { // with br_netfilter, a refusal takes another way
		if err := sysctl("net/bridge/bridge-nf-call-ip6tables", mode); err != nil {
			t.Fatal(err)
		}
		isClosed(t, web.Path, at6(here6, 4646))
	}
	if _, err := greeting(other, "udp", at6(here6, 8085), 10*time.Second); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a datagram to a port at which nothing listens: %v", err)
	}
	update(t, d, plugins.ServiceUpdate{Members: []netip.Addr{netip.MustParseAddr(there6)}})
	answers(t, other, at6(here6, 8084), "web"+standIn)

	t.Log("nobody reaches the private addresses")
	for _, from := range []string{other, netns.Thread, client.Path} {
		isSilent(t, from, at6(own6(web), 81), at6(translated(web.Address), 80))
	}
	if f := d.fingerprint(); f.Health != plugins.Healthy || remarksOf(f) != "" || f.Attributes[attrIPv6].Text() != here6 {
		t.Errorf("%+v: %s", f, remarksOf(f))
	}
}

// TestIPv6Sizes sends streams and datagrams of all sizes both ways through the translator, over a narrow link.
func TestIPv6Sizes(t *testing.T) {
	d, other := online6(t)
	web := attach(t, d, "web", port(8080, 80))
	mirror(t, web.Path, "4", 80)
	mirror(t, other, "6", 90)
	offer(t, d, service(1, at6(there6, 90)))
	run(t, "ip", "link", "set", "lan0", "mtu", "1400")
	shellIn(t, other, "ip link set up0 mtu 1400; ip -6 route replace 2001:db8::/64 dev up0 metric 1 advmss 1440") // only errors tell the truth
	for from, to := range map[string]string{other: at6(here6, 8080), web.Path: "240.96.0.1:80", netns.Thread: "240.96.0.1:80"} {
		data := bytes.Repeat([]byte("0123456789a"), 1<<17)
		c, err := dial(from, "tcp", to, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = c.Write(data) }() // it ends with the connection
		got := make([]byte, len(data))
		if n, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, data) {
			t.Errorf("a stream to %s: %d bytes, %v", to, n, err)
		}
		c.Close()
		for _, size := range []int{1, 1231, 1352, 1353, 1372, 1472, 9001} {
			if err := echoes(from, to, data[:size]); err != nil {
				t.Errorf("a datagram of %d bytes from %s to %s: %v", size, from, to, err)
			}
		}
	}
}

// echoes repeats a datagram until it comes back, because each end loses one before it knows the path's MTU.
func echoes(from, to string, data []byte) error {
	c, err := dial(from, "udp", to, time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	got := make([]byte, 1<<16)
	for range 50 {
		_ = c.SetDeadline(time.Now().Add(200 * time.Millisecond))
		_, _ = c.Write(data)
		var n int
		if n, err = c.Read(got); err == nil && bytes.Equal(got[:n], data) {
			return nil
		}
	}
	return fmt.Errorf("no answer: %w", err)
}

func TestIPv6Services(t *testing.T) {
	d, other := online6(t)
	greet6(t, other, 90, "other")
	greet6(t, netns.Thread, 90, "machine")
	greet6(t, netns.Thread, 4646, "agent")
	suite.Greet(t, other, 91, "four")
	offer(t, d, service(1, at6(there6, 90)))
	answers(t, netns.Thread, "240.96.0.1:80", "other "+here6) // without any network
	if repaired := d.reconcile(); len(repaired) > 0 {
		t.Errorf("an empty bridge is repaired: %q", repaired)
	}
	web := attach(t, d, "web")
	suite.Greet(t, web.Path, 80, "web")
	limited := atNodePort(5, web.Address+":80")
	limited.Endpoints[0].Tags = []string{plugins.SourceTag + "0-0-0-0_0"}
	offer(t, d, atNodePort(1, at6(there6, 90)), atNodePort(2, at6(here6, 90)), atNodePort(3, web.Address+":80"), atNodePort(4, "192.0.2.2:91"),
		limited, service(6, at6(here6, 4646)), service(7, at6(own6(web), 80)))
	for i, want := range []string{"other", "machine", "web", "four"} {
		for _, from := range []string{netns.Thread, web.Path} {
			answers(t, from, fmt.Sprintf("240.96.0.%d:80", i+1), want)
		}
		for _, from := range []string{netns.Thread, web.Path, other} {
			answers(t, from, at6(here6, 30001+i), want)
			answers(t, from, at6("192.0.2.1", 30001+i), want)
		}
	}
	answers(t, other, "192.0.2.1:30005", "web")
	isClosed(t, other, at6(here6, 30005))
	isClosed(t, web.Path, "240.96.0.6:80", "240.96.0.7:80")
	direct := at6(d.services.standIns[netip.MustParseAddr(there6)].String(), 90)
	for _, from := range []string{netns.Thread, web.Path, other} {
		isSilent(t, from, direct)
	}
	offer(t, d, service(8, direct))
	isClosed(t, web.Path, "240.96.0.8:80")
}

func TestIPv6Policies(t *testing.T) {
	d, other := online6(t)
	t.Cleanup(func() { syncPolicy(t, d, plugins.PolicyUpdate{}) })
	app, evil := attach(t, d, "app", port(8080, 80)), attach(t, d, "evil")
	suite.Greet(t, app.Path, 80, "app")
	greet6(t, other, 80, "other")
	greet6(t, netns.Thread, 80, "machine")
	offer(t, d, atNodePort(1, app.Address+":80"), service(2, at6(there6, 80)))
	allow := func(cidr string, except ...netip.Prefix) {
		f := &plugins.Filter{Rules: []plugins.FilterRule{{Range: netip.MustParsePrefix(cidr), Except: except, Ports: port80}}}
		syncPolicy(t, d, plugins.PolicyUpdate{Guards: []plugins.Guard{{ID: "app", Inbound: f, Outbound: f}}})
	}
	published, nodePort := at6(here6, 8080), at6(here6, 30001)

	t.Log("a range of IPv4 admits nothing of IPv6")
	allow("0.0.0.0/0")
	answers(t, other, "192.0.2.1:8080", "app")
	isSilent(t, other, published, nodePort)
	isSilent(t, evil.Path, published, nodePort)
	isSilent(t, app.Path, at6(there6, 80), at6(here6, 80), "240.96.0.2:80")
	if in, out, _ := d.Refused(t.Context(), "app"); in != 4 || out != 3 {
		t.Errorf("%d and %d were refused, want 4 and 3", in, out)
	}

	allow("2001:db8::/64", netip.MustParsePrefix(here6+"/128"))
	answers(t, other, published, "app")
	answers(t, app.Path, at6(there6, 80), "other")
	answers(t, app.Path, "240.96.0.2:80", "other")
	answers(t, netns.Thread, published, "app") // root may
	isSilent(t, other, "192.0.2.1:8080", nodePort)
	isSilent(t, evil.Path, published)
	isSilent(t, app.Path, at6(here6, 80))

	allow("::/0")
	answers(t, other, nodePort, "app")
	isSilent(t, other, "192.0.2.1:30001")

	t.Log("the previous version finds guards that it understands, and this one finds all")
	var old plugins.PolicyUpdate
	if !d.files.read(d.files.policy(), &old) || len(old.Guards) != 1 || old.Guards[0].Inbound == nil || len(old.Guards[0].Inbound.Rules) > 0 {
		t.Errorf("it finds %+v", old)
	}
	next := New(d.files.dir)
	next.loadPolicy()
	if guards := next.policy.update.Guards; len(guards) != 1 || len(guards[0].Inbound.Rules) != 1 {
		t.Errorf("a new process has %+v", guards)
	}
}

// TestIPv6ComesLater checks that networks gain it as they are, and that nothing of it is there before or afterwards.
func TestIPv6ComesLater(t *testing.T) {
	d, other := online(t)
	settings := func() string {
		return run(t, "sh", "-c", "cd /proc/sys/net/ipv6/conf; grep . */forwarding */accept_ra")
	}
	before := state(t, d.files.dir) + settings()
	web := attach(t, d, "web", plugins.PublishedPort{Label: "http", HostIP: "::", HostPort: 8080, To: 80, Soft: true})
	build, oldBuild := attach(t, d, "build"), attach(t, d, "old")
	fence := firewall.Fence{Machines: []netip.Addr{netip.MustParseAddr(here6)}, Metadata: []netip.Prefix{netip.MustParsePrefix("fd00:ec2::/32")}}
	if err := errors.Join(suite.Within(build.Path, fence.Install), suite.Within(oldBuild.Path, fence.Install)); err != nil {
		t.Fatal(err)
	}
	shellIn(t, oldBuild.Path, "nft delete table ip6 steppe-fence")
	suite.Greet(t, web.Path, 80, "web")
	offer(t, d, atNodePort(1, at6(there6, 90)))
	d.reconcile()
	hasLines(t, state(t, d.files.dir), map[string]bool{"ip6": false, nat64.Link: false})
	hasLines(t, run(t, "nsenter", "--net="+web.Path, "ip", "addr", "show", containerLink), map[string]bool{"inet6": false})

	giveIPv6(t, d, other)
	greet6(t, other, 90, "other")
	greet6(t, netns.Thread, 443, "ingress")
	answers(t, web.Path, at6(there6, 90), "other")
	answers(t, other, at6(here6, 8080), "web")
	answers(t, other, at6(here6, 30001), "other")

	t.Log("a build reaches hosts and routes, and nothing else of the cluster")
	shellIn(t, other, "ip addr add fd00:ec2::254/128 dev up0 nodad")
	answers(t, build.Path, at6(there6, 90), "other")
	answers(t, build.Path, at6(here6, 443), "ingress")
	isClosed(t, build.Path, at6(here6, 8080), at6(here6, 30001), at6(translated(web.Address), 80), at6("fd00:ec2::254", 90))
	hasLines(t, run(t, "nsenter", "--net="+oldBuild.Path, "ip", "addr", "show", containerLink), map[string]bool{"inet6": false})

	var old struct{ Ports []plugins.PublishedPort }
	if !d.files.read(d.files.record("web"), &old) || len(old.Ports) > 0 {
		t.Errorf("the previous version would open %+v", old.Ports)
	}
	update(t, d, plugins.ServiceUpdate{Full: true})
	if err := errors.Join(d.Detach(t.Context(), "web"), d.Detach(t.Context(), "build"), d.Detach(t.Context(), "old")); err != nil {
		t.Fatal(err)
	}
	if after := state(t, d.files.dir) + settings(); after != before {
		t.Errorf("before\n%s\nafter\n%s", before, after)
	}
}

// TestIPv6OutlivesTheProcess checks that an open connection through the translator goes on with the next process.
func TestIPv6OutlivesTheProcess(t *testing.T) {
	d, other := online6(t)
	web, err := d.Attach(t.Context(), &plugins.NetworkRequest{ID: "web", Ports: []plugins.PublishedPort{{HostIP: "::", HostPort: 8080, To: 80}}})
	if err != nil {
		t.Fatal(err)
	}
	mirror(t, web.Path, "4", 80)
	c, err := dial(other, "tcp", at6(here6, 8080), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(c, "?")
	d = configured(t, d.files.dir, nil)
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	if err := errors.Join(echoes(other, at6(here6, 8080), []byte("new")), d.Check(t.Context(), "web"), d.Detach(t.Context(), "web")); err != nil {
		t.Error(err)
	}
}

func TestIPv6Repair(t *testing.T) {
	d, other := online6(t)
	t.Cleanup(func() { syncPolicy(t, d, plugins.PolicyUpdate{}) })
	shell(t, strictRules+"; nft insert rule inet own in meta l4proto ipv6-icmp accept; ip6tables-nft -P FORWARD DROP; iptables-nft -P FORWARD DROP")
	web := attach(t, d, "web", port(8080, 80))
	suite.Greet(t, web.Path, 80, "web")
	greet6(t, other, 90, "other")
	greet6(t, netns.Thread, 90, "machine")
	offer(t, d, atNodePort(1, at6(there6, 90)), service(2, at6(here6, 90)))
	all := &plugins.Filter{Rules: []plugins.FilterRule{{Range: netip.MustParsePrefix("::/0")}, {Range: netip.MustParsePrefix("0.0.0.0/0")}}}
	syncPolicy(t, d, plugins.PolicyUpdate{Guards: []plugins.Guard{{ID: "web", Inbound: all, Outbound: all}}})
	works := func() {
		t.Helper()
		answers(t, other, at6(here6, 8080), "web")
		answers(t, other, at6(here6, 30001), "other")
		answers(t, web.Path, at6(there6, 90), "other")
		answers(t, web.Path, "240.96.0.2:80", "machine")
	}
	works()
	before, load := listing(t), save(t)
	run(t, "sh", "-ec", load)
	if after := listing(t); after != before {
		t.Errorf("before the saved rules were loaded\n%s\nafterwards\n%s", before, after)
	}
	works()
	for _, damage := range []string{
		load, "nft delete table ip6 steppe-steppe0", "nft flush map ip6 steppe-steppe0 ports", "nft flush map ip6 steppe-steppe0 stand-ins",
		"nft delete table ip6 steppe-policy-steppe0", "ip6tables-nft -F FORWARD", "ip link del " + nat64.Link, "ip link set " + nat64.Link + " down",
		"ip route del " + nat64.StandIns.String(), "ip link set steppe0 down", "ip link del steppe0", "ip link set steppe0 address 02:00:00:00:00:01",
		"sysctl net.ipv6.conf.all.forwarding=0", "sysctl net.ipv6.conf.steppe0.disable_ipv6=1",
	} {
		run(t, "sh", "-ec", damage)
		if len(slices.Concat(d.repairPolicy(), d.repairServices(), d.reconcile())) == 0 {
			t.Errorf("%s: not noticed", damage)
		}
		works()
		if again := slices.Concat(d.repairPolicy(), d.repairServices(), d.reconcile()); len(again) > 0 || t.Failed() {
			t.Fatalf("%s: repaired again: %q", damage, again)
		}
	}
}

func TestIPv6FirewallIsNamed(t *testing.T) {
	d, _ := online6(t)
	attach(t, d, "web")
	shell(t, "ip6tables-nft -t raw -A PREROUTING -p udp -j DROP")
	f := d.fingerprint()
	_, command, _ := strings.Cut(remarksOf(f), ": run ip6tables")
	if f.Health != plugins.Healthy || command == "" {
		t.Fatalf("%+v: %s", f, remarksOf(f))
	}
	shell(t, "ip6tables-nft"+command)
	if remarks := remarksOf(d.fingerprint()); remarks != "" {
		t.Errorf("after the command: %s", remarks)
	}
	shell(t, "ip6tables-nft -P INPUT DROP")
	for addr, want := range map[string]int{here6: 1, "192.0.2.1": 0} {
		got, err := firewall.ClosedPorts("lan0", []firewall.Port{{Proto: unix.IPPROTO_TCP, Addr: netip.MustParseAddr(addr), Port: 4647}}, firewall.Callers{})
		if err != nil || len(got) != want {
			t.Errorf("the closed ports of %s: %q, %v", addr, got, err)
		}
	}
}

// advertise has the other machine announce itself as a router with some lifetime, until this one has or lacks its route.
func advertise(t *testing.T, other string, seconds uint16) {
	t.Helper()
	message := append(binary.BigEndian.AppendUint16([]byte{134, 0, 0, 0, 64, 0}, seconds), make([]byte, 8)...)
	for end := time.Now().Add(time.Minute); hasAdvertisedRoute(t) != (seconds > 0); {
		err := suite.Within(other, func() error {
			c, err := net.ListenPacket("ip6:ipv6-icmp", "::")
			if err != nil {
				return err
			}
			defer c.Close()
			link, err := netlink.LinkByName("up0")
			if err == nil {
				control := &ipv6.ControlMessage{HopLimit: 255, IfIndex: link.Attrs().Index, Src: net.ParseIP("fe80::12")}
				_, err = ipv6.NewPacketConn(c).WriteTo(message, control, &net.IPAddr{IP: net.IPv6linklocalallnodes})
			}
			return err
		})
		if time.Now().After(end) {
			t.Fatalf("the machine ignores an advertisement with a lifetime of %d: %v", seconds, err)
		}
	}
}

func hasAdvertisedRoute(t *testing.T) bool {
	return strings.Contains(run(t, "ip", "-6", "route", "show", "default"), "proto ra")
}

func TestIPv6KeepsTheAdvertisedRoute(t *testing.T) {
	d, other := online6(t)
	run(t, "ip", "-6", "route", "del", "default")
	shellIn(t, other, "sysctl net.ipv6.conf.up0.forwarding=1") // or else it denies being a router when it is asked for its address
	advertise(t, other, 1800)
	web := attach(t, d, "web")
	if !hasAdvertisedRoute(t) || readSysctl(setting6("all", "forwarding")) != "1" {
		t.Fatal("the route is gone, or forwarding is off")
	}
	shellIn(t, other, "ip addr add 2001:db8:9::9/128 dev up0 nodad")
	greet6(t, other, 90, "other")
	if got, err := greeting(web.Path, "tcp", "[2001:db8:9::9]:90", 10*time.Second); err != nil {
		t.Errorf("a host behind the router: %q, %v", got, err)
	}
	t.Log("it still listens to the router")
	advertise(t, other, 0)
	advertise(t, other, 1800)
	if err := d.Detach(t.Context(), "web"); err != nil || !hasAdvertisedRoute(t) || readSysctl(setting6("all", "forwarding")) != "0" {
		t.Errorf("afterwards the route is gone, or forwarding is on: %v", err)
	}
}

func TestIPv6MakesNoRouter(t *testing.T) {
	d, other := online6(t)
	attach(t, d, "web")
	third := d.files.dir + "/third"
	if err := netns.OnThread(func() error { return netns.New(third) }); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := netns.Remove(third); err != nil {
			t.Error(err)
		}
	}()
	run(t, "sh", "-ec", "ip link add lan1 up type veth peer up1 netns "+third+
		"; ip addr add 2001:db8:1::1/64 dev lan1 nodad; ip addr add fe80::11/64 dev lan1 nodad")
	defer run(t, "ip", "link", "del", "lan1")
	shellIn(t, third, "ip link set up1 up; ip addr add 2001:db8:1::2/64 dev up1 nodad; ip -6 route add default via 2001:db8:1::1")
	greet6(t, third, 90, "third")
	answers(t, netns.Thread, "[2001:db8:1::2]:90", "third")
	isSilent(t, other, "[2001:db8:1::2]:90")

	t.Log("unless the operator wants one")
	run(t, "sysctl", "net.ipv6.conf.all.forwarding=1")
	defer run(t, "sysctl", "net.ipv6.conf.all.forwarding=0")
	d.reconcile()
	answers(t, other, "[2001:db8:1::2]:90", "third")
	if err := d.Detach(t.Context(), "web"); err != nil || readSysctl(setting6("all", "forwarding")) != "1" {
		t.Errorf("the operator's forwarding is off: %v", err)
	}
}

func TestOnlyOwnIPv6FramesPass(t *testing.T) {
	own, neighbour, router := netip.MustParseAddr("10.1.0.2"), netip.MustParseAddr("10.1.0.3"), macAddress(netip.MustParseAddr("10.1.0.1"))
	frame := func(toMAC, fromMAC net.HardwareAddr, from netip.Addr, to string) []byte {
		return slices.Concat([]byte(toMAC), fromMAC, []byte{0x86, 0xdd}, make([]byte, 8), from.AsSlice(), netip.MustParseAddr(to).AsSlice())
	}
	vm, err := bpf.NewVM(slices.Concat(ownIPv6Frames(own, router), ownFrames(own)))
	if err != nil {
		t.Fatal(err)
	}
	good := frame(router, macAddress(own), address6(own), there6)
	for name, f := range map[string][]byte{
		"its own":               good,
		"another's address":     frame(router, macAddress(own), address6(neighbour), there6),
		"a link-local address":  frame(router, macAddress(own), gateway6, there6),
		"another's MAC":         frame(router, macAddress(neighbour), address6(own), there6),
		"to a neighbour":        frame(macAddress(neighbour), macAddress(own), address6(own), address6(neighbour).String()),
		"to all":                frame(router, macAddress(own), address6(own), "ff02::1"),
		"to a link-local one":   frame(router, macAddress(own), address6(own), "fe80::2"),
		"with a cut-off header": good[:40],
	} {
		if got, err := vm.Run(f); err != nil || (got != int(netlink.TC_ACT_SHOT)) != (name == "its own") {
			t.Errorf("%s: verdict %d, %v", name, got, err)
		}
	}
}
