package dns

import (
	"fmt"
	"log/slog"
	"net/netip"
	"testing"

	"github.com/miekg/dns"
)

// TestOwnNames: the namespace "shop" has a server of its own, and nothing local is forwarded.
func TestOwnNames(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine := upstream(t, public)
	own := NewForwarder([]netip.AddrPort{upstream(t, func(q *dns.Msg) *dns.Msg {
		return fixed(q, "own", addressRecords(q, ip("203.0.113.2"))...)
	})}, log, func(dial func() error) error { return dial() })
	s, err := Listen(askers[""], Config{
		Names: catalogue(), Log: log,
		Forwarders: func() ([]netip.AddrPort, []string) { return []netip.AddrPort{machine}, nil },
		Asker: func(from netip.Addr) (Caller, bool) {
			return map[netip.Addr]Caller{askers["shop"]: {Namespace: "shop"}}[from], true
		},
		Own: func(from netip.Addr) *Forwarder { return map[netip.Addr]*Forwarder{askers["shop"]: own}[from] },
		Ranges: func() []netip.Prefix {
			return []netip.Prefix{netip.MustParsePrefix("240.96.0.0/16"), netip.MustParsePrefix("172.26.64.0/20")}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, c := range [][4]string{
		{"shop", "A", "web", "240.96.0.2"},
		{"shop", "A", "example.org", "203.0.113.2"},
		{"shop", "A", "vault.service.consul", "203.0.113.2"},
		{"shop", "A", "absent.shop.svc.steppe", "NXDOMAIN"},
		{"", "A", "example.org", "203.0.113.1"},
		{"", "A", "localhost", "127.0.0.1"},
		{"", "AAAA", "app.localhost", "::1"},
		{"", "PTR", "1.0.0.127.in-addr.arpa", "localhost."},
		{"", "PTR", "1.0.96.240.in-addr.arpa", "web.default.svc.steppe."},
		{"", "PTR", "1.1.96.240.in-addr.arpa", "1.db.default.svc.steppe."},
		{"", "PTR", "2.64.26.172.in-addr.arpa", "NXDOMAIN"},
		{"", "PTR", "1.2.0.192.in-addr.arpa", "203.0.113.1"},
		{"", "SOA", "svc.steppe", "ns.steppe. hostmaster.steppe. 1 0 0 0 1"},
		{"", "NS", "steppe", "ns.steppe."},
		{"", "A", "ns.steppe", "169.254.53.53"},
	} {
		if got := ask(s, c[0], c[1], c[2]); got != c[3] {
			t.Errorf("%q: %s", c, got)
		}
	}
	q := new(dns.Msg).SetQuestion("web.", dns.TypeA).SetEdns0(maxDatagram, false)
	q.IsEdns0().SetVersion(1)
	if m, err := dns.Exchange(q, fmt.Sprint("127.0.0.1:", s.UDP)); err != nil || m.Rcode != dns.RcodeBadVers || m.IsEdns0().Version() != 0 {
		t.Errorf("EDNS version 1: %v, %v", m, err)
	}
}
