package firewall

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// closedSet holds the keys of Slots that do not take one of the protocols, each with that protocol.
func (s *Services) closedSet() *nftables.Set {
	return &nftables.Set{Table: s.table, ID: 5, Name: "closed",
		KeyType: nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetService, nftables.TypeInetProto)}
}

// skipClosed leaves a chain if the packet's protocol is closed at the key that the argument loads.
func (s *Services) skipClosed(key []expr.Any) rule {
	set := s.closedSet()
	return rule{key, {
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: third}, &expr.Lookup{SourceRegister: first, SetName: set.Name, SetID: set.ID},
	}, verdict(expr.VerdictReturn, "")}
}

// closedElements returns those of the ports that have a value.
func closedElements(ports map[Port]bool, value bool) (out []nftables.SetElement) {
	for k, closed := range ports {
		if closed == value {
			out = append(out, nftables.SetElement{Key: slices.Concat(pairBytes(netip.AddrPortFrom(k.Addr, k.Port)), []byte{k.Proto, 0, 0, 0})})
		}
	}
	return out
}

// SetClosed closes keys of Slots to a protocol, or opens them again. Unless now is set, that waits for the next Install.
func (s *Services) SetClosed(ports map[Port]bool, now bool) error {
	changes := map[Port]bool{}
	for k, closed := range ports {
		if s.closed[k] == closed {
			continue
		}
		changes[k], s.closed[k] = closed, closed
		if !closed {
			delete(s.closed, k)
		}
	}
	if !now || len(changes) == 0 {
		return nil
	}
	return s.run(func(c *nftables.Conn) error {
		return errors.Join(chunked(c.SetDeleteElements, s.closedSet(), closedElements(changes, false)),
			chunked(c.SetAddElements, s.closedSet(), closedElements(changes, true)))
	})
}
