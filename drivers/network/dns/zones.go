package dns

import (
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/topdomain"
	"github.com/steppe-project/steppe/plugins"
)

// SetZones replaces the zones. The caller must not modify them afterwards.
func (n *Names) SetZones(zones []plugins.Zone) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.zones = zones
}

// Zones returns those of SetZones.
func (n *Names) Zones() []plugins.Zone {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.zones
}

// meaning is what a name outside of our own domains means to a caller.
type meaning int

const (
	meansService meaning = iota
	meansDomain
	meansNothing
)

// meaning decides between a service, which is found or nil, and a public domain. Below a top-level domain, only what an
// administrator has set decides whether a name leaves the cluster. So no team can take a public name by running a service, and no
// request for a service goes to the owner of a domain.
func (s *Server) meaning(name string, found *match, caller Caller) meaning {
	host, top, dotted := strings.CutLast(name, ".")
	switch {
	case found != nil && (!dotted || found.service.Namespace == caller.Namespace):
		return meansService
	case !dotted || s.isSearched(name):
		return meansDomain
	}
	exists := found != nil && (strings.EqualFold(top, found.service.Namespace) || !topdomain.InUse(top))
	zones := s.config.Names.Zones()
	i := slices.IndexFunc(zones, func(z plugins.Zone) bool { return z.Name == top })
	switch {
	case exists && (caller.Pod || i < 0 && !topdomain.IsCommon(top)):
		return meansService
	case caller.Pod || i < 0 || !isShort(host) || slices.Contains(zones[i].Public, name):
		return meansDomain
	case exists && (zones[i].Open || slices.Contains(zones[i].Trusted, caller.Namespace)):
		return meansService
	}
	return meansNothing
}

// isSearched reports whether a name is below one of the machine's search domains, which resolvers append to every short name.
func (s *Server) isSearched(name string) bool {
	_, searches := s.forward.current()
	return slices.ContainsFunc(searches, func(domain string) bool {
		_, is := below(name, strings.ToLower(strings.TrimSuffix(domain, ".")))
		return is
	})
}

// isShort reports whether the part of a name before its namespace has the form of a service or one of its instances: db, 0.db,
// db-0.db or tasks.db.
func isShort(host string) bool {
	instance, service, dotted := strings.Cut(host, ".")
	_, number := cutLast(instance, "-")
	_, err := strconv.ParseUint(number, 10, 16)
	return !dotted || !strings.Contains(service, ".") && (err == nil || instance+"." == tasksPrefix)
}
