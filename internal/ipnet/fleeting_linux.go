package ipnet

import (
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Fleeting are the flags of an IPv6 address that the machine will soon give up, such as one that changes daily for the sake of privacy.
const Fleeting = unix.IFA_F_TEMPORARY | unix.IFA_F_DEPRECATED

// Temporary returns the IPv6 addresses that the kernel has made up for outgoing connections. Nobody should be told to connect to them.
func Temporary() (all []netip.Addr) {
	list, _ := netlink.AddrList(nil, netlink.FAMILY_V6) // the kernel may have no IPv6
	for _, a := range list {
		if address, ok := netip.AddrFromSlice(a.IP); ok && a.Flags&unix.IFA_F_TEMPORARY != 0 {
			all = append(all, address)
		}
	}
	return all
}
