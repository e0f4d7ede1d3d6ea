package bridge

import (
	"net"
	"testing"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

// TestNamesAsInDocker: 127.0.0.11 answers, and a network's own server gets the names that are
// no service's, although it listens at port 53 inside.
func TestNamesAsInDocker(t *testing.T) {
	d := started(t, nil)
	offer(t, d, service(1))
	s, err := d.Attach(t.Context(),
		&plugins.NetworkRequest{ID: "a", Upstreams: []plugins.Upstream{{Port: 81, Service: "s1"}}, Forwarders: []string{plugins.DockerResolver, "127.0.0.1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Detach(t.Context(), "a")
	resolves(t, attach(t, d, "plain").Path, plugins.DockerResolver, "s1", "240.96.0.1")
	var conn net.PacketConn
	err = suite.Within(s.Path, func() (err error) {
		conn, err = net.ListenPacket("udp4", ":53")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		m := new(dns.Msg).SetReply(q)
		m.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.IPv4(203, 0, 113, 1)}}
		_ = w.WriteMsg(m)
	}))
	for _, server := range []string{plugins.DockerResolver, plugins.BridgeResolver} {
		resolves(t, s.Path, server, "s1", "240.96.0.1")
	}
	err = suite.Within(s.Path, func() error {
		m, err := dns.Exchange(new(dns.Msg).SetQuestion("example.org.", dns.TypeA), plugins.DockerResolver+":53")
		if err == nil && len(m.Answer) != 1 {
			t.Errorf("the network's own server was not asked: %v", m)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
