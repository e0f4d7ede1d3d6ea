package firewall

import (
	"maps"
	"net/netip"
	"strings"

	"github.com/google/nftables"
)

// HasNewPorts reports whether this agent may have published or withdrawn a port since the last call of Published.
func (s *Services) HasNewPorts() bool { return s.ports.changes.Load() != s.portChanges }

// Published returns the targets of the ports that any agent on this machine has published. It asks the kernel only for those of
// others, and only if another program has changed a rule.
func (s *Services) Published() (map[netip.AddrPort]netip.AddrPort, error) {
	s.portChanges = s.ports.changes.Load()
	ownTable, all := s.ports.published()
	now, err := s.foreignGeneration()
	if err == nil && (now != s.othersReadAt || ownTable != s.skippedTable) {
		s.othersPorts, err = s.readPublished(ownTable)
	}
	if err != nil {
		return nil, err
	}
	s.othersReadAt, s.skippedTable = now, ownTable
	maps.Copy(all, s.othersPorts)
	return all, nil
}

// published returns the name of the table, and the targets of its ports of IPv4.
func (f *Table) published() (name string, all map[netip.AddrPort]netip.AddrPort) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all = make(map[netip.AddrPort]netip.AddrPort, len(f.ports))
	for port, target := range f.ports {
		if port.Addr.Is4() {
			all[netip.AddrPortFrom(port.Addr, port.Port)] = netip.AddrPortFrom(target.Addr, target.Port)
		}
	}
	return f.table().Name, all
}

// readPublished reads the targets of the ports in the tables of all agents but one.
func (s *Services) readPublished(skipped string) (map[netip.AddrPort]netip.AddrPort, error) {
	out := map[netip.AddrPort]netip.AddrPort{}
	err := s.withConn(func(c *nftables.Conn) error {
		chains, err := c.ListChainsOfTableFamily(s.table.Family)
		for _, ch := range chains {
			isOfOtherAgent := strings.HasPrefix(ch.Table.Name, tablePrefix) && ch.Table.Name != skipped && !inStandIn(ch)
			if !isOfOtherAgent || ch.Name != publishChain && ch.Name != membersChain {
				continue
			}
			elements, err := c.GetSetElements(portMap(ch.Table, ch.Name == membersChain))
			if err != nil {
				return err
			}
			for _, e := range elements {
				if k, v, ok := parseElement(e); ok {
					out[netip.AddrPortFrom(k.Addr, k.Port)] = netip.AddrPortFrom(v.Addr, v.Port)
				}
			}
		}
		return err
	})
	return out, err
}
