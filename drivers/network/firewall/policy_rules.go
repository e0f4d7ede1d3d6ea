package firewall

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/nat64"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// stampChain is the name of a chain whose only rule stores Policy.stamp in its comment.
const stampChain = "stamp"

const metadataChain = "metadata"

func inboundChain(id string) string  { return "in-" + id }
func outboundChain(id string) string { return "out-" + id }

// direction is what differs between the inbound and the outbound rules.
type direction struct {
	// jumps maps the address of each network that policies restrict to the chain with its rules.
	jumps  *nftables.Set
	chain  func(id string) string
	filter func(Guarded) *plugins.Filter
	// own is the packet offset of the address that the policy applies to, and other is the offset of the peer's address.
	own, other uint32
	// byPort is set if the keys of jumps have a destination port too.
	byPort bool
}

// directionsOf returns the outbound direction, the inbound one, the one from node ports to instances on other machines, and the
// one to the published ports of other machines.
func directionsOf(t *nftables.Table) []direction {
	jumps := func(id uint32, name string, key nftables.SetDatatype) *nftables.Set {
		return &nftables.Set{Table: t, ID: id, Name: name, IsMap: true, KeyType: key, DataType: nftables.TypeVerdict}
	}
	inboundIf := func(set *nftables.Set, applies func(Guarded) bool) direction {
		filter := func(g Guarded) *plugins.Filter {
			if applies(g) {
				return g.Inbound
			}
			return nil
		}
		return direction{jumps: set, chain: inboundChain, filter: filter, own: destAddr, other: sourceAddr}
	}
	addresses, ports := addressType(t), nftables.MustConcatSetType(addressType(t), nftables.TypeInetService)
	published := inboundIf(jumps(4, "published", ports), func(g Guarded) bool { return len(g.Published) > 0 })
	published.byPort = true
	outbound := func(g Guarded) *plugins.Filter { return g.Outbound }
	return []direction{
		{jumps: jumps(1, "outbound", addresses), chain: outboundChain, filter: outbound, own: sourceAddr, other: destAddr},
		inboundIf(jumps(2, "inbound", addresses), func(g Guarded) bool { return g.IsLocal() }),
		inboundIf(jumps(3, "remote", addresses), func(g Guarded) bool { return len(g.Remote) > 0 && !isIPv6(t) }),
		published,
	}
}

func (d direction) elements(guards []Guarded) []nftables.SetElement {
	var out []nftables.SetElement
	for _, g := range guards {
		if d.filter(g) == nil {
			continue
		}
		jump := &expr.Verdict{Kind: expr.VerdictJump, Chain: d.chain(g.ID)}
		for _, addr := range inTable(d.jumps.Table, g.Addresses) {
			out = append(out, nftables.SetElement{Key: addr.AsSlice(), VerdictData: jump})
		}
		for _, at := range g.Published {
			if familyOf(at.Addr()) == d.jumps.Table.Family {
				out = append(out, nftables.SetElement{Key: append(at.Addr().AsSlice(), service(at.Port())...), VerdictData: jump})
			}
		}
	}
	return out
}

// inTable returns the addresses that networks have in a table's packets. Sorted addresses stay sorted.
func inTable(t *nftables.Table, addresses []netip.Addr) (all []netip.Addr) {
	if !isIPv6(t) {
		return addresses
	}
	for _, prefix := range []netip.Prefix{nat64.Containers, nat64.Translated} {
		for _, addr := range addresses {
			all = append(all, nat64.Embed(prefix, addr))
		}
	}
	return all
}

// check jumps to the policy chain for a packet's address: "ip saddr vmap @outbound", "ip daddr vmap @inbound" or
// "ip daddr . th dport vmap @published" in nft syntax.
func (d direction) check() rule {
	load := loadAddress(d.own, isIPv6(d.jumps.Table))
	key := []expr.Any{load}
	if d.byPort {
		key = append(key, &expr.Payload{DestRegister: first + load.Len/4, Base: expr.PayloadBaseTransportHeader, Offset: destPort, Len: 2})
	}
	return rule{key, {&expr.Lookup{SourceRegister: 1, IsDestRegSet: true, SetName: d.jumps.Name, SetID: d.jumps.ID}}}
}

// isReply is "ct direction reply".
func isReply() []expr.Any {
	return []expr.Any{&expr.Ct{Register: 1, Key: expr.CtKeyDIRECTION}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{1}}}
}

// sentBy is "meta skuid USER".
func sentBy(user uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeySKUID, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(user)}}
}

// sentByErrand is "meta skgid GROUP" for plugins.ErrandGroup. With CmpOpNeq it matches the other local sockets.
func sentByErrand(op expr.CmpOp) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeySKGID, Register: 1},
		&expr.Cmp{Op: op, Register: 1, Data: binaryutil.NativeEndian.PutUint32(plugins.ErrandGroup)}}
}

// In the tunnel, the last byte of a source address tells a machine's own programs, and its ingress proxy (Mesh.Ingress), from instances.
const machineByte, ingressByte = 1, 255

// sourceEndsIn is "ip saddr & 0.0.0.255 == 0.0.0.LAST".
func sourceEndsIn(last byte) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: sourceAddr, Len: 4},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: []byte{0, 0, 0, 255}, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0, 0, 0, last}},
	}
}

// outside is "ip saddr != RANGE" or "ip daddr != RANGE".
func outside(offset uint32, of netip.Prefix) []expr.Any {
	match := address(offset, of)
	match[len(match)-1].(*expr.Cmp).Op = expr.CmpOpNeq
	return match
}

// addRules adds the sets and chains. counts has the initial value of each chain's counter.
func (p *Policy) addRules(c *nftables.Conn, t *nftables.Table, counts map[string]uint64) error {
	directions := directionsOf(t)
	chain := chainsOf(c, t)
	var errs []error
	for i, members := range p.sets {
		errs = append(errs, c.AddSet(peerSet(t, i), nil), chunked(c.SetAddElements, peerSet(t, i), membersBut(members, nil)))
	}
	for _, d := range directions {
		for _, g := range p.config.Guards {
			if d.filter(g) != nil {
				chain(d.chain(g.ID), "", nil, nil, p.guardRules(g, d, counts[d.chain(g.ID)])...)
			}
		}
		errs = append(errs, c.AddSet(d.jumps, nil), chunked(c.SetAddElements, d.jumps, d.elements(p.config.Guards)))
	}
	outbound, inbound, published := directions[0].check(), directions[1].check(), directions[3].check()
	fromBridge := ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Bridge)
	chain(metadataChain, "", nil, nil, p.metadataRules(t)...)
	metadata := rule{isNewConnection(), verdict(expr.VerdictJump, metadataChain)}
	accept := verdict(expr.VerdictAccept, "")
	reply, related := rule{isReply(), accept}, rule{hasState(expr.CtStateBitRELATED), accept}
	established := hasState(expr.CtStateBitESTABLISHED)
	// A service can lead to any address, so the clients of its node port must not get at the metadata either.
	forward := []rule{reply, related, slices.Concat(rule{fromBridge}, metadata), slices.Concat(rule{translated(expr.CmpOpNeq)}, metadata)}
	forward = append(forward, slices.Concat(rule{fromBridge}, published))
	if p.config.Tunnel != "" { // let established ingress connections finish after their route is removed
		forward = append(forward, rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Tunnel), sourceEndsIn(ingressByte), established, accept})
		// What comes from the bridge or the tunnel keeps its source address, so its receiver's machine can judge it.
		fromOutside := rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, p.config.Bridge), ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, p.config.Tunnel)}
		forward = append(forward, append(fromOutside, directions[2].check()...))
	}
	input := []rule{reply, related, slices.Concat(rule{fromBridge}, metadata)}
	errand := rule{sentByErrand(expr.CmpOpEq)}
	output := []rule{
		{isKnownConnection(), accept}, {sentBy(0), sentByErrand(expr.CmpOpNeq), accept},
		slices.Concat(errand, metadata), slices.Concat(errand, published), inbound,
	}
	if !p.IPv6 {
		input = append(input, rule{single(destAddr, Resolver), translated(expr.CmpOpNeq), accept})
		output = slices.Insert(output, 0, dropRedirects(p.config.Bridge))
	}
	if !p.IPv6 && p.config.Translated { // the twin sees the other end's real address, but not where a node port leads
		forward = append(forward, rule{toTranslator(), accept}, rule{fromTranslator(), translated(expr.CmpOpEq), accept})
	}
	chain("policy-forward", nftables.ChainTypeFilter, nftables.ChainHookForward, nftables.ChainPriorityFilter, append(forward, outbound, inbound)...)
	chain("policy-input", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter, append(input, outbound)...)
	// The last packets of a closed socket have no UID, so the host's own connections are checked only when they start.
	chain("policy-output", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter, output...)
	p.addStamp(c, t)
	if p.config.Tunnel != "" {
		errs = append(errs, p.addShortcuts(c, t))
	}
	return errors.Join(errs...)
}

func (p *Policy) addStamp(c *nftables.Conn, t *nftables.Table) {
	c.AddRule(&nftables.Rule{
		Table: t, Chain: c.AddChain(&nftables.Chain{Table: t, Name: stampChain}),
		Exprs: verdict(expr.VerdictReturn, ""), UserData: userdata.AppendString(nil, userdata.TypeComment, p.stamp),
	})
}

// metadataRules refuse connections to the clouds' metadata services. Name servers in those ranges stay open, and so does the machine
// at the address of ours.
func (p *Policy) metadataRules(t *nftables.Table) []rule {
	if len(p.config.Metadata) == 0 {
		return nil
	}
	allow := verdict(expr.VerdictReturn, "")
	rules := []rule{{isOneOf(sourceAddr, peerSet(t, 0)), allow}}
	for _, proto := range protocols {
		rules = append(rules, rule{protocol(proto), toPort(DNSPort), allow})
	}
	if !p.IPv6 {
		rules = append(rules, rule{single(destAddr, Resolver), allow})
	}
	for _, r := range p.config.Metadata {
		if familyOf(r.Addr()) == t.Family {
			rules = append(rules,
				rule{address(destAddr, r), protocol(unix.IPPROTO_TCP), {&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}},
				rule{address(destAddr, r), protocol(unix.IPPROTO_UDP), verdict(expr.VerdictDrop, "")})
		}
	}
	return rules
}

// machines returns the ways to match FilterRule.Machines. What comes from neither the bridge nor the tunnel is from this
// machine, or has passed a published port.
func (p *Policy) machines() [][]expr.Any {
	local := ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, p.config.Bridge)
	if p.config.Tunnel == "" {
		return [][]expr.Any{local}
	}
	return [][]expr.Any{
		append(local, ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, p.config.Tunnel)...),
		append(ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Tunnel), sourceEndsIn(machineByte)...),
	}
}

// ingressRules admit the ingress proxies of all machines, but only on certain ports. A job can point a route at any address, so
// admitting them everywhere would bypass the policies.
func (p *Policy) ingressRules(ports []uint16) (rules []rule) {
	for _, port := range ports {
		allow := slices.Concat(protocol(unix.IPPROTO_TCP), toPort(port), verdict(expr.VerdictReturn, ""))
		rules = append(rules, rule{sentBy(plugins.IngressUser), allow})
		if p.config.Tunnel != "" {
			rules = append(rules, rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Tunnel), sourceEndsIn(ingressByte), allow})
		}
	}
	return rules
}

// peerOf matches the other end of a rule's connections, and reports whether the rule applies in this table.
func (p *Policy) peerOf(r plugins.FilterRule, d direction) (peer []expr.Any, applies bool) {
	ipv6 := r.Set == 0 && r.Range.Addr().Is6()
	// An IPv6 client of a node port has a stand-in here. So it matches no IPv4 range, and only the IPv6 range that has everybody.
	hasStandIns := !p.IPv6 && p.config.Translated && d.own == destAddr
	switch {
	case ipv6 && hasStandIns && r.Range.Bits() == 0 && len(r.Except) == 0:
		return address(d.other, nat64.Clients), true
	case r.Set > 0:
		peer = isOneOf(d.other, peerSet(d.jumps.Table, r.Set))
	case ipv6 != p.IPv6:
		return nil, false
	case r.Range.Bits() > 0:
		peer = address(d.other, r.Range)
	}
	if hasStandIns && r.Range.Overlaps(nat64.Clients) {
		peer = append(peer, outside(d.other, nat64.Clients)...)
	}
	for _, except := range r.Except {
		peer = append(peer, outside(d.other, except)...)
	}
	return peer, true
}

// guardRules returns the nftables rules that enforce one set of policy rules (a guard) in one direction.
func (p *Policy) guardRules(g Guarded, d direction, refused uint64) []rule {
	allow := verdict(expr.VerdictReturn, "")
	var rules []rule
	if g.IsLocal() {
		for _, own := range inFamily(d.jumps.Table, g.Addresses) {
			rules = append(rules, rule{single(d.other, own), allow})
		}
	}
	if d.own == destAddr {
		rules = append(rules, p.ingressRules(g.Routed)...)
	}
	allowPorts := func(peer []expr.Any, r plugins.FilterRule) {
		if len(r.Ports) == 0 {
			rules = append(rules, rule{peer, allow})
		}
		for _, ports := range r.Ports {
			rules = append(rules, rule{peer, protocol(ports.Protocol), toPorts(ports.First, ports.Last), allow})
		}
	}
	for _, r := range d.filter(g).Rules {
		if peer, applies := p.peerOf(r, d); applies && !r.Machines {
			allowPorts(peer, r)
		}
	}
	for _, r := range seq.Select(d.filter(g).Rules, func(r plugins.FilterRule) bool { return r.Machines }) {
		drop := verdict(expr.VerdictDrop, "") // these two connect on behalf of any job
		rules = append(rules, rule{sentBy(plugins.IngressUser), drop}, rule{sentByErrand(expr.CmpOpEq), drop})
		for _, peer := range p.machines() {
			allowPorts(peer, r)
		}
	}
	// Drop instead of rejecting: a client whose address has not reached this node yet then succeeds when it retransmits.
	return append(rules, rule{isNewConnection(), {&expr.Counter{Packets: refused}}}, rule{verdict(expr.VerdictDrop, "")})
}
