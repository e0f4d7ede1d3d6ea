package catalog

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
)

// This file keeps the catalogue on disk: a full update, followed by those that came after it.

const (
	// savePause is the least time between two writes of the file. Writing a whole catalogue adds rowPause for each endpoint.
	savePause = time.Second
	rowPause  = time.Millisecond
	// serversPatience is how long a restarted agent waits for the servers' catalogue before it falls back to the
	// file. The plugin keeps running meanwhile, and its state may be newer than the file.
	serversPatience = 3 * time.Second
)

// restore loads the catalogue that the agent's last run saved, unless the servers have already sent one.
func (c *Catalog) restore() {
	data, err := os.ReadFile(c.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var u *msg.CatalogUpdate
	if err == nil {
		u, err = c.replay(data)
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
	c.view.apply(u, time.Now())
	c.view.restored = true
	c.cfg.Logger.Info("serving the last known catalogue until the servers send theirs", "services", len(c.view.services))
}

// replay returns the catalogue that the content of the file amounts to. It leaves out a last change that a crash has torn.
func (c *Catalog) replay(data []byte) (*msg.CatalogUpdate, error) {
	var v *view
	var parts []*msg.CatalogUpdate
	for v == nil || len(data) > 0 {
		u := &msg.CatalogUpdate{}
		rest, err := u.UnmarshalMsg(data)
		if err == nil && hasEmptyRow(u) {
			err = errors.New("it has an empty row")
		}
		if err != nil && v == nil {
			return nil, err
		} else if err != nil {
			break
		}
		if v == nil {
			v = newView(c.cfg.NodeID, u.Range)
		}
		data, parts = rest, append(parts, u)
		if u.More {
			continue
		}
		for _, part := range parts {
			v.apply(part, time.Now())
		}
		parts = nil
	}
	return v.snapshot(), nil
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
		wake.Sleep(ctx, savePause+time.Duration(c.save(false))*rowPause)
	}
}

// save writes what has changed in the servers' catalogue, or all of it if that is due or asked for. It returns the number of endpoints,
// peers and instances in a whole one.
func (c *Catalog) save(whole bool) (rows int) {
	isForeign := c.cfg.Foreign()
	c.mu.Lock()
	changes := c.changes
	whole = whole || c.isReplaced || c.file.NeedsWhole() || len(c.view.services) == 0
	var u *msg.CatalogUpdate
	if whole {
		u = c.view.snapshot()
	}
	c.changes, c.isReplaced = nil, isForeign
	c.mu.Unlock()
	var err error
	switch {
	case isForeign:
		return 0
	case !whole:
		err = write(c.file.Append, changes...)
	case len(u.Addresses)+len(u.Endpoints) == 0 && u.Mesh == nil && u.Boundaries == nil:
		err = c.file.Remove()
	default:
		rows, err = len(u.Endpoints)+len(u.Peers)+len(u.Instances), write(c.file.Replace, u)
	}
	if err != nil && !c.saveFailed {
		c.cfg.Logger.Warn("cannot save the service catalogue, which is needed to boot without servers", "error", err)
	}
	c.saveFailed = err != nil
	if err != nil {
		wake.Signal(c.unsaved)
	}
	return rows
}

func write(to func([]byte) error, updates ...*msg.CatalogUpdate) (err error) {
	var data []byte
	for _, u := range updates {
		if data, err = u.MarshalMsg(data); err != nil {
			return err
		}
	}
	return to(data)
}
