package catalog

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// savePause is the least time between two writes of the file. A large catalogue adds rowPause for each endpoint.
	savePause = time.Second
	rowPause  = time.Millisecond
	// serversPatience is how long a restarted agent waits for the servers' catalogue before it falls back to the
	// file. The plugin keeps running meanwhile, and its state may be newer than the file.
	serversPatience = 3 * time.Second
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

// restore loads the catalogue that the agent's last run saved, unless the servers have already sent one.
func (c *Catalog) restore() {
	data, err := os.ReadFile(c.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var u msg.CatalogUpdate
	if err == nil {
		_, err = u.UnmarshalMsg(data)
	}
	if err == nil && hasEmptyRow(&u) {
		err = errors.New("it has an empty row")
	}
	if err != nil {
		c.cfg.Logger.Warn("services wait for the servers: the last catalogue cannot be read", "file", c.cfg.File, "error", err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view != nil {
		return
	}
	c.view, c.full = newView(c.cfg.NodeID, u.Range), true
	c.view.apply(&u, time.Now())
	c.view.restored = true
	c.cfg.Logger.Info("serving the last known catalogue until the servers send theirs", "services", len(c.view.services))
}

func hasEmptyRow(u *msg.CatalogUpdate) bool {
	return slices.Contains(u.Addresses, nil) || slices.Contains(u.Endpoints, nil) || slices.Contains(u.Nodes, nil) ||
		slices.Contains(u.Routes, nil) || slices.Contains(u.Certificates, nil) || slices.Contains(u.Peers, nil) ||
		slices.Contains(u.Policies, nil) || slices.Contains(u.Instances, nil) || slices.Contains(u.Jobs, nil)
}

// snapshot returns the view as one full update. It has no index, because a restored catalogue must not count as an
// acknowledgement to the servers.
func (v *view) snapshot() *msg.CatalogUpdate {
	u := &msg.CatalogUpdate{Full: true, Range: v.addresses.String()}
	for name, s := range v.services {
		for instance, addr := range s.addresses {
			u.Addresses = append(u.Addresses,
				&msg.CatalogAddress{Namespace: name.Namespace, Name: name.Name, Instance: instance, Address: addr.String(), Unused: s.unused})
		}
		u.Endpoints = slices.AppendSeq(u.Endpoints, maps.Values(s.endpoints))
	}
	for id, addresses := range v.members {
		u.Nodes = append(u.Nodes, &msg.CatalogNode{ID: id, Addresses: addresses})
	}
	v.ingress.addTo(u)
	v.mesh.addTo(u)
	v.policy.addTo(u)
	v.names.addTo(u)
	return u
}

// saveLoop writes the catalogue to disk after each change, until ctx ends.
func (c *Catalog) saveLoop(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-c.unsaved:
		case <-ctx.Done():
			return
		}
		wake.Sleep(ctx, savePause+time.Duration(c.save())*rowPause)
	}
}

// save writes the servers' catalogue, and returns the number of its endpoints, peers and instances.
func (c *Catalog) save() int {
	if c.cfg.Foreign() {
		return 0
	}
	c.mu.Lock()
	u := c.view.snapshot()
	c.mu.Unlock()
	var err error
	if len(u.Addresses)+len(u.Endpoints) == 0 && u.Mesh == nil && u.Boundaries == nil {
		err = c.forget()
	} else {
		var data []byte
		if data, err = u.MarshalMsg(nil); err == nil {
			err = durable.WriteFile(c.cfg.File, data, 0o600)
		}
	}
	if err != nil && !c.saveFailed {
		c.cfg.Logger.Warn("cannot save the service catalogue, which is needed to boot without servers", "error", err)
	}
	c.saveFailed = err != nil
	if err != nil {
		wake.Signal(c.unsaved)
	}
	return len(u.Endpoints) + len(u.Peers) + len(u.Instances)
}

func (c *Catalog) forget() error {
	return durable.Remove(c.cfg.File)
}
