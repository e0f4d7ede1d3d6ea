package firewall

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"

	"github.com/steppe-project/steppe/plugins"
)

const policyPrefix = tablePrefix + "policy-"

// PolicyConfig holds the inputs of the network policy rules, except the members of their address sets.
type PolicyConfig struct {
	// Tunnel is "" if there is none.
	Bridge, Tunnel string
	Guards         []Guarded
	// Translated is set if the machine has IPv6, and a twin of the table judges the packets of that family.
	Translated bool
}

// Guarded is a set of policy rules (a guard) with the addresses of the networks that it applies to.
type Guarded struct {
	plugins.Guard
	Addresses []netip.Addr
}

// Policy is the nftables table that filters the connections of the container networks to which network policies apply:
//
//	chain policy-forward   replies pass; ip saddr vmap @outbound; ip daddr vmap @inbound
//	map inbound            10.208.3.2 → jump in-ID
//	chain in-ID            ip saddr @set-1 tcp dport 5432 return; ct state new counter; drop
//
// Every packet in a connection's original direction is checked, so a change also applies to open connections.
//
// It is not safe for concurrent use.
type Policy struct {
	// IPv6 makes it the table of that family, where only the rules with an IPv6 range count: instances know each other by IPv4 alone.
	IPv6 bool

	socket
	config PolicyConfig
	sets   [][]netip.Addr
	// installed is false before the first Sync and after an error: the table is then replaced.
	installed bool
	// stamp is a hash of config, stored in the comment of one rule. It distinguishes the current table from an older one
	// restored from a saved ruleset.
	stamp    string
	handles  handles
	verified uint32
}

// Close closes the netlink connection. The rules stay in the kernel.
func (p *Policy) Close() error { return p.disconnect() }

func (p *Policy) table() *nftables.Table {
	t := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: policyPrefix + p.config.Bridge}
	if p.IPv6 {
		t.Family = nftables.TableFamilyIPv6
	}
	return t
}

// peerSet returns a policy table's nftables set with the given number. Numbers start at 1.
func peerSet(t *nftables.Table, n int) *nftables.Set {
	return &nftables.Set{Table: t, ID: uint32(3 + n), Name: fmt.Sprint("set-", n), KeyType: nftables.TypeIPAddr, KeyByteOrder: binaryutil.BigEndian}
}

// Sync installs a configuration in the kernel. If no policy applies, the table is removed.
func (p *Policy) Sync(config PolicyConfig, sets [][]netip.Addr) error {
	if len(config.Guards) == 0 || p.IPv6 {
		config.Tunnel, sets = "", nil
	}
	was, same := p.sets, p.installed && len(p.sets) == len(sets) && reflect.DeepEqual(p.config, config)
	p.config, p.sets = config, sets
	if same && (slices.EqualFunc(was, sets, slices.Equal) || p.changeMembers(was) == nil) {
		return nil
	}
	return p.replace()
}

func (p *Policy) changeMembers(was [][]netip.Addr) error {
	return p.run(func(c *nftables.Conn) error {
		var errs []error
		for i, members := range p.sets {
			set := peerSet(p.table(), i+1)
			errs = append(errs, chunked(c.SetDeleteElements, set, membersBut(was[i], members)), chunked(c.SetAddElements, set, membersBut(members, was[i])))
		}
		return errors.Join(errs...)
	})
}

// replace swaps the whole table, and carries the counters over.
func (p *Policy) replace() error {
	p.installed = false
	described, _ := json.Marshal(p.config) // these types always encode successfully
	p.stamp = fmt.Sprintf("%x", sha256.Sum256(described))
	counts := map[string]uint64{}
	for _, g := range p.config.Guards {
		counts[inboundChain(g.ID)], counts[outboundChain(g.ID)] = p.Refused(g.ID)
	}
	var err error
	if len(p.config.Guards) == 0 {
		err = p.removeTable(p.table())
	} else {
		err = p.replaceTable(p.table(), func(c *nftables.Conn, t *nftables.Table) error { return p.addRules(c, t, counts) })
	}
	if err != nil {
		return fmt.Errorf("rules of network policies: %w", err)
	}
	p.installed, p.verified = true, 0
	return p.withConn(func(c *nftables.Conn) (err error) {
		p.handles, err = listHandles(c, p.table())
		return err
	})
}

func listHandles(c *nftables.Conn, t *nftables.Table) (handles, error) {
	chains, err := c.ListChainsOfTableFamily(t.Family)
	if err != nil {
		return nil, err
	}
	return readHandles(c, t, chains)
}

// Refused returns how many packets one set of policy rules (a guard) has dropped in each direction. The count is 0 for an
// unrestricted direction.
func (p *Policy) Refused(id string) (inbound, outbound uint64) {
	count := func(chain string) (packets uint64) {
		_ = p.withConn(func(c *nftables.Conn) error { // a chain that does not exist has dropped nothing
			rules, _ := c.GetRules(p.table(), &nftables.Chain{Name: chain})
			for _, r := range rules {
				for _, e := range r.Exprs {
					if counter, ok := e.(*expr.Counter); ok {
						packets = counter.Packets
					}
				}
			}
			return nil
		})
		return packets
	}
	return count(inboundChain(id)), count(outboundChain(id))
}

// Reconcile replaces the table if others have changed it, and reports that. If no rule has changed, it costs one netlink
// request.
func (p *Policy) Reconcile() (repaired bool, err error) {
	if p.config.Bridge == "" {
		return false, nil
	}
	now, err := p.generation()
	if err != nil || p.installed && now == p.verified {
		return false, err
	}
	// A dump can miss elements while the kernel resizes a set, so a difference must be seen twice.
	for range 2 {
		if p.installed && p.withConn(p.compare) == nil {
			p.verified = now
			return false, nil
		}
	}
	return p.installed, p.replace()
}

func (p *Policy) compare(c *nftables.Conn) error {
	found, err := listHandles(c, p.table())
	if err != nil || !maps.EqualFunc(found, p.handles, slices.Equal) {
		return errChanged
	}
	if len(p.config.Guards) == 0 {
		return nil
	}
	if t, err := c.ListTableOfFamily(p.table().Name, p.table().Family); err != nil || t.Flags != 0 {
		return errChanged // the table is dormant (disabled)
	}
	rules, err := c.GetRules(p.table(), &nftables.Chain{Name: stampChain})
	if err != nil || len(rules) != 1 {
		return errChanged
	}
	if stamp, _ := userdata.GetString(rules[0].UserData, userdata.TypeComment); stamp != p.stamp {
		return errChanged
	}
	for i, members := range p.sets {
		if !hasElements(c, peerSet(p.table(), i+1), membersBut(members, nil)) {
			return errChanged
		}
	}
	for _, d := range directionsOf(p.table()) {
		if got, err := c.GetSetElements(d.jumps); err != nil || len(got) != len(d.elements(p.config.Guards)) {
			return errChanged
		}
	}
	return nil
}
