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
	"github.com/steppe-project/steppe/plugins"
)

// stampChain is the name of a chain whose only rule stores the hash of the configuration (Policy.stamp) in its comment.
const stampChain = "stamp"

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
}

// directionsOf returns the outbound direction, the inbound one, and the one from node ports to instances on other machines.
func directionsOf(t *nftables.Table) [3]direction {
	jumps := func(id uint32, name string) *nftables.Set {
		return &nftables.Set{Table: t, ID: id, Name: name, IsMap: true, KeyType: addressType(t), DataType: nftables.TypeVerdict}
	}
	inboundIf := func(applies func(Guarded) bool) func(Guarded) *plugins.Filter {
		return func(g Guarded) *plugins.Filter {
			if applies(g) {
				return g.Inbound
			}
			return nil
		}
	}
	return [3]direction{
		{jumps(1, "outbound"), outboundChain, func(g Guarded) *plugins.Filter { return g.Outbound }, sourceAddr, destAddr},
		{jumps(2, "inbound"), inboundChain, inboundIf(func(g Guarded) bool { return len(g.Remote) == 0 }), destAddr, sourceAddr},
		{jumps(3, "remote"), inboundChain, inboundIf(func(g Guarded) bool { return len(g.Remote) > 0 && !isIPv6(t) }), destAddr, sourceAddr},
	}
}

func (d direction) elements(guards []Guarded) []nftables.SetElement {
	var out []nftables.SetElement
	for _, g := range guards {
		if d.filter(g) == nil {
			continue
		}
		for _, addr := range d.addresses(g) {
			out = append(out, nftables.SetElement{Key: addr.AsSlice(), VerdictData: &expr.Verdict{Kind: expr.VerdictJump, Chain: d.chain(g.ID)}})
		}
	}
	return out
}

// addresses returns those that a guard's networks have in the table's packets.
func (d direction) addresses(g Guarded) (all []netip.Addr) {
	if !isIPv6(d.jumps.Table) {
		return g.Addresses
	}
	for _, addr := range g.Addresses {
		all = append(all, nat64.Embed(nat64.Containers, addr), nat64.Embed(nat64.Translated, addr))
	}
	return all
}

// check jumps to the policy chain for a packet's address: "ip saddr vmap @outbound" or "ip daddr vmap @inbound" in nft syntax.
func (d direction) check() rule {
	return rule{{
		loadAddress(d.own, isIPv6(d.jumps.Table)),
		&expr.Lookup{SourceRegister: 1, IsDestRegSet: true, SetName: d.jumps.Name, SetID: d.jumps.ID},
	}}
}

// isReply is "ct direction reply".
func isReply() []expr.Any {
	return []expr.Any{&expr.Ct{Register: 1, Key: expr.CtKeyDIRECTION}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{1}}}
}

// sentBy is "meta skuid USER".
func sentBy(user uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeySKUID, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(user)}}
}

// notSentByGroup is "meta skgid != GROUP".
func notSentByGroup(group uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeySKGID, Register: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(group)}}
}

// fromIngress matches source addresses that end in .255 ("ip saddr & 0.0.0.255 == 0.0.0.255"). In the tunnel, these belong to
// the machines' ingress proxies (Mesh.Ingress).
func fromIngress() []expr.Any {
	last := []byte{0, 0, 0, 255}
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: sourceAddr, Len: 4},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: last, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: last},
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
		errs = append(errs, c.AddSet(peerSet(t, i+1), nil), chunked(c.SetAddElements, peerSet(t, i+1), membersBut(members, nil)))
	}
	for _, d := range directions {
		for _, g := range p.config.Guards {
			if d.filter(g) != nil {
				chain(d.chain(g.ID), "", nil, nil, p.guardRules(g, d, counts[d.chain(g.ID)])...)
			}
		}
		errs = append(errs, c.AddSet(d.jumps, nil), chunked(c.SetAddElements, d.jumps, d.elements(p.config.Guards)))
	}
	outbound, inbound := directions[0].check(), directions[1].check()
	accept := verdict(expr.VerdictAccept, "")
	reply, related := rule{isReply(), accept}, rule{hasState(expr.CtStateBitRELATED), accept}
	established := hasState(expr.CtStateBitESTABLISHED)
	forward := []rule{reply, related}
	if p.config.Tunnel != "" { // let established ingress connections finish after their route is removed
		forward = append(forward, rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Tunnel), fromIngress(), established, accept})
		// What comes from the bridge or the tunnel keeps its source address, so its receiver's machine can judge it.
		fromOutside := rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, p.config.Bridge), ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, p.config.Tunnel)}
		forward = append(forward, append(fromOutside, directions[2].check()...))
	}
	input := []rule{reply, related}
	output := []rule{{isKnownConnection(), accept}, {sentBy(0), notSentByGroup(plugins.ErrandGroup), accept}, inbound}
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
	c.AddRule(&nftables.Rule{
		Table: t, Chain: c.AddChain(&nftables.Chain{Table: t, Name: stampChain}),
		Exprs: verdict(expr.VerdictReturn, ""), UserData: userdata.AppendString(nil, userdata.TypeComment, p.stamp),
	})
	return errors.Join(errs...)
}

// ingressRules admit the ingress proxies of all machines, but only on certain ports. A job can point a route at any address, so
// admitting them everywhere would bypass the policies.
func (p *Policy) ingressRules(ports []uint16) (rules []rule) {
	for _, port := range ports {
		allow := slices.Concat(protocol(unix.IPPROTO_TCP), toPort(port), verdict(expr.VerdictReturn, ""))
		rules = append(rules, rule{sentBy(plugins.IngressUser), allow})
		if p.config.Tunnel != "" {
			rules = append(rules, rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Tunnel), fromIngress(), allow})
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
	case ipv6 != p.IPv6:
		return nil, false
	case r.Set > 0:
		peer = isOneOf(d.other, peerSet(d.jumps.Table, r.Set))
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
	if len(g.Remote) == 0 {
		for _, own := range inFamily(d.jumps.Table, g.Addresses) {
			rules = append(rules, rule{single(d.other, own), allow})
		}
	}
	if d.own == destAddr {
		rules = append(rules, p.ingressRules(g.Routed)...)
	}
	for _, r := range d.filter(g).Rules {
		peer, applies := p.peerOf(r, d)
		if !applies {
			continue
		}
		if len(r.Ports) == 0 {
			rules = append(rules, rule{peer, allow})
		}
		for _, ports := range r.Ports {
			rules = append(rules, rule{peer, protocol(ports.Protocol), toPorts(ports.First, ports.Last), allow})
		}
	}
	// Drop instead of rejecting: a client whose address has not reached this node yet then succeeds when it retransmits.
	return append(rules, rule{isNewConnection(), {&expr.Counter{Packets: refused}}}, rule{verdict(expr.VerdictDrop, "")})
}
