package ingress

import (
	"cmp"
	"maps"
	"net/netip"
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
	TrustedProxies []netip.Prefix
	AccessLog      bool
	// Owners replaces the proxy's table of address owners, unless KeepOwners is set.
	Owners     *routing.Owners `json:",omitempty"`
	KeepOwners bool            `json:",omitempty"`
	// Logins and Redirecting are replaced in the same way.
	Logins          *routing.Logins `json:",omitempty"`
	KeepLogins      bool            `json:",omitempty"`
	Redirecting     map[string]bool `json:",omitempty"`
	KeepRedirecting bool            `json:",omitempty"`
}

// changes is the difference between two maps. A nil value keeps what the proxy has.
type changes[K comparable, V any] struct {
	Set     map[K]*V `json:",omitempty"`
	Removed []K      `json:",omitempty"`
}

// changesOf returns the changes that give some keys the values that a map has.
func changesOf[V any](all map[string]*V, keys []string) changes[string, V] {
	c := changes[string, V]{Set: map[string]*V{}}
	for _, key := range keys {
		if value, listed := all[key]; listed {
			c.Set[key] = value
		} else {
			c.Removed = append(c.Removed, key)
		}
	}
	return c
}

func (c changes[K, V]) keys() []K { return slices.AppendSeq(slices.Clone(c.Removed), maps.Keys(c.Set)) }

func (c changes[K, V]) apply(old map[K]*V, whole bool) map[K]*V {
	if !whole && len(c.Set)+len(c.Removed) == 0 {
		return old
	}
	var next map[K]*V
	if !whole {
		next = maps.Clone(old)
	}
	for _, key := range c.Removed {
		delete(next, key)
	}
	for key, value := range c.Set {
		if value = cmp.Or(value, old[key]); value != nil {
			seq.Put(&next, key, value)
		}
	}
	return next
}

// sent is what the agent remembers of a proxy's table. Updates refer to entries by their numbers.
type sent struct {
	numbers map[*routing.Entry]int
	last    int
	owners  *routing.Owners
	logins  *routing.Logins
}

// update returns the message that brings the proxy to a table.
func (s *sent) update(t *routing.Table, c *routing.Changes) *update {
	u := &update{Whole: c == nil, TrustedProxies: t.TrustedProxies, AccessLog: t.AccessLog}
	if u.Whole {
		*s = sent{}
		c = &routing.Changes{
			Added: t.Entries, Services: slices.Collect(maps.Keys(t.Services)), Users: slices.Collect(maps.Keys(t.Users)),
			Hosts: slices.AppendSeq(slices.Collect(maps.Keys(t.KeyPairs)), maps.Keys(t.Challenges)), Redirecting: true,
		}
	}
	for _, e := range c.Removed {
		u.Entries.Removed = append(u.Entries.Removed, s.numbers[e])
		delete(s.numbers, e)
	}
	for _, e := range c.Added {
		s.last++
		seq.Put(&s.numbers, e, s.last)
		seq.Put(&u.Entries.Set, s.last, e)
	}
	u.Services, u.Users = changesOf(t.Services, c.Services), changesOf(t.Users, c.Users)
	u.KeyPairs, u.Challenges = changesOf(t.KeyPairs, c.Hosts), changesOf(t.Challenges, c.Hosts)
	u.KeepRedirecting, u.KeepOwners, u.KeepLogins = !c.Redirecting, !u.Whole && t.Owners == s.owners, !u.Whole && t.Logins == s.logins
	if !u.KeepRedirecting {
		u.Redirecting = t.Redirecting
	}
	if !u.KeepOwners {
		u.Owners = t.Owners
	}
	if !u.KeepLogins {
		u.Logins = t.Logins
	}
	s.owners, s.logins = t.Owners, t.Logins
	return u
}

// received is a proxy's table, with its entries by their numbers.
type received struct {
	table   routing.Table
	entries map[int]*routing.Entry
}

// apply returns the table after an update, and how it differs from the one before.
func (r *received) apply(u *update) (*routing.Table, *routing.Changes) {
	t := &r.table
	c := &routing.Changes{Services: u.Services.keys(), Users: u.Users.keys(), Hosts: u.KeyPairs.keys()}
	if u.Whole {
		t.Entries, r.entries = nil, nil
	}
	removed := map[*routing.Entry]bool{}
	for _, number := range u.Entries.Removed {
		c.Removed, removed[r.entries[number]] = append(c.Removed, r.entries[number]), true
		delete(r.entries, number)
	}
	for _, number := range seq.SortedKeys(u.Entries.Set) {
		c.Added = append(c.Added, u.Entries.Set[number])
		seq.Put(&r.entries, number, u.Entries.Set[number])
	}
	if len(c.Added)+len(c.Removed) > 0 {
		t.Entries = append(seq.Select(t.Entries, func(e *routing.Entry) bool { return !removed[e] }), c.Added...)
	}
	t.Services = u.Services.apply(t.Services, u.Whole)
	t.KeyPairs = u.KeyPairs.apply(t.KeyPairs, u.Whole)
	t.Challenges = u.Challenges.apply(t.Challenges, u.Whole)
	t.Users = u.Users.apply(t.Users, u.Whole)
	t.TrustedProxies, t.AccessLog = u.TrustedProxies, u.AccessLog
	if !u.KeepRedirecting {
		t.Redirecting = u.Redirecting
	}
	if !u.KeepOwners {
		t.Owners = u.Owners
	}
	if !u.KeepLogins {
		t.Logins = u.Logins
	}
	if u.Whole {
		c = nil
	}
	return new(*t), c
}

// lacksSecrets reports whether a table is missing secrets, which the running proxy may still have but a new one would not.
func lacksSecrets(t *routing.Table) bool {
	return slices.Contains(slices.Collect(maps.Values(t.KeyPairs)), nil) || slices.Contains(slices.Collect(maps.Values(t.Users)), nil)
}
