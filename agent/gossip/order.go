package gossip

import (
	"cmp"
	"slices"
)

// ServersFirst orders servers before clients.
func ServersFirst(x, y Member) int {
	switch {
	case x.Meta.Server == y.Meta.Server:
		return 0
	case x.Meta.Server:
		return -1
	}
	return 1
}

// WithoutReplaced filters out the old members of machines that have rejoined with a new id but the same name and address.
func WithoutReplaced(all []Member) []Member {
	rank := func(m Member) int {
		if m.Leaving() {
			return 1
		}
		return slices.Index([]Status{StatusLeft, StatusFailed, StatusAlive}, m.Status)
	}
	machine := func(m Member) string { return m.Addr + " " + m.Meta.Name }
	current := make(map[string]Member, len(all))
	for _, m := range all {
		other, seen := current[machine(m)]
		if !seen || cmp.Or(cmp.Compare(rank(m), rank(other)), m.Since.Compare(other.Since)) > 0 {
			current[machine(m)] = m
		}
	}
	return slices.DeleteFunc(all, func(m Member) bool { return current[machine(m)].ID != m.ID })
}
