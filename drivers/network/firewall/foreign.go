package firewall

import (
	"errors"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// Other programs' tables: a packet that one of them drops is lost, whatever ours
// say. docker and ufw set the policy of iptables' chain FORWARD to drop; firewalld
// ends its own chain with a refusal. Rules that let the bridge through are put first
// there, in the form in which iptables writes them, so that it reads them as its own.
const (
	firewalld = "firewalld"
	// dockerUser is the chain where docker expects the rules of others.
	dockerUser = "DOCKER-USER"
)

func hooked(c *nftables.Chain, hook *nftables.ChainHook) bool {
	return c.Hooknum != nil && *c.Hooknum == *hook
}

// filters tells whether a chain sees packets of containers: forwarded ones, or those for the name server.
func filters(c *nftables.Chain) bool {
	return c.Type == nftables.ChainTypeFilter && (hooked(c, nftables.ChainHookForward) || hooked(c, nftables.ChainHookInput))
}

// isForeign tells whether a chain decides on IPv4 packets of containers and is of
// somebody who drops some.
func isForeign(c *nftables.Chain, own string) bool {
	if !filters(c) || c.Table.Name == own {
		return false
	}
	if c.Table.Family != nftables.TableFamilyIPv4 && c.Table.Family != nftables.TableFamilyINet {
		return false
	}
	return c.Table.Name == firewalld || c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop
}

// doors are the chains of others where the bridge has to be let through.
func (f *Table) doors(chains []*nftables.Chain) []*nftables.Chain {
	var out []*nftables.Chain
	for _, c := range chains {
		if !isForeign(c, f.table().Name) {
			continue
		}
		for _, other := range chains {
			if other.Name == dockerUser && *other.Table == *c.Table && hooked(c, nftables.ChainHookForward) {
				c = other
			}
		}
		out = append(out, c)
	}
	return out
}

// mark is how our rules in the chains of others are known: a comment that nft shows.
func (f *Table) mark() []byte {
	return userdata.AppendString(nil, userdata.TypeComment, f.table().Name)
}

// passes are the rules that let the bridge and node ports through.
func (f *Table) passes(c *nftables.Chain) []*nftables.Rule {
	name := append([]byte(f.rules.Bridge), 0)
	if hooked(c, nftables.ChainHookInput) {
		match := []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: name}}
		if c.Table.Family == nftables.TableFamilyINet {
			match = append(match, &expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.NFPROTO_IPV4}})
		}
		match = append(match, single(destAddr, Resolver)...)
		return []*nftables.Rule{{Table: c.Table, Chain: c, UserData: f.mark(), Exprs: append(match, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept})}}
	}
	out := []*nftables.Rule{{Table: c.Table, Chain: c, UserData: f.mark(), Exprs: append(hasNodePortMark(), &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept})}}
	for _, key := range []expr.MetaKey{expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME} {
		out = append(out, &nftables.Rule{Table: c.Table, Chain: c, UserData: f.mark(), Exprs: []expr.Any{
			&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: name},
			&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept},
		}})
	}
	return out
}

// marked finds our rules in a chain of others.
func (f *Table) marked(c *nftables.Conn, chain *nftables.Chain) ([]*nftables.Rule, error) {
	rules, err := c.GetRules(chain.Table, chain)
	if err != nil {
		return nil, err
	}
	var out []*nftables.Rule
	for _, r := range rules {
		if string(r.UserData) == string(f.mark()) {
			r.Table, r.Chain = chain.Table, chain
			out = append(out, r)
		}
	}
	return out, nil
}

// closed lists the chains of others that do not let the bridge through.
func (f *Table) closed(c *nftables.Conn, chains []*nftables.Chain) ([]*nftables.Chain, error) {
	var out []*nftables.Chain
	for _, chain := range f.doors(chains) {
		found, err := f.marked(c, chain)
		if err != nil {
			return nil, err
		}
		if len(found) < len(f.passes(chain)) {
			out = append(out, chain)
		}
	}
	return out, nil
}

// open lets the bridge through the chains of others.
func (f *Table) open() error {
	var closed []*nftables.Chain
	err := f.ask(func(c *nftables.Conn) error {
		chains, err := c.ListChains()
		if err == nil {
			closed, err = f.closed(c, chains)
		}
		return err
	})
	if err != nil || len(closed) == 0 {
		return err
	}
	return f.run(func(c *nftables.Conn) error {
		for _, chain := range closed {
			for _, r := range f.passes(chain) {
				c.InsertRule(r)
			}
		}
		return nil
	})
}

// shut takes our rules out of the chains of others.
func (f *Table) shut() error {
	var ours []*nftables.Rule
	err := f.ask(func(c *nftables.Conn) error {
		chains, err := c.ListChains()
		for _, chain := range chains {
			// Agents' tables have none, and the library cannot decode their "ct original".
			if !filters(chain) && chain.Name != dockerUser || strings.HasPrefix(chain.Table.Name, tablePrefix) {
				continue
			}
			found, readErr := f.marked(c, chain)
			ours, err = append(ours, found...), errors.Join(err, readErr)
		}
		return err
	})
	if err != nil || len(ours) == 0 {
		return err
	}
	err = f.run(func(c *nftables.Conn) error {
		for _, r := range ours {
			if err := c.DelRule(r); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, unix.ENOENT) {
		return nil // its owner has made the chain anew meanwhile
	}
	return err
}
