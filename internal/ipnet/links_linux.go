package ipnet

import (
	"errors"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/internal/seq"
)

// Links returns the machine's interfaces that have an address, in the kernel's order. It does not list the others, because every
// container has one.
func Links() ([]Link, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	addrs := map[int][]netip.Prefix{}
	for _, a := range list {
		if p, err := netip.ParsePrefix(a.IPNet.String()); err == nil {
			addrs[a.LinkIndex] = append(addrs[a.LinkIndex], p)
		}
	}
	var links []Link
	for _, index := range seq.SortedKeys(addrs) {
		link, err := netlink.LinkByIndex(index)
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			continue
		} else if err != nil {
			return nil, err
		}
		a := link.Attrs()
		described := net.Interface{Index: index, MTU: a.MTU, Name: a.Name, HardwareAddr: a.HardwareAddr, Flags: a.Flags}
		links = append(links, Link{Interface: described, Prefixes: addrs[index]})
	}
	return links, nil
}
