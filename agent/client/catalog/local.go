package catalog

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// local is the node's first-hand knowledge, from its own tasks and from gossip. It overrides the catalogue while
// there is no leader to update it.
type local struct {
	own      []*msg.CatalogEndpoint
	missing  map[string]bool   // other nodes that gossip does not know to be alive
	unserved map[string]uint64 // by node, a bit mask of its endpoints that do not work (see unserved.go)
}

// observe sets the local knowledge that overrides the servers' catalogue, and marks the affected services as
// changed. A nil l removes the override.
func (v *view) observe(l *local) {
	before := v.local
	v.local = l
	if before == nil && l == nil {
		return
	}
	was := cmp.Or(before, &local{})
	is := cmp.Or(l, &local{})
	switched := (before == nil) != (l == nil)
	if switched || !slices.EqualFunc(was.own, is.own, sameEndpoint) {
		v.touchNode(v.self)
		for _, e := range slices.Concat(was.own, is.own) {
			v.changed[nameOf(e)] = true
		}
	}
	for id := range v.members {
		if was.missing[id] != is.missing[id] || was.unserved[id] != is.unserved[id] {
			v.touchNode(id)
		}
	}
}

func sameEndpoint(a, b *msg.CatalogEndpoint) bool {
	return a.ID == b.ID && a.Ready == b.Ready && a.Route == b.Route && a.Address == b.Address && a.Port == b.Port && slices.Equal(a.Tags, b.Tags)
}

// gatherLocal collects what the node knows from its own tasks and from gossip. It returns nil while a leader keeps
// the catalogue current.
func (c *Catalog) gatherLocal() *local {
	c.mu.Lock()
	var nodes []string
	restored := c.view != nil && c.view.restored
	alone := c.view != nil && len(c.view.services) > 0 && (restored || !c.cfg.Led())
	if alone {
		nodes = slices.Collect(maps.Keys(c.view.members))
	}
	c.mu.Unlock()
	if !alone {
		return nil
	}
	l := &local{own: c.cfg.Own(), missing: map[string]bool{}, unserved: map[string]uint64{}}
	for _, id := range nodes {
		if id == c.cfg.NodeID {
			continue
		}
		alive, unserved := c.cfg.Peer(id)
		l.missing[id] = !alive
		l.unserved[id] = unserved
	}
	return l
}
