package dns

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// serverName is the host name of the name server for the zones that this server answers.
const serverName = "ns.steppe"

var (
	resolver  = netip.MustParseAddr(plugins.BridgeResolver)
	loopbacks = []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()}
)

// local answers for the names that no forwarder can know: localhost (RFC 6761), the server's
// own, and the reverse names of the node's addresses. It returns nil for any other.
func (s *Server) local(q *dns.Msg, name string) *dns.Msg {
	if _, ok := below(name, "localhost"); ok {
		return fixed(q, "localhost", addressRecords(q, loopbacks...)...)
	}
	if name == serverName {
		return fixed(q, "steppe", addressRecords(q, resolver)...)
	}
	addr, ok := reversed(name)
	if !ok {
		return nil
	}
	var target string
	switch {
	case addr.IsLoopback():
		target = "localhost"
	case addr == resolver:
		target = serverName
	case s.config.Ranges != nil && slices.ContainsFunc(s.config.Ranges(), func(p netip.Prefix) bool { return p.Contains(addr) }):
		target = s.config.Names.nameOf(addr)
	default:
		return nil
	}
	if _, valid := dns.IsDomainName(target); !valid {
		return (*match)(nil).answer(q, "arpa")
	}
	return fixed(q, "arpa", &dns.PTR{Hdr: header(q.Question[0].Name, dns.TypePTR, addressTTL), Ptr: target + "."})
}

func addressRecords(q *dns.Msg, addrs ...netip.Addr) []dns.RR {
	return seq.Map(addrs, func(addr netip.Addr) dns.RR { return addressRecord(q.Question[0].Name, addr, addressTTL) })
}

// fixed answers q with the records that match its query type.
func fixed(q *dns.Msg, zone string, records ...dns.RR) *dns.Msg {
	out := parent.answer(q, zone)
	for _, r := range records {
		if kind := q.Question[0].Qtype; kind == r.Header().Rrtype || kind == dns.TypeANY {
			out.Answer, out.Ns = append(out.Answer, r), nil
		}
	}
	return out
}

// apex answers SOA and NS queries for one of our zones.
func apex(q *dns.Msg, zone string) *dns.Msg {
	return fixed(q, zone, soa(zone), &dns.NS{Hdr: header(zone+".", dns.TypeNS, addressTTL), Ns: serverName + "."})
}

// reversed parses the reverse DNS (PTR) name of an IPv4 address, or of ::1.
func reversed(name string) (netip.Addr, bool) {
	if name == "1"+strings.Repeat(".0", 31)+".ip6.arpa" {
		return netip.IPv6Loopback(), true
	}
	text, ok := strings.CutSuffix(name, ".in-addr.arpa")
	if !ok {
		return netip.Addr{}, false
	}
	parts := strings.Split(text, ".")
	slices.Reverse(parts)
	addr, err := netip.ParseAddr(strings.Join(parts, "."))
	return addr, err == nil && addr.Is4()
}

// nameOf is the full name of the service or instance with a virtual address; "" if there is none.
func (n *Names) nameOf(addr netip.Addr) string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for key, services := range n.services {
		for _, s := range services {
			if s.Address == addr {
				return key.Name + "." + key.Namespace + "." + plugins.ServiceDomain
			}
			for instance, at := range s.Instances {
				if at == addr {
					return instance + "." + key.Name + "." + key.Namespace + "." + plugins.ServiceDomain
				}
			}
		}
	}
	return ""
}
