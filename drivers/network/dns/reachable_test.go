package dns

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

func TestUnreachableIPv4IsLeftOut(t *testing.T) {
	machine := upstream(t, func(q *dns.Msg) *dns.Msg {
		m, question := reply(q, dns.RcodeSuccess), q.Question[0]
		has := map[string][]string{"both.org.": {"203.0.113.1", "2001:db8::1"}, "four.org.": {"203.0.113.1"}, "near.org.": {"10.0.0.1", "2001:db8::1"}}
		for _, text := range has[question.Name] {
			if r := addressRecord(question.Name, ip(text), 60); r.Header().Rrtype == question.Qtype {
				m.Answer = append(m.Answer, r)
			}
		}
		return m
	})
	s, err := Listen(askers[""], Config{
		Names: catalogue(), Log: slog.New(slog.DiscardHandler), LacksRoute: func(a netip.Addr) bool { return !a.IsPrivate() },
		Asker: func(from netip.Addr) (Caller, bool) {
			return map[netip.Addr]Caller{askers["shop"]: {Namespace: "shop"}}[from], true
		},
		Forwarders: func() ([]netip.AddrPort, []string) { return []netip.AddrPort{machine}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for question, want := range map[string]string{
		"shop A both.org": "", "shop AAAA both.org": "2001:db8::1", "shop A four.org": "203.0.113.1", "shop A near.org": "10.0.0.1",
		"shop A web": "240.96.0.2", " A both.org": "203.0.113.1",
	} {
		words := strings.Split(question, " ")
		if got := ask(s, words[0], words[1], words[2]); got != want {
			t.Errorf("%s: got %q, want %q", question, got, want)
		}
	}
}
