package firewall

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/nat64"
)

// A packet that another program's table drops is lost, even if ours accepts it. Docker and ufw set a chain's
// policy to drop, and firewalld and many hand-written rulesets end with a reject rule. So rules that accept the
// bridge's traffic are inserted at the top of such chains, encoded as iptables would encode them so that it can
// still read the table.
const (
	firewalld = "firewalld"
	// dockerUser is the chain that Docker provides for other programs' rules.
	dockerUser = "DOCKER-USER"
)

// Outside is a sample address that represents any other machine. It is reserved for documentation (RFC 5737).
var Outside = netip.MustParseAddr("203.0.113.203")

// container returns a sample container address.
func (r Config) container() netip.Addr { return r.gateway().Next() }

func (r Config) gateway() netip.Addr { return r.Subnet.Addr().Next() }

// leaving6 returns a container's packet to an IPv6 host.
func (r Config) leaving6() packet {
	return packet{in: r.Bridge, out: r.IPv6.Uplink, from: nat64.Embed(nat64.Containers, r.container()), to: Outside6}
}

// needed returns a packet that the chain must accept for containers to work at all, or false if there is none.
func (r Config) needed(c foreignChain) (packet, bool) {
	switch {
	case !c.routed() || c.Type != nftables.ChainTypeFilter:
	case isIPv6(c.Table) && hooked(c.Chain, nftables.ChainHookForward):
		return r.leaving6(), r.IPv6.On
	case isIPv6(c.Table) && hooked(c.Chain, nftables.ChainHookInput):
		return packet{in: nat64.Link, from: nat64.Embed(nat64.Translated, r.container()), to: Outside6, translated: true, marked: true}, r.IPv6.On
	case isIPv6(c.Table):
	case hooked(c.Chain, nftables.ChainHookForward):
		return packet{in: r.Bridge, out: r.Uplink, from: r.container(), to: Outside}, true
	case hooked(c.Chain, nftables.ChainHookInput):
		return packet{in: r.Bridge, from: r.container(), to: Resolver, translated: true, marked: true}, true
	case hooked(c.Chain, nftables.ChainHookOutput):
		return packet{out: r.Bridge, from: r.gateway(), to: r.container(), translated: true}, true
	}
	return packet{}, false
}

// blockingChains returns the chains that need our accept rules. A chain that restricts only some traffic is left alone,
// because rules at its top would override the operator's intent.
func (f *Table) blockingChains(chains []foreignChain) []foreignChain {
	var out []foreignChain
	for _, c := range chains {
		p, filters := f.rules.needed(c)
		if !filters || c.table.owned {
			continue
		}
		p.ignored = f.mark()
		// Published ports and services need these chains opened even if they already accept outgoing traffic of
		// containers.
		closedByDefault := !hooked(c.Chain, nftables.ChainHookOutput) && (c.dropsByPolicy() || c.Table.Name == firewalld)
		if !closedByDefault && !p.droppedBy(c) {
			continue
		}
		if hooked(c.Chain, nftables.ChainHookForward) && c.jumpsTo(dockerUser) {
			c.Chain = &nftables.Chain{Table: c.Table, Name: dockerUser, Hooknum: c.Hooknum}
		}
		out = append(out, c)
	}
	return out
}

func (c foreignChain) jumpsTo(chain string) bool {
	return slices.ContainsFunc(c.table.rules[c.Name], func(r foreignRule) bool { return packet{}.decide(r).Chain == chain })
}

// mark returns the comment that identifies our rules in other programs' chains.
func (f *Table) mark() string { return f.table().Name }

// passes returns the match expressions of the rules that accept the traffic of the bridge, the tunnel, the translator and node ports in c.
func (f *Table) passes(c *nftables.Chain) [][]expr.Any {
	link := func(key expr.MetaKey, name string) []expr.Any {
		return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: append([]byte(name), 0)}}
	}
	from, to := link(expr.MetaKeyIIFNAME, f.rules.Bridge), link(expr.MetaKeyOIFNAME, f.rules.Bridge)
	var fromTunnel, toTunnel [][]expr.Any
	if tunnel := f.rules.Mesh.Tunnel; tunnel != "" {
		fromTunnel = append(fromTunnel, slices.Concat(link(expr.MetaKeyIIFNAME, tunnel), hasPassMark()))
		toTunnel = append(toTunnel, link(expr.MetaKeyOIFNAME, tunnel))
	}
	if f.rules.IPv6.On {
		fromTunnel = append(fromTunnel, slices.Concat(link(expr.MetaKeyIIFNAME, nat64.Link), hasPassMark()))
		toTunnel = append(toTunnel, link(expr.MetaKeyOIFNAME, nat64.Link))
	}
	switch {
	case hooked(c, nftables.ChainHookOutput):
		return append(toTunnel, to)
	case hooked(c, nftables.ChainHookForward):
		return [][]expr.Any{hasPassMark(), from, to}
	case isIPv6(c.Table):
		return append(fromTunnel, slices.Concat(from, hasPassMark()))
	}
	names := single(destAddr, Resolver)
	if c.Table.Family == nftables.TableFamilyINet {
		names = slices.Insert[[]expr.Any, expr.Any](names, 0,
			&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.NFPROTO_IPV4}})
	}
	return append(fromTunnel, slices.Concat(from, names), slices.Concat(from, hasPassMark()))
}

// commented finds the rules that have the given comment, in a chain of this chain's table.
func (c foreignChain) commented(name, comment string) []*nftables.Rule {
	var out []*nftables.Rule
	for _, r := range c.table.rules[name] {
		if r.comment == comment {
			out = append(out, &nftables.Rule{Table: c.Table, Chain: &nftables.Chain{Table: c.Table, Name: name}, Handle: r.handle})
		}
	}
	return out
}

// unopenedChains returns the blocking chains in which our rules are missing, or duplicated by loading a saved ruleset.
func (f *Table) unopenedChains(chains []foreignChain) []foreignChain {
	return slices.DeleteFunc(f.blockingChains(chains), func(c foreignChain) bool {
		return len(c.commented(c.Name, f.mark())) == len(f.passes(c.Chain))
	})
}

// addPassRules adds rules that accept the bridge's traffic to other programs' chains.
func (f *Table) addPassRules() error {
	chains, err := f.others()
	closed := f.unopenedChains(chains)
	if err != nil || len(closed) == 0 {
		return err
	}
	return changedMeanwhile(f.run(func(c *nftables.Conn) error {
		for _, chain := range closed {
			if err := deleteRules(c, chain.commented(chain.Name, f.mark())); err != nil {
				return err
			}
			for _, match := range f.passes(chain.Chain) {
				accept := slices.Concat(match, []expr.Any{&expr.Counter{}}, verdict(expr.VerdictAccept, ""))
				c.InsertRule(&nftables.Rule{Table: chain.Table, Chain: chain.Chain,
					UserData: userdata.AppendString(nil, userdata.TypeComment, f.mark()), Exprs: accept})
			}
		}
		return nil
	}))
}

// removePassRules removes our rules from other programs' chains.
func (f *Table) removePassRules() error {
	chains, err := f.others()
	var ours []*nftables.Rule
	seen := map[*foreignTable]bool{}
	for _, c := range chains {
		if seen[c.table] || c.table.owned {
			continue
		}
		seen[c.table] = true
		for name := range c.table.rules {
			ours = append(ours, c.commented(name, f.mark())...)
		}
	}
	if err != nil || len(ours) == 0 {
		return err
	}
	return changedMeanwhile(f.run(func(c *nftables.Conn) error { return deleteRules(c, ours) }))
}

func deleteRules(c *nftables.Conn, rules []*nftables.Rule) error {
	for _, r := range rules {
		if err := c.DelRule(r); err != nil {
			return err
		}
	}
	return nil
}

// changedMeanwhile ignores the error that occurs when a chain's owner has just recreated it. The next check finds
// the new chain.
func changedMeanwhile(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
