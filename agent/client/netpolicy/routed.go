package netpolicy

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// routedGrace is how long the ingress may still connect to a port after it has left the catalogue. Other nodes learn of
// that a little later.
const routedGrace = 30 * time.Second

// Routed is a port of one of the node's instances to which a route leads.
type Routed struct {
	// EndpointID is that of the service's registration, which contains the allocation's.
	EndpointID string
	Port       uint16
}

// routedPorts has the time at which each port closes, which is zero while it is in the catalogue.
type routedPorts map[Routed]time.Time

// follow takes the ports of a catalogue. It reports whether one has just left it.
func (r routedPorts) follow(current []Routed, now time.Time) (left bool) {
	listed := map[Routed]bool{}
	for _, p := range current {
		listed[p] = true
		r[p] = time.Time{}
	}
	for p, closes := range r {
		if !listed[p] && closes.IsZero() {
			r[p] = now.Add(routedGrace)
			left = true
		}
	}
	maps.DeleteFunc(r, func(_ Routed, closes time.Time) bool { return !closes.IsZero() && !now.Before(closes) })
	return left
}

// of returns the sorted ports of an allocation.
func (r routedPorts) of(allocID string) []uint16 {
	var ports []uint16
	prefix := "_nomad-task-" + allocID + "-"
	for p := range r {
		if strings.HasPrefix(p.EndpointID, prefix) {
			ports = append(ports, p.Port)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
