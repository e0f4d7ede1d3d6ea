package firewall

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

// Mesh holds the bridge's settings for the cluster's network. The zero value means that it is not part of that network.
type Mesh struct {
	// Blocks are this node's subnets of the cluster's network. They lie outside Config.Subnet, and the addresses that networks
	// on the bridge get from them are routed individually.
	Blocks []netip.Prefix
	// Tunnel is the WireGuard link to the subnets of other machines, which lie in Range. It is "" if there are no other machines.
	Tunnel string
	Range  netip.Prefix
	// Ingress is the source address of the ingress proxy's connections in the tunnel, by which policy rules recognize them. It
	// is the last address of a block.
	Ingress netip.Addr
	// Aliases maps a network's own address to the address in Range by which other machines reach it.
	Aliases map[netip.Addr]netip.Addr
}

// TunnelPrefix begins the name of a tunnel's link. Tunnels is firewalld's pattern for these names.
const (
	TunnelPrefix = "stwg-"
	Tunnels      = TunnelPrefix + "+"
)

// BeaconPort is the closed TCP port that machines connect to when they test connectivity. At its own tunnel address, a machine
// refuses the connection with a TCP reset instead of an ICMP error. 0.5.0 reads this: without the reset, it does not
// probe the machine's beacon, an empty container network.
const BeaconPort = 9

// aliasChain is the name of the NAT chain for aliases, the cluster network addresses of containers that were started without one.
const aliasChain = "aliases"

// beforeMasquerade is a chain priority ahead of other programs' masquerading, which would hide a caller's address.
var beforeMasquerade = nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource - 5)

// selfSet is the nftables set that holds "ADDR . ADDR" for each address in this node's subnets. It detects packets whose source
// equals their destination, since a rule cannot compare two fields of a packet.
func selfSet(t *nftables.Table) *nftables.Set {
	return &nftables.Set{Table: t, ID: 4, Name: "selves", KeyType: nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeIPAddr)}
}

func (m Mesh) selves() []nftables.SetElement {
	var out []nftables.SetElement
	for _, block := range m.Blocks {
		for addr := block.Addr(); block.Contains(addr); addr = addr.Next() {
			out = append(out, nftables.SetElement{Key: slices.Concat(addr.AsSlice(), addr.AsSlice())})
		}
	}
	return out
}

// toItself matches packets whose source equals their destination: "ip saddr . ip daddr @selves" in nft syntax.
func toItself(selves *nftables.Set) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: sourceAddr, Len: 4},
		&expr.Payload{DestRegister: second, Base: expr.PayloadBaseNetworkHeader, Offset: destAddr, Len: 4},
		&expr.Lookup{SourceRegister: first, SetName: selves.Name, SetID: selves.ID},
	}
}

// translate builds the nft statement "snat to ADDR" or "dnat to ADDR".
func translate(kind expr.NATType, to netip.Addr) []expr.Any {
	return []expr.Any{&expr.Immediate{Register: 1, Data: to.AsSlice()}, &expr.NAT{Type: kind, Family: uint32(familyOf(to)), RegAddrMin: 1}}
}

// icmpType is "icmp type KIND".
func icmpType(kind byte) []expr.Any {
	return append(protocol(unix.IPPROTO_ICMP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Len: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{kind}})
}

// dropRedirects drops ICMP redirects, which would tell containers on the bridge to talk directly and bypass the host's rules.
func dropRedirects(bridge string) rule {
	const redirect = 5
	return rule{ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, bridge), icmpType(redirect), verdict(expr.VerdictDrop, "")}
}

// clampSegments clamps the TCP MSS to the route's MTU: "tcp flags syn tcp option maxseg size set rt mtu" in nft syntax.
func clampSegments() []expr.Any {
	const flags, syn, maxSegment = 13, 0x02, 2
	return append(protocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{syn}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{0}},
		&expr.Rt{Register: 1, Key: expr.RtTCPMSS},
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 2, Size: 2},
		&expr.Exthdr{SourceRegister: 1, Type: maxSegment, Offset: 2, Len: 2, Op: expr.ExthdrOpTcpopt})
}

// addMeshRules adds the chains for this node's subnets of the cluster's network, and for the WireGuard tunnel.
func addMeshRules(c *nftables.Conn, t *nftables.Table, r Config) error {
	m := r.Mesh
	if len(m.Blocks) == 0 {
		return nil
	}
	selves := selfSet(t)
	if err := c.AddSet(selves, nil); err != nil {
		return err
	}
	toBridge, notToBridge := ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, r.Bridge), ifname(expr.MetaKeyOIFNAME, expr.CmpOpNeq, r.Bridge)
	masquerade := []expr.Any{&expr.Masq{}}
	var sources []rule
	if m.Tunnel != "" {
		sources = addTunnelRules(c, t, r)
	}
	// Masquerade a container's connections to itself through a service. Otherwise it would drop the packets, because they come
	// from its own address.
	sources = append(sources, rule{toBridge, toItself(selves), masquerade})
	for _, block := range m.Blocks {
		sources = append(sources, rule{address(sourceAddr, block), notToBridge, ifname(expr.MetaKeyOIFNAME, expr.CmpOpNeq, "lo"), masquerade})
	}
	chain := chainsOf(c, t)
	chain("mesh-sources", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, beforeMasquerade, sources...)
	chain("mesh-redirects", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter, dropRedirects(r.Bridge))
	return chunked(c.SetAddElements, selves, m.selves())
}

// addTunnelRules adds the chains that filter the WireGuard tunnel's traffic, and that translate between containers' own and
// cluster addresses (aliases). It returns the source NAT rules for packets that enter the tunnel.
func addTunnelRules(c *nftables.Conn, t *nftables.Table, r Config) (sources []rule) {
	m, chain := r.Mesh, chainsOf(c, t)
	from, notFrom := ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, m.Tunnel), ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, m.Tunnel)
	to := ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, m.Tunnel)
	notFromBridge := ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, r.Bridge)
	drop, accept := verdict(expr.VerdictDrop, ""), verdict(expr.VerdictAccept, "")

	var aliases []rule
	for _, own := range slices.SortedFunc(maps.Keys(m.Aliases), netip.Addr.Compare) {
		aliases = append(aliases, rule{single(destAddr, m.Aliases[own]), translate(expr.NATTypeDestNAT, own)})
		sources = append(sources, rule{to, single(sourceAddr, own), translate(expr.NATTypeSourceNAT, m.Aliases[own])})
	}
	chain(aliasChain, "", nil, nil, aliases...)
	toAliases := rule{address(destAddr, m.Range), verdict(expr.VerdictJump, aliasChain)}
	chain("mesh-incoming", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, beforePorts, rule{notFrom, notFromBridge, accept}, toAliases)
	chain("mesh-local", nftables.ChainTypeNAT, nftables.ChainHookOutput, beforePorts, toAliases)

	chain("mesh-forged", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw,
		rule{address(sourceAddr, m.Range), notFrom, notFromBridge, ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, "lo"), drop})
	chain("mesh-forward", nftables.ChainTypeFilter, nftables.ChainHookForward, beforePorts,
		rule{from, to, setPassMark(), accept}, // traffic that this machine relays between two peers
		rule{from, ifname(expr.MetaKeyOIFNAME, expr.CmpOpNeq, r.Bridge), isNewConnection(), drop},
		// Connections from outside the bridge may be forwarded into the tunnel only through a node port.
		rule{to, notFromBridge, isNewConnection(), translated(expr.CmpOpEq), drop})
	// Tunnel traffic bypasses external firewalls, so it must not reach the agent or other programs on the host.
	const echoRequest, prohibited = 8, 13
	chain("mesh-machine", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityRaw,
		rule{from, icmpType(echoRequest), setPassMark(), accept},
		rule{from, isNewConnection(), protocol(unix.IPPROTO_TCP), toPort(BeaconPort), {&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}},
		rule{from, isNewConnection(), {&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: prohibited}}})
	chain("mesh-segments", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityMangle, rule{to, clampSegments()})
	sources = append(sources, rule{to, sentBy(plugins.IngressUser), translate(expr.NATTypeSourceNAT, m.Ingress)})
	// An errand must not pass for one of the machine's own programs.
	sources = append(sources, rule{to, sentByErrand(expr.CmpOpEq), translate(expr.NATTypeSourceNAT, m.Blocks[0].Addr())})
	// SNAT to the same source address keeps later chains from masquerading the packet.
	return append(sources, rule{to, address(sourceAddr, m.Range), snatTo(sourceAddr)}, rule{to, {&expr.Masq{}}})
}
