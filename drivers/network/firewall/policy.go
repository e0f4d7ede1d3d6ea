package firewall

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"

	"github.com/steppe-project/steppe/internal/seq"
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
	// Metadata has the ranges that only the addresses in the first set may connect to.
	Metadata  []netip.Prefix
	Shortcuts []plugins.Shortcut
}

func (c *PolicyConfig) isEmpty() bool { return len(c.Guards)+len(c.Metadata) == 0 }

// sameFrame reports whether two configurations have the same base chains.
func (c *PolicyConfig) sameFrame(other *PolicyConfig) bool {
	return c.Bridge == other.Bridge && c.Tunnel == other.Tunnel && c.Translated == other.Translated &&
		slices.Equal(c.Metadata, other.Metadata) && c.isEmpty() == other.isEmpty()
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
	// IPv6 makes it the table of that family, whose sets have only this machine's networks: those of others are known by IPv4 alone.
	IPv6 bool

	socket
	config PolicyConfig
	sets   [][]netip.Addr
	// installed is false before the first Sync and after an error: the table is then replaced.
	installed bool
	// stamp is new with each config, and stored in the comment of one rule. It distinguishes the current table from an older one
	// restored from a saved ruleset.
	stamp    string
	handles  handles
	verified uint32
}

// NewPolicy returns the table of network policies. Sync creates it in the kernel.
func (f *Table) NewPolicy() *Policy { return &Policy{socket: socket{own: f.own}} }

// Close closes the netlink connection. The rules stay in the kernel.
func (p *Policy) Close() error { return p.disconnect() }

func (p *Policy) table() *nftables.Table {
	t := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: policyPrefix + p.config.Bridge}
	if p.IPv6 {
		t.Family = nftables.TableFamilyIPv6
	}
	return t
}

// peerSet returns a policy table's nftables set with the given number. Rules refer to those from 1.
func peerSet(t *nftables.Table, n int) *nftables.Set {
	return &nftables.Set{Table: t, ID: uint32(10 + n), Name: fmt.Sprint("set-", n), KeyType: addressType(t), KeyByteOrder: binaryutil.BigEndian}
}

// Sync installs a configuration in the kernel, with sorted sets of IPv4 addresses. If nothing is restricted, the table is removed.
func (p *Policy) Sync(config PolicyConfig, sets [][]netip.Addr) error {
	if config.isEmpty() || p.IPv6 {
		config.Tunnel, config.Shortcuts = "", nil
	}
	if config.isEmpty() {
		sets = nil
	}
	sets = seq.Map(sets, func(members []netip.Addr) []netip.Addr { return inTable(p.table(), members) })
	was, wereSets := p.config, p.sets
	if !p.installed || !was.sameFrame(&config) {
		p.config, p.sets = config, sets
		p.restamp()
		return p.replace()
	}
	for len(sets) < len(wereSets) { // an empty set costs less than its removal
		sets = append(sets, nil)
	}
	p.config, p.sets = config, sets
	if p.amend(&was, wereSets) == nil {
		return nil
	}
	return p.replace()
}

func (p *Policy) restamp() { p.stamp = rand.Text() }

// replace swaps the whole table, and carries the counters over.
func (p *Policy) replace() error {
	p.installed = false
	counts := map[string]uint64{}
	for _, g := range p.config.Guards {
		counts[inboundChain(g.ID)], counts[outboundChain(g.ID)] = p.Refused(g.ID)
	}
	var err error
	if p.config.isEmpty() {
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
	return p.count(inboundChain(id)), p.count(outboundChain(id))
}

func (p *Policy) count(chain string) (packets uint64) {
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

// Reconcile replaces the table if others have changed it, and reports that. If no rule has changed, it costs one netlink
// request.
func (p *Policy) Reconcile() (repaired bool, err error) {
	if p.config.Bridge == "" {
		return false, nil
	}
	now, err := p.foreignGeneration()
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
	if p.config.isEmpty() {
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
		if !hasElements(c, peerSet(p.table(), i), membersBut(members, nil)) {
			return errChanged
		}
	}
	if p.config.Tunnel != "" && !hasElements(c, shortcutMap(p.table()), shortcutsBut(p.config.Shortcuts, nil)) {
		return errChanged
	}
	for _, d := range directionsOf(p.table()) {
		if got, err := c.GetSetElements(d.jumps); err != nil || len(got) != len(d.elements(p.config.Guards)) {
			return errChanged
		}
	}
	return nil
}
