package vip

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
)

// staleFlows is a conntrack filter. Among the flows to the given keys and ranges, it matches those that go to an
// outdated target.
type staleFlows struct {
	balancer *Balancer
	keys     map[netip.AddrPort]bool
	ranges   map[netip.Prefix]bool
	sole     bool // also reset the connections that do not lead to their service's Sole instance
}

func addrPort(ip net.IP, port uint16) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), port)
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (s *staleFlows) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	key, target := addrPort(f.Forward.DstIP, f.Forward.DstPort), addrPort(f.Reverse.SrcIP, f.Reverse.SrcPort)
	chosen := s.keys[key] || s.keys[firewall.OtherPorts(key.Addr())]
	for r := range s.ranges {
		chosen = chosen || r.Contains(key.Addr())
	}
	port := firewall.NodePort(key.Port())
	if !chosen && !s.keys[port] {
		return false
	}
	b := s.balancer
	b.mu.Lock()
	defer b.mu.Unlock()
	if !chosen && !key.Addr().IsLoopback() && !b.machine.addrs[key.Addr()] {
		return false
	}
	if f.Forward.Protocol != unix.IPPROTO_UDP {
		return key == target // a flow without DNAT is stale: it began while the rules were missing
	}
	if !chosen {
		key = port
	} else if b.slots[key] == nil && key.Port() == target.Port() {
		key, target = firewall.OtherPorts(key.Addr()), firewall.OtherPorts(target.Addr())
	}
	return target != netip.AddrPortFrom(firewall.Resolver, b.config.ResolverUDP) && !slices.Contains(b.slots[key], target)
}

func lostTarget(was, now []netip.AddrPort) bool {
	has := map[netip.AddrPort]bool{}
	for _, t := range now {
		has[t] = true
	}
	return slices.ContainsFunc(was, func(t netip.AddrPort) bool { return !has[t] })
}

func (b *Balancer) sweepAll() {
	b.sweep(func(s *staleFlows) {
		s.ranges[b.config.Range] = true
		for key := range b.slots {
			s.keys[key] = true
		}
		s.keys[netip.AddrPortFrom(firewall.Resolver, firewall.DNSPort)] = true
		s.keys[netip.AddrPortFrom(firewall.HostResolver, firewall.DNSPort)] = true
	})
}

// sweep adds destinations to the next deletion of conntrack entries, which starts in the background once mu is
// released. Callers do not wait, because the deletion dumps all flows of the machine.
func (b *Balancer) sweep(add func(*staleFlows)) {
	if b.stale == nil {
		b.stale = &staleFlows{balancer: b, keys: map[netip.AddrPort]bool{}, ranges: map[netip.Prefix]bool{}}
	}
	add(b.stale)
	if !b.sweeping {
		b.sweeping = true
		b.sweeps.Go(b.deleteFlows)
	}
}

// sweepPause is the pause between sweeps, which batches the changes of a busy cluster.
const sweepPause = 100 * time.Millisecond

func (b *Balancer) deleteFlows() {
	for round := 0; ; round++ {
		b.mu.Lock()
		if round > 0 && b.stale != nil {
			b.mu.Unlock()
			time.Sleep(sweepPause)
			b.mu.Lock()
		}
		stale := b.stale
		b.stale, b.sweeping = nil, stale != nil
		b.mu.Unlock()
		if stale == nil {
			return
		}
		if stale.sole {
			b.resetConnections()
		}
		if len(stale.keys)+len(stale.ranges) == 0 {
			continue
		}
		_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, stale)
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) && !errors.Is(err, unix.ENOENT) {
			b.log.Warn("UDP packets to services may be misrouted until their clients pause", "error", err)
		}
	}
}
