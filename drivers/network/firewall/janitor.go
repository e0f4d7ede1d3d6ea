package firewall

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	// ServicesLink and the id of a table of services are the name of its link.
	ServicesLink = "stsvc-"

	servicesPrefix = tablePrefix + "services-"
	probePrefix    = tablePrefix + "probe-"
)

// Janitor removes the tables of agents, and their rules in other programs' chains, whose links
// are gone. They come back when a saved ruleset is loaded. It is not safe for concurrent use.
type Janitor struct {
	socket
	swept uint32 // the generation in which nothing was stale
}

// Close ends the connection.
func (j *Janitor) Close() error { return j.hangUp() }

// Sweep returns the names of the tables whose rules it has removed. served tells whether a link is
// in use, and probed whether a network has an address. It costs one question when no rule has changed.
func (j *Janitor) Sweep(served func(link string) bool, probed func(netip.Addr) bool) ([]string, error) {
	now, err := j.generation()
	if err != nil || now == j.swept {
		return nil, err
	}
	var chains []*nftables.Chain
	var others []foreignChain
	err = j.ask(func(c *nftables.Conn) (err error) {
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
	chains = slices.DeleteFunc(chains, func(c *nftables.Chain) bool { return !isStale(c, served, probed) })
	if len(rules)+len(chains) == 0 {
		j.swept = now
		return nil, nil
	}
	err = j.runIn(now, func(c *nftables.Conn) error {
		for _, chain := range chains {
			names[chain.Table.Name] = true
			c.DelTable(chain.Table)
		}
		return deleteRules(c, rules)
	})
	if errors.Is(err, unix.ERESTART) {
		return nil, nil // an agent may have just made them anew; the next sweep sees it
	} else if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(names)), nil
}

// isStale is true for one chain of each stale table. The chain tells an agent's table from an
// operator's with a similar name.
func isStale(c *nftables.Chain, served func(string) bool, probed func(netip.Addr) bool) bool {
	if c.Table.Family != nftables.TableFamilyIPv4 {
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
	bridge, ok := strings.CutPrefix(c.Table.Name, tablePrefix)
	return ok && c.Name == publishChain && !served(bridge)
}

// staleRules finds the rules for bridges that are not served, and adds their comments to names.
// A comment is an agent's if one of the rules that have it names that bridge.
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
