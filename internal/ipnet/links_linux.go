package ipnet

import (
	"errors"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/internal/seq"
)

// Links returns the machine's interfaces and their addresses, in the kernel's order. Interface.Addrs would list all links again for
// each one, and every container has a link.
func Links() ([]Link, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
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
	links := seq.Map(interfaces, func(l net.Interface) Link { return Link{Interface: l, Prefixes: addrs[l.Index]} })
	return links, nil
}
