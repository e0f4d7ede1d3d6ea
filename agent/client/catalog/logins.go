package catalog

import (
	"maps"
	"net/netip"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/plugins"
)

// findLoginPorts updates the addresses that routes with a login lead to. No node port may lead there too, whichever service it belongs
// to. If they have changed, it marks the services with node ports as changed.
func (v *view) findLoginPorts() {
	found := map[netip.AddrPort]bool{}
	for entry := range v.ingress.withLogin {
		for _, name := range entry.Services() {
			key := plugins.ServiceName{Namespace: entry.Namespace, Name: name}
			if s := v.services[key]; s != nil {
				for _, e := range v.endpoints(key, s) {
					if entry.Selects(e.ID, e.JobID) {
						found[v.target(e)] = true
					}
				}
			}
		}
	}
	if maps.Equal(found, v.loginPorts) {
		return
	}
	v.loginPorts = found
	for name, s := range v.services {
		for _, e := range s.endpoints {
			if e.Route.NodePort != 0 {
				v.changed[name] = true
			}
		}
	}
}

// nodePortOf returns the node port that leads to an endpoint, or 0.
func (v *view) nodePortOf(e *msg.CatalogEndpoint) int {
	if e.Route.NodePort != 0 && v.loginPorts[v.target(e)] {
		return 0
	}
	return e.Route.NodePort
}
