package firewall

import (
	"errors"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

// Inside are the rules within a network's own namespace. They do what a sidecar proxy would.
type Inside struct {
	// Upstreams maps a local address, or 0.0.0.0 for all, to a service's virtual address. An invalid destination
	// gets no rule, so its connections are refused.
	Upstreams map[netip.AddrPort]netip.AddrPort
	// Loopback are the ports whose connections from outside go to 127.0.0.1.
	Loopback []uint16
}

// Install replaces the rules in the calling thread's network namespace. Empty chains are kept, because the kernel
// translates established connections only while NAT chains exist.
func (in Inside) Install() error {
	var local, incoming []rule
	for _, proto := range protocols {
		for from, to := range in.Upstreams {
			at := single(destAddr, from.Addr())
			if from.Addr().IsUnspecified() {
				at = toMachine()
			}
			if to.IsValid() {
				local = append(local, rule{at, protocol(proto), toPort(from.Port()), dnat(to)})
			}
		}
		for _, port := range in.Loopback {
			incoming = append(incoming, rule{toMachine(), protocol(proto), toPort(port), dnat(netip.AddrPortFrom(localhost, port))})
		}
	}
	var s socket
	err := s.replaceTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "steppe"}, func(c *nftables.Conn, t *nftables.Table) error {
		guardLoopback(c, t)
		chain := chainsOf(c, t)
		chain("local", nftables.ChainTypeNAT, nftables.ChainHookOutput, nftables.ChainPriorityNATDest, local...)
		chain("incoming", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, incoming...)
		chain("outgoing", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource,
			rule{ifname(expr.MetaKeyOIFNAME, expr.CmpOpNeq, "lo"), address(sourceAddr, loopback), {&expr.Masq{}}})
		return nil
	})
	return errors.Join(err, s.disconnect())
}

var (
	dockerResolver = netip.MustParseAddr(plugins.DockerResolver)
	// dockerAlias replaces dockerResolver on the bridge, so that responses to those queries can be recognized.
	dockerAlias = Resolver.Next()

	kubernetesAPI = netip.MustParseAddrPort(plugins.KubernetesAPI)
	// apiCaller replaces the source of connections to the API's port 443, for the same reason.
	apiCaller = kubernetesAPI.Addr().Next()
)

const httpsPort = 443

// rewritePort is "tcp sport set PORT" or "tcp dport set PORT".
func rewritePort(offset uint32, port uint16) []expr.Any {
	const checksum = 16
	return []expr.Any{&expr.Immediate{Register: 1, Data: service(port)[:2]}, &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2,
		CsumType: expr.CsumTypeInet, CsumOffset: checksum,
	}}
}

// LeadDockerResolver redirects Docker's resolver address, 127.0.0.11, to the node's name server. It acts on the calling
// thread's network namespace, and the argument own is that namespace's address. The rules rewrite packets statelessly, because
// NAT would enable connection tracking, which slows the container's start and all of its traffic.
// The same chains lead port 443 of the Kubernetes API's address to the agent.
func LeadDockerResolver(own netip.Addr) error {
	var s socket
	err := s.run(func(c *nftables.Conn) error {
		t := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "steppe-dns"}
		if _, err := c.ListTableOfFamily(t.Name, t.Family); err == nil {
			return nil
		}
		c.AddTable(t)
		chain := chainsOf(c, t)
		tcp := protocol(unix.IPPROTO_TCP)
		chain("questions", nftables.ChainTypeRoute, nftables.ChainHookOutput, nftables.ChainPriorityRaw,
			rule{single(destAddr, dockerResolver), toPort(DNSPort), rewrite(sourceAddr, own), rewrite(destAddr, dockerAlias)},
			rule{single(destAddr, kubernetesAPI.Addr()), tcp, toPort(httpsPort), rewrite(sourceAddr, apiCaller), rewritePort(destPort, kubernetesAPI.Port())})
		chain("answers", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPrioritySELinuxLast,
			rule{single(sourceAddr, dockerAlias), rewrite(sourceAddr, dockerResolver), rewrite(destAddr, localhost)},
			rule{single(destAddr, apiCaller), tcp, rewrite(destAddr, localhost), rewritePort(0, httpsPort)})
		return nil
	})
	return errors.Join(err, s.disconnect())
}
