package firewall

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/nat64"
)

// Probe is a temporary table with which one network tests the machine's firewalls with real packets, none of which
// leaves the machine. The network sends both kinds to Outside:
//
//	TCP  is translated to a listener of the machine, as a connection to a service is
//	UDP  is routed to the uplink, passes every chain on the way, and is then counted and dropped
type Probe struct {
	rules *Table
	last  *nftables.Chain
}

// StartProbe installs the temporary table for a firewall test. from is the address of the network that sends the test packets.
// If that is of IPv6, the network sends only UDP, to Outside6.
func (f *Table) StartProbe(from netip.Addr, listener netip.AddrPort) (*Probe, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := &nftables.Table{Family: familyOf(from), Name: probePrefix + nat64.Extract(from).String()}
	ours := append(single(sourceAddr, from), single(destAddr, Outside)...)
	p := &Probe{rules: f, last: &nftables.Chain{Table: t, Name: "leaving"}}
	return p, f.run(func(c *nftables.Conn) error {
		dropTable(c, t)
		c.AddTable(t)
		chain := chainsOf(c, t)
		if from.Is4() {
			chain("entering", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, beforePorts, rule{ours, protocol(unix.IPPROTO_TCP), dnat(listener)})
		}
		chain(p.last.Name, nftables.ChainTypeFilter, nftables.ChainHookPostrouting, nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource-1),
			rule{single(sourceAddr, from), {&expr.Counter{}}, verdict(expr.VerdictDrop, "")})
		return nil
	})
}

// Forwarded reports whether a test datagram has been forwarded to the interface of the default route.
func (p *Probe) Forwarded() (forwarded bool, err error) {
	p.rules.mu.Lock()
	defer p.rules.mu.Unlock()
	err = p.rules.withConn(func(c *nftables.Conn) error {
		rules, err := c.GetRules(p.last.Table, p.last)
		for _, r := range rules {
			for _, e := range r.Exprs {
				counter, ok := e.(*expr.Counter)
				forwarded = forwarded || ok && counter.Packets > 0
			}
		}
		return err
	})
	return forwarded, err
}

// Close removes the table.
func (p *Probe) Close() error {
	p.rules.mu.Lock()
	defer p.rules.mu.Unlock()
	return p.rules.run(func(c *nftables.Conn) error {
		dropTable(c, p.last.Table)
		return nil
	})
}
