package dns

import (
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// reachable takes the IPv4 addresses that the machine has no route to out of a forwarded answer, if the name has IPv6 addresses too.
// A container always has IPv4, for the sake of services. So its programs would prefer those addresses, and many try only one.
func (s *Server) reachable(answer, q *dns.Msg, from netip.Addr, network string) *dns.Msg {
	validates := q.IsEdns0() != nil && q.IsEdns0().Do()
	if s.config.LacksRoute == nil || q.Question[0].Qtype != dns.TypeA || validates {
		return answer
	}
	useless := func(r dns.RR) bool {
		a, ok := r.(*dns.A)
		if !ok {
			return false
		}
		addr, ok := netip.AddrFromSlice(a.A.To4())
		return ok && s.config.LacksRoute(addr)
	}
	if !slices.ContainsFunc(answer.Answer, useless) {
		return answer
	}
	other := q.Copy()
	other.Question[0].Qtype = dns.TypeAAAA
	if slices.ContainsFunc(s.forward.ask(other, from, network).Answer, func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeAAAA }) {
		answer.Answer, answer.AuthenticatedData = slices.DeleteFunc(answer.Answer, useless), false
	}
	return answer
}
