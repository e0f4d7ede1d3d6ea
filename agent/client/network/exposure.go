package network

import (
	"net/netip"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Exposure lists the additional addresses at which ports without a host_network are published, besides the address
// that the scheduler assigned.
type Exposure struct {
	// Wildcard publishes the ports on all of the machine's addresses.
	Wildcard bool
	// If Public is valid, ports that were assigned on the address Cluster are also published on Public. Other nodes connect to
	// Cluster, and outside clients to Public.
	Cluster, Public netip.Addr
}

// widen returns the ports to publish, extended to the additional addresses.
func (e Exposure) widen(a attach.Alloc, ports []plugins.PublishedPort) []plugins.PublishedPort {
	if !e.Wildcard && !e.Public.IsValid() {
		return ports
	}
	named := map[string]bool{}
	for _, p := range a.Group.Ports() {
		named[p.Label] = named[p.Label] || namesNetwork(p)
	}
	var out []plugins.PublishedPort
	for _, p := range ports {
		switch {
		case p.MembersOnly || named[p.Label]:
		case e.Wildcard && p.Soft:
			continue // the wildcard address already covers localhost
		case e.Wildcard:
			p.HostIP = ""
		case p.HostIP == e.Cluster.String():
			out = append(out, p)
			p.HostIP = e.Public.String()
		}
		out = append(out, p)
	}
	return out
}

func namesNetwork(p model.GroupPort) bool { return p.HostNetwork != "" && p.HostNetwork != "default" }
