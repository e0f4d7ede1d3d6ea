package dns

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

func TestAliasesAndPodNames(t *testing.T) {
	names, machine := catalogue(), upstream(t, public)
	add := func(name string, endpoints ...plugins.Endpoint) {
		names.Update([]*plugins.Service{{ServiceName: plugins.ServiceName{Namespace: "default", Name: name}, Headless: true, Endpoints: endpoints}}, nil)
	}
	for name, host := range map[string]string{"out": "example.org", "in": "web.shop.svc.cluster.local", "twice": "in", "loop": "loop"} {
		add(name, plugins.Endpoint{Tags: []string{plugins.AliasTag + host}})
	}
	pod := func(host, address string) plugins.Endpoint {
		return plugins.Endpoint{Instance: "0", Port: 80, Ready: true, Tags: []string{"host-" + host, plugins.PortTag + host[:1]},
			Direct: true, Target: netip.AddrPortFrom(ip(address), 0)}
	}
	add("peers", pod("peers-0", "10.208.0.1"), pod("other-0", "10.208.0.2"))
	s, err := Listen(askers[""], Config{
		Names: names, Log: slog.New(slog.DiscardHandler), Asker: func(netip.Addr) (Caller, bool) { return Caller{}, true },
		Forwarders: func() ([]netip.AddrPort, []string) { return []netip.AddrPort{machine}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for question, want := range map[string]string{
		"CNAME out": "example.org.", "A out": "203.0.113.1, example.org.", "A twice": "240.96.0.2, in., web.shop.svc.cluster.local.", "A loop": "SERVFAIL",
		"A peers-0.peers": "10.208.0.1", "A other-0.peers": "10.208.0.2", "SRV _o._tcp.peers": "0 1 80 other-0.peers.default.svc.cluster.local.",
	} {
		kind, name, _ := strings.Cut(question, " ")
		if got := ask(s, "", kind, name); got != want {
			t.Errorf("%s: got %q, want %q", question, got, want)
		}
	}
}
