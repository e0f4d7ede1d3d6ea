package bridge

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/nat64"
)

// connections is a conntrack filter. It matches flows from or to addrs, and UDP flows to a host port in opened
// that do not go to the port's current target.
type connections struct {
	addrs  map[netip.Addr]bool
	opened map[uint16]netip.Addr
	local  map[netip.Addr]bool // the addresses of this machine
	ipv6   bool                // the networks have IPv6
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter. The source of a flow's reverse direction is its
// destination after NAT.
func (c connections) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	if c.has(f.Forward.SrcIP) || c.has(f.Reverse.SrcIP) {
		return true
	}
	to, opened := c.opened[f.Forward.DstPort]
	if !opened || f.Forward.Protocol != unix.IPPROTO_UDP || networkAddr(f.Reverse.SrcIP) == to {
		return false
	}
	addr, ok := netip.AddrFromSlice(f.Forward.DstIP)
	return ok && c.local[addr.Unmap()]
}

// localAddrs are the addresses of this machine.
func localAddrs() (map[netip.Addr]bool, error) {
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("addresses of this machine: %w", err)
	}
	out := map[netip.Addr]bool{}
	for _, a := range list {
		if addr, ok := netip.AddrFromSlice(a.IP); ok {
			out[addr.Unmap()] = true
		}
	}
	return out, nil
}

func (c connections) has(ip net.IP) bool { return c.addrs[networkAddr(ip)] }

// networkAddr returns the IPv4 address for any form of a network's address.
func networkAddr(ip net.IP) netip.Addr {
	addr, _ := netip.AddrFromSlice(ip)
	return nat64.Extract(addr.Unmap())
}

// maxSingly is the largest number of addresses whose flows are deleted with one request each. The kernel scans the
// whole conntrack table for each request, which takes a tenth of the time of dumping it.
const maxSingly = 4

// deleteFlows deletes the matching conntrack entries, so that a UDP client that keeps sending reaches the port's
// current target.
func deleteFlows(c connections) error {
	if count, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_count"); err == nil && string(count) == "0\n" {
		return nil
	}
	var families []netlink.InetFamily
	if c.ipv6 {
		families = append(families, unix.AF_INET6)
	}
	if !c.deleteSingly() {
		families = append(families, unix.AF_INET)
	}
	if len(families) == 0 {
		return nil
	}
	var err error
	if c.local, err = localAddrs(); err != nil {
		return err
	}
	for _, family := range families {
		if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, c); err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return fmt.Errorf("forgetting its connections: %w", err)
		}
	}
	return nil
}

// deleteSingly deletes the flows of IPv4 without a dump, and reports whether it could. Kernels before 6.8 lack the filter.
func (c connections) deleteSingly() bool {
	if len(c.opened) > 0 || len(c.addrs) > maxSingly {
		return false
	}
	var err error
	for addr := range c.addrs {
		err = errors.Join(err, deleteFlowsOf(nl.CTA_TUPLE_ORIG, addr), deleteFlowsOf(nl.CTA_TUPLE_REPLY, addr))
	}
	return err == nil
}

// Attributes of a conntrack delete filter, from linux/netfilter/nfnetlink_conntrack.h.
const (
	ctaFilter      = 25
	filterOriginal = 1
	filterReply    = 2
	filterSource   = 1 << 0 // flag: match the source address
)

// deleteFlowsOf deletes the conntrack entries whose source in the given direction is addr.
func deleteFlowsOf(direction int, addr netip.Addr) error {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_DELETE, unix.NLM_F_ACK)
	// The kernel honors the address family only if Version is set.
	req.AddData(&nl.Nfgenmsg{NfgenFamily: unix.AF_INET, Version: 1})
	tuple := nl.NewRtAttr(direction|unix.NLA_F_NESTED, nil)
	tuple.AddRtAttr(nl.CTA_TUPLE_IP|unix.NLA_F_NESTED, nil).AddRtAttr(nl.CTA_IP_V4_SRC, addr.AsSlice())
	req.AddData(tuple)
	flags := filterOriginal
	if direction == nl.CTA_TUPLE_REPLY {
		flags = filterReply
	}
	filter := nl.NewRtAttr(ctaFilter|unix.NLA_F_NESTED, nil)
	filter.AddRtAttr(flags, nl.Uint32Attr(filterSource))
	req.AddData(filter)
	_, err := req.Execute(unix.NETLINK_NETFILTER, 0)
	return err
}
