package bridge

import (
	"hash/crc32"
	"maps"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/drivers/network/nat64"
	"github.com/steppe-project/steppe/plugins"
)

// A virtual address is of IPv4, and so are the balancer's targets. An IPv6 address that a service leads to, such as that of a machine
// with only IPv6, therefore gets a stand-in from nat64.Targets.

// keptStandIns is how many stand-ins there may be before the unused ones are dropped. Each change replaces the rules of IPv6.
const keptStandIns = 1024

// hasStandIn reports whether a target can be reached through the translator.
func hasStandIn(addr netip.Addr) bool {
	return addr.Is6() && !addr.Is4In6() && addr.IsGlobalUnicast() && addr.Zone() == "" && !nat64.Private.Contains(addr)
}

// pruneStandIns drops those that no service uses. It comes before an update, so the targets that this removes work until it is complete.
func (s *services) pruneStandIns() {
	if len(s.standIns) <= keptStandIns {
		return
	}
	used := map[netip.Addr]bool{}
	for _, service := range s.all {
		for i := range service.Endpoints {
			used[service.Endpoints[i].Target.Addr()] = true
		}
	}
	maps.DeleteFunc(s.standIns, func(target, _ netip.Addr) bool { return !used[target] })
}

// assignStandIns gives one to each IPv6 target of some services. It follows from the target, so the next process and the machine's
// other agents mostly choose the same. The caller holds services.mu.
func (d *Driver) assignStandIns(services []*plugins.Service) {
	s := &d.services
	var lacking []netip.Addr
	for _, service := range services {
		for i := range service.Endpoints {
			if to := service.Endpoints[i].Target.Addr(); hasStandIn(to) && !s.standIns[to].IsValid() {
				lacking = append(lacking, to)
			}
		}
	}
	if len(lacking) == 0 || !d.ipv6.wanted.Load() {
		return
	}
	taken := map[netip.Addr]bool{}
	for _, standIn := range s.standIns {
		taken[standIn] = true
	}
	slices.SortFunc(lacking, netip.Addr.Compare)
	first := nat64.Targets.Addr().As4()
	for _, to := range slices.Compact(lacking) {
		for n := uint16(crc32.ChecksumIEEE(to.AsSlice())); len(taken) < 1<<16; n++ {
			if standIn := netip.AddrFrom4([4]byte{first[0], first[1], byte(n >> 8), byte(n)}); !taken[standIn] {
				s.standIns[to], taken[standIn] = standIn, true
				break
			}
		}
	}
}

// withStandIns returns services as the balancer needs them.
func (s *services) withStandIns(services []*plugins.Service) []*plugins.Service {
	if len(s.standIns) == 0 {
		return services
	}
	out := make([]*plugins.Service, len(services))
	for i, service := range services {
		out[i] = new(*service)
		out[i].Endpoints = slices.Clone(service.Endpoints)
		for j, e := range service.Endpoints {
			if standIn := s.standIns[e.Target.Addr()]; standIn.IsValid() {
				out[i].Endpoints[j].Target = netip.AddrPortFrom(standIn, e.Target.Port())
			} else if nat64.StandIns.Contains(e.Target.Addr()) { // a job has named it, to get past its namespace's list of backends
				out[i].Endpoints[j].Target = netip.AddrPort{}
			}
		}
	}
	return out
}

// serveIPv6 adds the targets that were out of reach while the machine had no IPv6.
func (d *Driver) serveIPv6() {
	s := &d.services
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == 0 {
		return
	}
	all := slices.Collect(maps.Values(s.all))
	d.assignStandIns(all)
	if err := d.balance(append(d.reserveNodePorts(false), all...), nil); err != nil {
		d.log.Error("cannot lead services to IPv6 addresses", "error", err)
	}
}
