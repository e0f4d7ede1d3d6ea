package firewall

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

func shortcutMap(t *nftables.Table) *nftables.Set {
	addressAndPort := nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetService)
	return &nftables.Set{Table: t, ID: 5, Name: "shortcuts", IsMap: true, KeyByteOrder: binaryutil.BigEndian, KeyType: addressAndPort, DataType: addressAndPort}
}

// shortcutsBut returns the elements for those shortcuts that another sorted list lacks.
func shortcutsBut(all, but []plugins.Shortcut) (elements []nftables.SetElement) {
	bytes := func(at netip.AddrPort) []byte { return append(at.Addr().AsSlice(), service(at.Port())...) }
	for _, s := range all {
		i, found := slices.BinarySearchFunc(but, s, func(a, b plugins.Shortcut) int { return a.From.Compare(b.From) })
		if !found || but[i] != s {
			elements = append(elements, nftables.SetElement{Key: bytes(s.From), Val: bytes(s.To)})
		}
	}
	return elements
}

// addShortcuts adds "dnat to ip daddr . th dport map @shortcuts" for containers and errands.
func (p *Policy) addShortcuts(c *nftables.Conn, t *nftables.Table) error {
	set := shortcutMap(t)
	err := errors.Join(c.AddSet(set, nil), chunked(c.SetAddElements, set, shortcutsBut(p.config.Shortcuts, nil)))
	lead := []expr.Any{
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: destAddr, Len: 4},
		&expr.Payload{DestRegister: second, Base: expr.PayloadBaseTransportHeader, Offset: destPort, Len: 2},
		&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: set.Name, SetID: set.ID},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: first, RegProtoMin: second, Specified: true},
	}
	var containers, errands []rule
	for _, proto := range protocols {
		containers = append(containers, rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, p.config.Bridge), protocol(proto), lead})
		errands = append(errands, rule{sentByErrand(expr.CmpOpEq), protocol(proto), lead})
	}
	chain := chainsOf(c, t)
	chain("shortcuts-incoming", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, containers...)
	chain("shortcuts-local", nftables.ChainTypeNAT, nftables.ChainHookOutput, nftables.ChainPriorityNATDest, errands...)
	return err
}
