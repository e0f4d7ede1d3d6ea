package network

import (
	"net/netip"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// Exposure lists the additional addresses at which public ports without a host_network are published, besides the address
// that the scheduler assigned.
type Exposure struct {
	// Wildcard publishes the ports on all of the machine's addresses.
	Wildcard bool
	// If Public is valid, ports that were assigned on the address Cluster are also published on Public. Other nodes connect to
	// Cluster, and outside clients to Public.
	Cluster, Public netip.Addr
	// IPv6 has the addresses of that family, or "::" for all that the machine has now or later.
	IPv6 []netip.Addr
}

// ExposureIPv6 returns Exposure.IPv6. A node that is confined to one interface uses only the addresses of that.
func ExposureIPv6(resources *model.NodeResources, confined bool) (all []netip.Addr) {
	if !confined {
		return []netip.Addr{netip.IPv6Unspecified()}
	}
	for _, n := range resources.NodeNetworks {
		for _, a := range n.Addresses {
			if addr, _ := netip.ParseAddr(a.Address); a.Alias == "default" && addr.Is6() && addr.IsGlobalUnicast() {
				all = append(all, addr)
			}
		}
	}
	return all
}

// open returns the ports to publish, each for those whom its job asks for.
func (e Exposure) open(a attach.Alloc, ports []plugins.PublishedPort) []plugins.PublishedPort {
	declared := map[int]reach.Port{}
	for _, p := range declaredPorts(a) {
		declared[p.Host] = p
	}
	builtIn := a.Group.NamedNetwork() == ""
	var out []plugins.PublishedPort
	for _, p := range ports {
		asked := declared[p.HostPort]
		p.MembersOnly = p.MembersOnly || builtIn && asked.Asks == reach.Cluster
		isWildcard := e.Wildcard && (asked.Spreads || asked.Asks == reach.Cluster && builtIn)
		switch {
		case isWildcard && p.Soft: // the wildcard address already covers localhost
		case isWildcard:
			p.HostIP = ""
			out = append(out, p)
		case asked.Spreads:
			out = append(out, e.spread(p, builtIn)...)
		default:
			out = append(out, p)
		}
	}
	return out
}

// declaredPorts returns the ports of an allocation's network blocks.
func declaredPorts(a attach.Alloc) []reach.Port {
	return seq.Select(reach.Ports(a.Alloc, a.Job), func(p reach.Port) bool { return p.Label != "" })
}

// spread returns a port of the default host network at all its addresses. Only the built-in bridge gets those of IPv6.
func (e Exposure) spread(p plugins.PublishedPort, builtIn bool) []plugins.PublishedPort {
	assigned, _ := netip.ParseAddr(p.HostIP)
	out := []plugins.PublishedPort{p}
	if e.Public.IsValid() && assigned == e.Cluster {
		p.HostIP = e.Public.String()
		out = append(out, p)
	}
	if !builtIn || !assigned.IsValid() || assigned.IsLoopback() || assigned.IsUnspecified() {
		return out
	}
	for _, addr := range e.IPv6 {
		switch {
		case assigned.Is6() && addr.IsUnspecified():
			out[0].HostIP = addr.String()
		case addr != assigned: // a program that has the port only for IPv6 keeps it
			p.HostIP, p.Soft = addr.String(), true
			out = append(out, p)
		}
	}
	return out
}

// withLimits returns the ports with the protocol and family that the job gives each. Tasks may use the same label, but not the same number.
func withLimits(a attach.Alloc, published []plugins.PublishedPort) []plugins.PublishedPort {
	declared := map[[2]string]model.Port{}
	for _, p := range a.Group.Ports() {
		declared[[2]string{p.Task, p.Label}] = p.Port
	}
	return seq.Map(published, func(p plugins.PublishedPort) plugins.PublishedPort {
		for _, granted := range ports(a.Alloc) {
			if granted.Value == p.HostPort && granted.Label == p.Label {
				limits := declared[[2]string{granted.Task, granted.Label}]
				p.Protocol, p.Family = limits.Protocol, limits.Family
			}
		}
		return p
	})
}
