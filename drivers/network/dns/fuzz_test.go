package dns

import (
	"log/slog"
	"net/netip"
	"testing"

	"github.com/miekg/dns"
)

// FuzzQuery: every message that can be read gets an answer that can be sent. There is no forwarder, so no socket is used.
func FuzzQuery(f *testing.F) {
	for _, name := range []string{
		"web.", "web.shop.", "db-0.db.default.svc.cluster.local.", "_web._tcp.service.consul.", "blue.web.service.consul.", "large.default.steppe.",
		"1.0.96.240.in-addr.arpa.", "localhost.", "tasks.web.", "steppe.", "example.com.",
	} {
		for _, kind := range []uint16{dns.TypeA, dns.TypeSRV, dns.TypePTR, dns.TypeSOA} {
			packed, err := new(dns.Msg).SetQuestion(name, kind).SetEdns0(1232, false).Pack()
			if err != nil {
				f.Fatal(err)
			}
			f.Add(packed)
		}
	}
	config := Config{
		Names: catalogue(), Log: slog.New(slog.DiscardHandler),
		Forwarders: func() ([]netip.AddrPort, []string) { return nil, []string{"office.site"} },
		Asker:      func(netip.Addr) (Caller, bool) { return Caller{Namespace: "default", Search: []string{"shop"}}, true },
	}
	s := &Server{config: config, forward: newForwarder(config)}
	f.Fuzz(func(t *testing.T, packed []byte) {
		var q dns.Msg
		if q.Unpack(packed) != nil {
			return
		}
		answer := s.answer(&q, askers["default"], "udp")
		if q.IsEdns0() != nil && answer.IsEdns0() == nil {
			answer.SetEdns0(maxDatagram, false) // as serve does
		}
		answer.Truncate(dns.MaxMsgSize)
		sent, err := answer.Pack()
		if err != nil {
			t.Fatalf("%v: the answer to %v cannot be sent:\n%v", err, q.Question, answer)
		}
		var read dns.Msg
		if err := read.Unpack(sent); err != nil || read.Id != q.Id || !read.Response {
			t.Fatalf("%v: the answer to %v cannot be read:\n%v", err, q.Question, answer)
		}
	})
}
