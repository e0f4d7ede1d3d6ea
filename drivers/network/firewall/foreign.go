package firewall

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// A packet that another program's table drops is lost, whatever ours says. Docker and ufw
// set a chain's policy to drop; firewalld and many hand-written rules end with a refusal.
// Rules that let the bridge through are put first there, in the form in which iptables
// writes them, so that it reads them as its own.
const (
	firewalld = "firewalld"
	// dockerUser is the chain where docker expects the rules of others.
	dockerUser = "DOCKER-USER"
)

// Outside stands for any other machine. It is reserved for documentation (RFC 5737).
var Outside = netip.MustParseAddr("203.0.113.203")

// container is the address of some container.
func (r Config) container() netip.Addr { return r.gateway().Next() }

func (r Config) gateway() netip.Addr { return r.Subnet.Addr().Next() }

// needed is a packet that a chain must let through for containers to work at all.
func (r Config) needed(c foreignChain) (packet, bool) {
	switch {
	case !c.routed() || c.Type != nftables.ChainTypeFilter:
	case hooked(c.Chain, nftables.ChainHookForward):
		return packet{in: r.Bridge, out: r.Uplink, from: r.container(), to: Outside}, true
	case hooked(c.Chain, nftables.ChainHookInput):
		return packet{in: r.Bridge, from: r.container(), to: Resolver, translated: true, marked: true}, true
	case hooked(c.Chain, nftables.ChainHookOutput):
		return packet{out: r.Bridge, from: r.gateway(), to: r.container(), translated: true}, true
	}
	return packet{}, false
}

// doors are the chains in which the bridge has to be let through. A chain that only limits
// some traffic is none: rules at its top would undo what the operator meant.
func (f *Table) doors(chains []foreignChain) []foreignChain {
	var out []foreignChain
	for _, c := range chains {
		p, filters := f.rules.needed(c)
		if !filters || c.table.owned {
			continue
		}
		p.ignored = f.mark()
		// Published ports and services need these opened even if their owners let containers out.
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

// mark is how our rules in the chains of others are known: a comment that nft shows.
func (f *Table) mark() string { return f.table().Name }

// passes are the conditions of the rules that let the bridge and node ports through.
func (f *Table) passes(c *nftables.Chain) [][]expr.Any {
	bridge := func(key expr.MetaKey) []expr.Any {
		return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: append([]byte(f.rules.Bridge), 0)}}
	}
	from, to := bridge(expr.MetaKeyIIFNAME), bridge(expr.MetaKeyOIFNAME)
	switch {
	case hooked(c, nftables.ChainHookOutput):
		return [][]expr.Any{to}
	case hooked(c, nftables.ChainHookForward):
		return [][]expr.Any{hasPassMark(), from, to}
	}
	names := single(destAddr, Resolver)
	if c.Table.Family == nftables.TableFamilyINet {
		names = slices.Insert[[]expr.Any, expr.Any](names, 0,
			&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.NFPROTO_IPV4}})
	}
	return [][]expr.Any{slices.Concat(from, names), slices.Concat(from, hasPassMark())}
}

// commented finds the rules with a comment in a chain of the same table.
func (c foreignChain) commented(name, comment string) []*nftables.Rule {
	var out []*nftables.Rule
	for _, r := range c.table.rules[name] {
		if r.comment == comment {
			out = append(out, &nftables.Rule{Table: c.Table, Chain: &nftables.Chain{Table: c.Table, Name: name}, Handle: r.handle})
		}
	}
	return out
}

// closed lists the doors that lack our rules, or that have them twice since a saved ruleset was loaded.
func (f *Table) closed(chains []foreignChain) []foreignChain {
	return slices.DeleteFunc(f.doors(chains), func(c foreignChain) bool {
		return len(c.commented(c.Name, f.mark())) == len(f.passes(c.Chain))
	})
}

// open lets the bridge through the chains of others.
func (f *Table) open() error {
	chains, err := f.others()
	closed := f.closed(chains)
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
				c.InsertRule(&nftables.Rule{Table: chain.Table, Chain: chain.Chain, UserData: userdata.AppendString(nil, userdata.TypeComment, f.mark()), Exprs: accept})
			}
		}
		return nil
	}))
}

// shut takes our rules out of the chains of others.
func (f *Table) shut() error {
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

// changedMeanwhile excuses the error of a chain that its owner has just made anew. The next
// comparison finds the new one.
func changedMeanwhile(err error) error {
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
