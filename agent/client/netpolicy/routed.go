package netpolicy

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// routedGrace is how long the ingress may still connect to a port that was removed from the catalogue, because other nodes may
// learn of the removal later.
const routedGrace = 30 * time.Second

// Routed is a port of a local instance that is the target of a route.
type Routed struct {
	// EndpointID is the id of the service registration. It contains the allocation's id.
	EndpointID string
	Port       uint16
}

// routedPorts maps each routed port to the time at which the ingress loses access to it. The time is zero while the port is in the catalogue.
type routedPorts map[Routed]time.Time

// follow updates the ports from a new catalogue. It reports whether any port has just been removed.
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

// finder returns a function that lists the sorted ports of an allocation.
func (r routedPorts) finder() func(allocID string) []uint16 {
	all := slices.SortedFunc(maps.Keys(r), func(a, b Routed) int { return strings.Compare(a.EndpointID, b.EndpointID) })
	return func(allocID string) (ports []uint16) {
		prefix := "_nomad-task-" + allocID + "-"
		at, _ := slices.BinarySearchFunc(all, prefix, func(p Routed, prefix string) int { return strings.Compare(p.EndpointID, prefix) })
		for ; at < len(all) && strings.HasPrefix(all[at].EndpointID, prefix); at++ {
			ports = append(ports, all[at].Port)
		}
		slices.Sort(ports)
		return slices.Compact(ports)
	}
}
