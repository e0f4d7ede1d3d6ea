package ingress

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
)

// update is the difference between two tables.
type update struct {
	// Whole marks a full update, which removes everything that it does not list. It is used if the agent does not know the proxy's table.
	Whole bool
	// Entries are keyed by numbers that the agent assigns.
	Entries        changes[int, routing.Entry]
	Services       changes[string, routing.Service]
	KeyPairs       changes[string, routing.KeyPair]
	Challenges     changes[string, routing.Challenge]
	Users          changes[string, routing.Users]
	Redirecting    map[string]bool `json:",omitempty"`
	TrustedProxies []netip.Prefix
	AccessLog      bool
	// Owners replaces the proxy's table of address owners, unless KeepOwners is set.
	Owners     *routing.Owners `json:",omitempty"`
	KeepOwners bool            `json:",omitempty"`
	// Logins is replaced in the same way.
	Logins     *routing.Logins `json:",omitempty"`
	KeepLogins bool            `json:",omitempty"`
}

// changes is the difference between two maps. A nil value keeps what the proxy has.
type changes[K comparable, V any] struct {
	Set     map[K]*V `json:",omitempty"`
	Removed []K      `json:",omitempty"`
}

func compare[K comparable, V any](old, next map[K]*V) changes[K, V] {
	c := changes[K, V]{Set: map[K]*V{}}
	for key, value := range next {
		if value != old[key] || value == nil {
			c.Set[key] = value
		}
	}
	for key := range old {
		if _, kept := next[key]; !kept {
			c.Removed = append(c.Removed, key)
		}
	}
	return c
}

func (c changes[K, V]) apply(old map[K]*V, whole bool) map[K]*V {
	next := map[K]*V{}
	if !whole {
		maps.Copy(next, old)
	}
	for _, key := range c.Removed {
		delete(next, key)
	}
	for key, value := range c.Set {
		if value == nil {
			value = old[key]
		}
		if value != nil {
			next[key] = value
		}
	}
	return next
}

// numbered is a routing table with a number for each entry. The agent and the proxy both keep one, so that updates can refer to
// entries by number.
type numbered struct {
	routing.Table
	entries map[int]*routing.Entry
	last    int
}

// updateTo returns the update that turns n into the given table, and the resulting state. n is nil if the proxy's current table is unknown.
func (n *numbered) updateTo(t *routing.Table) (*update, *numbered) {
	u := &update{Whole: n == nil, Redirecting: t.Redirecting, TrustedProxies: t.TrustedProxies, AccessLog: t.AccessLog}
	if n == nil {
		n = &numbered{}
	}
	next := &numbered{Table: *t, entries: n.entries, last: n.last}
	if !slices.Equal(n.Entries, t.Entries) {
		next.renumber()
		u.Entries = compare(n.entries, next.entries)
	}
	u.Services = compare(n.Services, t.Services)
	u.KeyPairs = compare(n.KeyPairs, t.KeyPairs)
	u.Challenges = compare(n.Challenges, t.Challenges)
	u.Users = compare(n.Users, t.Users)
	u.KeepOwners = t.Owners != nil && reflect.DeepEqual(n.Owners, t.Owners)
	if !u.KeepOwners {
		u.Owners = t.Owners
	}
	u.KeepLogins = t.Logins != nil && t.Logins == n.Logins
	if !u.KeepLogins {
		u.Logins = t.Logins
	}
	return u, next
}

// renumber rebuilds the numbered entries from the table's Entries. An entry that was already present keeps its number.
func (n *numbered) renumber() {
	numbers := make(map[*routing.Entry]int, len(n.entries))
	for number, e := range n.entries {
		numbers[e] = number
	}
	n.entries = make(map[int]*routing.Entry, len(n.Entries))
	for _, e := range n.Entries {
		if numbers[e] == 0 {
			n.last++
			numbers[e] = n.last
		}
		n.entries[numbers[e]] = e
	}
}

// apply returns the state after an update.
func (n *numbered) apply(u *update) *numbered {
	next := &numbered{entries: u.Entries.apply(n.entries, u.Whole)}
	for _, number := range seq.SortedKeys(next.entries) {
		next.Entries = append(next.Entries, next.entries[number])
	}
	next.Services = u.Services.apply(n.Services, u.Whole)
	next.KeyPairs = u.KeyPairs.apply(n.KeyPairs, u.Whole)
	next.Challenges = u.Challenges.apply(n.Challenges, u.Whole)
	next.Users = u.Users.apply(n.Users, u.Whole)
	next.Redirecting = u.Redirecting
	next.TrustedProxies = u.TrustedProxies
	next.AccessLog = u.AccessLog
	next.Owners = u.Owners
	if u.KeepOwners {
		next.Owners = n.Owners
	}
	next.Logins = u.Logins
	if u.KeepLogins {
		next.Logins = n.Logins
	}
	return next
}

// lacksSecrets reports whether a table is missing secrets, which the running proxy may still have but a new one would not.
func lacksSecrets(t *routing.Table) bool {
	return slices.Contains(slices.Collect(maps.Values(t.KeyPairs)), nil) || slices.Contains(slices.Collect(maps.Values(t.Users)), nil)
}
