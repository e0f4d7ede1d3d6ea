package firewall

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// ServicesLink is the prefix of a balancer's link name. The ID of its services table follows.
	ServicesLink = "stsvc-"

	servicesPrefix = tablePrefix + "services-"
	probePrefix    = tablePrefix + "probe-"
)

// Janitor removes agents' tables, and their rules in other programs' chains, if the corresponding link no longer
// exists. Such rules reappear when a saved ruleset is loaded. It is not safe for concurrent use.
type Janitor struct {
	socket
	swept uint32 // the last ruleset generation that had nothing stale
	seen  uint32 // the generation of the last sweep
}

// Close closes the netlink connection.
func (j *Janitor) Close() error { return j.disconnect() }

// Sweep removes stale rules and returns the names of their tables. The function served reports whether a link is
// in use, and probed reports whether a network has the given address. If no rule has changed, Sweep costs one
// netlink request.
func (j *Janitor) Sweep(served func(link string) bool, probed func(netip.Addr) bool) ([]string, error) {
	now, err := j.generation()
	if err != nil || now == j.swept {
		return nil, err
	}
	var chains []*nftables.Chain
	var others []foreignChain
	err = j.withConn(func(c *nftables.Conn) (err error) {
		if chains, err = c.ListChains(); err == nil {
			others, err = j.readOthers(chains)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	rules := staleRules(others, served, names)
	// A stand-in lasts for one transaction. If none has happened since the last sweep, it is abandoned.
	quiet, replacing := j.seen == now, slices.ContainsFunc(chains, inStandIn)
	j.seen = now
	chains = slices.DeleteFunc(chains, func(c *nftables.Chain) bool {
		if inStandIn(c) {
			return !quiet
		}
		return !isStale(c, served, probed)
	})
	if len(rules)+len(chains) == 0 {
		if !replacing {
			j.swept = now
		}
		return nil, nil
	}
	err = j.runIn(now, func(c *nftables.Conn) error {
		for _, chain := range chains {
			names[chain.Table.Name] = true
			dropTable(c, chain.Table)
		}
		return deleteRules(c, rules)
	})
	if errors.Is(err, unix.ERESTART) {
		return nil, nil // an agent may have just recreated them; the next sweep checks again
	} else if err != nil {
		return nil, err
	}
	return seq.SortedKeys(names), nil
}

// isStale reports whether a chain identifies its table as a stale table of an agent. It is true for exactly one chain of each
// such table. Looking for that chain avoids deleting an operator's table that has a similar name.
func isStale(c *nftables.Chain, served func(string) bool, probed func(netip.Addr) bool) bool {
	if c.Table.Family != nftables.TableFamilyIPv4 && !isIPv6(c.Table) {
		return false
	}
	if id, ok := strings.CutPrefix(c.Table.Name, servicesPrefix); ok && c.Name == balanceChain {
		return !served(ServicesLink + id)
	}
	if text, ok := strings.CutPrefix(c.Table.Name, probePrefix); ok && hooked(c, nftables.ChainHookPostrouting) {
		if addr, err := netip.ParseAddr(text); err == nil && addr.Is4() {
			return !probed(addr)
		}
	}
	if bridge, ok := strings.CutPrefix(c.Table.Name, policyPrefix); ok && c.Name == stampChain {
		return !served(bridge)
	}
	bridge, ok := strings.CutPrefix(c.Table.Name, tablePrefix)
	return ok && c.Name == publishChain && !served(bridge)
}

// staleRules finds our rules for bridges that are no longer served, and adds their comments to names. A comment
// counts as ours only if one of the rules with it matches on that bridge's name.
func staleRules(chains []foreignChain, served func(string) bool, names map[string]bool) []*nftables.Rule {
	var out []*nftables.Rule
	seen := map[*foreignTable]bool{}
	for _, c := range chains {
		if seen[c.table] || c.table.owned {
			continue
		}
		seen[c.table] = true
		for chain, rules := range c.table.rules {
			stale := map[string]bool{}
			for _, r := range rules {
				if bridge, ok := strings.CutPrefix(r.comment, tablePrefix); ok && r.compares(bridge) && !served(bridge) {
					stale[r.comment], names[r.comment] = true, true
				}
			}
			for comment := range stale {
				out = append(out, c.commented(chain, comment)...)
			}
		}
	}
	return out
}

func (r foreignRule) compares(name string) bool {
	return slices.ContainsFunc(r.exprs, func(e expr.Any) bool {
		c, ok := e.(*expr.Cmp)
		return ok && name != "" && unix.ByteSliceToString(c.Data) == name
	})
}
