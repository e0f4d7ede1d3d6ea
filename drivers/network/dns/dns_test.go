package dns

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

func TestMain(m *testing.M) { suite.NetworkMain(m, nil) }

var (
	ip = netip.MustParseAddr
	// askers are the source addresses of the machine, of two namespaces and of a stranger.
	askers = map[string]netip.Addr{"": ip("127.0.0.1"), "shop": ip("127.0.0.2"), "default": ip("127.0.0.3"), "stranger": ip("127.0.0.4")}
)

func catalogue() *Names {
	var all []*plugins.Service
	add := func(namespace, name string, endpoints ...plugins.Endpoint) *plugins.Service {
		s := &plugins.Service{ServiceName: plugins.ServiceName{Namespace: namespace, Name: name},
			Address: ip(fmt.Sprint("240.96.0.", len(all)+1)), Endpoints: endpoints}
		all = append(all, s)
		return s
	}
	at := netip.MustParseAddrPort
	add("default", "web",
		plugins.Endpoint{Port: 80, Ready: true, Weight: 3, Announced: at("192.0.2.1:81"), Tags: []string{"Blue"}},
		plugins.Endpoint{Port: 80, Ready: true, Weight: 1, Announced: at("192.0.2.2:82")},
		plugins.Endpoint{Port: 80, Announced: at("192.0.2.3:83")})
	add("shop", "web")
	db := add("default", "db", plugins.Endpoint{Port: 1, Instance: "0", Ready: true}, plugins.Endpoint{Port: 1, Instance: "1"})
	db.Headless, db.Instances = true, map[string]netip.Addr{"0": ip("240.96.1.0"), "1": ip("240.96.1.1")}
	add("default", "My_App.v2")
	add("com", "example")
	add("default", "example.com")
	add("Default", "twin")
	add("site", "web.office")
	add("default", "worker", plugins.Endpoint{Ready: true, Announced: at("192.0.2.9:0")}, plugins.Endpoint{Ready: true, Announced: at("[2001:db8::9]:0")})
	large := add("default", "large")
	for i := range 300 {
		large.Endpoints = append(large.Endpoints, plugins.Endpoint{Port: 80, Ready: true, Announced: at(fmt.Sprint("192.0.2.1:", i+1))})
	}
	names := NewNames()
	names.Update(all, nil)
	return names
}

// upstream starts an external name server.
func upstream(t *testing.T, answer func(q *dns.Msg) *dns.Msg) netip.AddrPort {
	t.Helper()
	suite.OwnNetwork(t)
	conn, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		if m := answer(q); m != nil {
			_ = w.WriteMsg(m)
		}
	}))
	return addrOf(conn.LocalAddr())
}

// public resolves every name except those under shop and site, so that a wrongly forwarded query is noticed.
func public(q *dns.Msg) *dns.Msg {
	name := q.Question[0].Name
	if strings.HasSuffix(name, ".shop.") || strings.HasSuffix(name, ".site.") {
		return reply(q, dns.RcodeNameError)
	}
	m := reply(q, dns.RcodeSuccess)
	m.Answer = []dns.RR{addressRecord(name, ip("203.0.113.1"), 60)}
	return m
}

func listen(t *testing.T, forwarders ...netip.AddrPort) (*Server, *bytes.Buffer) {
	t.Helper()
	suite.OwnNetwork(t)
	log := &bytes.Buffer{}
	s, err := Listen(askers[""], Config{
		Names: catalogue(), Log: slog.New(slog.NewTextHandler(log, nil)),
		Forwarders: func() ([]netip.AddrPort, []string) { return forwarders, []string{"office.site"} },
		Asker: func(from netip.Addr) (Caller, bool) {
			return map[netip.Addr]Caller{askers["shop"]: {Namespace: "shop"}, askers["default"]: {Namespace: "default"}}[from], from != askers["stranger"]
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s, log
}

// ask gives the sorted data of the answer and its additional records, or its error.
func ask(s *Server, asker, kind, name string) string {
	c := &dns.Client{Timeout: 2 * forwardTimeout, Dialer: &net.Dialer{LocalAddr: &net.UDPAddr{IP: askers[asker].AsSlice()}}}
	m, _, err := c.Exchange(new(dns.Msg).SetQuestion(name+".", dns.StringToType[kind]), fmt.Sprint("127.0.0.1:", s.UDP))
	if err != nil {
		return err.Error()
	}
	if m.Rcode != dns.RcodeSuccess {
		return dns.RcodeToString[m.Rcode]
	}
	var out []string
	for _, r := range append(m.Answer, m.Extra...) {
		out = append(out, strings.TrimPrefix(r.String(), r.Header().String()))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

func TestNames(t *testing.T) {
	s, _ := listen(t, upstream(t, public))
	for _, c := range []struct{ asker, kind, names, want string }{
		{"", "A", "web WeB.Default web.default.svc web.default.svc.steppe web.default.svc.cluster.local web.service.consul web.service.dc1.consul",
			"240.96.0.1"},
		{"shop", "A", "web web.shop web.service.consul", "240.96.0.2"},
		{"", "A", "web.shop web.shop.svc", "240.96.0.2"},
		{"", "AAAA", "web web.default.svc.steppe db default.svc.steppe svc.steppe service.consul", ""},
		{"", "A", "blue.web.service.consul c0000201.addr.steppe", "192.0.2.1"},
		{"", "SRV", "web _web._tcp.service.consul _http._tcp.web.default.svc _web._udp.default.svc.steppe",
			"1 1 82 c0000202.addr.steppe., 1 3 81 c0000201.addr.steppe., 192.0.2.1, 192.0.2.2"},
		{"", "SRV", "_web._blue.service.dc1.consul", "1 3 81 c0000201.addr.steppe., 192.0.2.1"},
		{"shop", "A", "db.default db.service.consul", "240.96.1.0"},
		{"", "A", "1.db db-1.db db-1 1.db.default db-1.db.default.svc.cluster.local db-1.default.svc.steppe 1.db.service.consul", "240.96.1.1"},
		{"", "A", "my_app.v2 My_App.v2.default.svc my_app.v2.service.consul", "240.96.0.4"},
		{"", "A", "worker", "192.0.2.9"},
		{"", "AAAA", "worker", "2001:db8::9"},
		{"", "A",
			"no.default no.default.svc no.steppe no.service.consul red.web.service.consul " +
				"2.db.default.svc.cluster.local twin.default x.addr.steppe web.office.site", "NXDOMAIN"},
		{"", "A", "example.com example.org printer twin", "203.0.113.1"},
		{"shop", "A", "example.com db", "203.0.113.1"},
		{"default", "A", "example.com", "240.96.0.6"},
		{"", "A", "example.com.svc", "240.96.0.5"},
		{"stranger", "A", "web example.org", "REFUSED"},
	} {
		for name := range strings.FieldsSeq(c.names) {
			if got := ask(s, c.asker, c.kind, name); got != c.want {
				t.Errorf("%s %s from %q: %q, want %q", c.kind, name, c.asker, got, c.want)
			}
		}
	}
	s.config.Names.Update(nil, []plugins.ServiceName{{Namespace: "default", Name: "My_App.v2"}})
	if got := ask(s, "", "A", "my_app.v2.default"); got != "NXDOMAIN" {
		t.Errorf("a service that was removed: %s", got)
	}
}

func TestTruncation(t *testing.T) {
	s, _ := listen(t)
	q := new(dns.Msg).SetQuestion("large.", dns.TypeSRV)
	if m, err := dns.Exchange(q, fmt.Sprint("127.0.0.1:", s.UDP)); err != nil || !m.Truncated || len(m.Answer) == 0 {
		t.Errorf("over UDP: %v, %v", m, err)
	}
	if m, _, err := (&dns.Client{Net: "tcp"}).Exchange(q, fmt.Sprint("127.0.0.1:", s.TCP)); err != nil || m.Truncated || len(m.Answer) != 300 {
		t.Errorf("over TCP: %v, %v", m, err)
	}
}

func TestLoop(t *testing.T) {
	var port, rounds atomic.Int32
	s, log := listen(t, upstream(t, func(q *dns.Msg) *dns.Msg {
		rounds.Add(1)
		m, _ := dns.Exchange(q, fmt.Sprint("127.0.0.1:", port.Load()))
		return m
	}), upstream(t, public))
	port.Store(int32(s.UDP))
	for i := range 10 {
		if got := ask(s, "", "A", fmt.Sprint(i, ".example.org")); got != "203.0.113.1" {
			t.Errorf("behind a forwarder that loops: %s", got)
		}
	}
	s.Close()
	if rounds.Load() > 2 || strings.Count(log.String(), "loops back") != 1 {
		t.Errorf("%d questions went round; log: %s", rounds.Load(), log)
	}
}

// TestDeadForwarder checks that a client at its limit of forwarded queries can still resolve services, and that
// other clients can resolve all names.
func TestDeadForwarder(t *testing.T) {
	closed := netip.MustParseAddrPort("127.0.0.1:1")
	s, _ := listen(t, closed, upstream(t, public))
	for s.forward.exchanges.acquire(askers["shop"]) {
	}
	for _, c := range [][3]string{{"shop", "example.org", "SERVFAIL"}, {"shop", "web", "240.96.0.2"}, {"", "example.org", "203.0.113.1"}} {
		if got := ask(s, c[0], "A", c[1]); got != c[2] {
			t.Errorf("%q: %s", c, got)
		}
	}
	if s.forward.ordered()[0].addr == closed {
		t.Error("the dead forwarder is still asked first")
	}
	s, _ = listen(t, closed)
	if got := ask(s, "", "A", "example.com"); got != "SERVFAIL" {
		t.Errorf("a public name while no forwarder answers: %s", got)
	}
}
