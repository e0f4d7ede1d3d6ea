package firewall

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"

	"github.com/google/nftables"
)

// hasElements reports whether a set has exactly these elements.
func hasElements(c *nftables.Conn, set *nftables.Set, want []nftables.SetElement) bool {
	values := func(elements []nftables.SetElement) map[string]string {
		out := map[string]string{}
		for _, e := range elements {
			out[string(e.Key)] = string(e.Val)
		}
		return out
	}
	got, err := c.GetSetElements(set)
	return err == nil && maps.Equal(values(got), values(want))
}

// noteChains remembers the chains that were just added.
func (s *Services) noteChains() error {
	return s.withConn(func(c *nftables.Conn) error { return s.readChains(c, s.chains) })
}

// readChains reads the table's chains from the kernel, and adds those that are missing to the given map.
func (s *Services) readChains(c *nftables.Conn, into map[string]string) error {
	chains, err := c.ListChainsOfTableFamily(s.table.Family)
	if err != nil {
		return err
	}
	for _, ch := range chains {
		if ch.Table.Name != s.table.Name || into[ch.Name] != "" {
			continue
		}
		if into[ch.Name], err = s.describe(ch); err != nil {
			return err
		}
	}
	return nil
}

// Untouched reports, with one netlink request, whether no other program has changed any rule since the last check.
func (s *Services) Untouched() bool {
	now, err := s.foreignGeneration()
	return err == nil && now == s.verified
}

// Has reports whether the kernel still has the installed rules, and exactly the given targets.
func (s *Services) Has(slots Slots) bool {
	// A dump can miss elements while the kernel resizes a map, so a difference must be seen twice.
	for range 2 {
		now, err := s.foreignGeneration()
		if err == nil && s.withConn(func(c *nftables.Conn) error { return s.compare(c, slots) }) == nil {
			s.verified = now
			return true
		}
	}
	return false
}

var errChanged = errors.New("the table was changed")

func (s *Services) compare(c *nftables.Conn, slots Slots) error {
	if t, err := c.ListTableOfFamily(s.table.Name, s.table.Family); err != nil || t.Flags != 0 {
		return errChanged // the table is missing or dormant (disabled)
	}
	chains := map[string]string{}
	if err := s.readChains(c, chains); err != nil || !maps.Equal(chains, s.chains) {
		return errChanged
	}
	services, err := c.GetSetElements(s.services)
	if err != nil || len(services) != len(slots) {
		return errChanged
	}
	total := 0
	for _, e := range services {
		n := len(slots[parsePair(e.Key)])
		// Search the raw bytes for the chain's name, because the library does not decode verdicts.
		if !bytes.Contains(e.Val, []byte(pick{n, s.Sticky[parsePair(e.Key)]}.name()+"\x00")) {
			return errChanged
		}
		total += n
	}
	endpoints, err := c.GetSetElements(s.endpoints)
	if err != nil || len(endpoints) != total {
		return errChanged
	}
	for _, e := range endpoints {
		targets, slot := slots[parsePair(e.Key)], binary.NativeEndian.Uint32(e.Key[len(e.Key)-4:])
		if slot >= uint32(len(targets)) || targets[slot] != parsePair(e.Val) {
			return errChanged
		}
	}
	nodePorts, otherPorts := repeated(slots, slots)
	if !hasElements(c, s.nodePorts, nodePorts) || !hasElements(c, s.otherPorts, otherPorts) || !hasElements(c, s.closedSet(), closedElements(s.closed, true)) {
		return errChanged
	}
	return nil
}
