package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// Created keeps the network namespaces that drivers with Capabilities.MustCreateNetwork have made for groups. The network
// plugin then connects such a namespace instead of a new one.
type Created struct {
	// Dir has a file for each, by allocation, so that it is destroyed after the agent has restarted.
	Dir string
	// Driver returns the named driver.
	Driver func(ctx context.Context, name string) (plugins.Driver, error)
}

// creation is the content of such a file. Spec is nil until the driver has answered.
type creation struct {
	Driver string
	Spec   *plugins.NetworkIsolation
}

// creatorOf returns the driver that must create a group's network, or "".
func (h *Attacher) creatorOf(ctx context.Context, a attach.Alloc, n *Net) (name string, err error) {
	for _, t := range a.Group.Tasks {
		if n.Mode != plugins.NetGroup || !slices.Contains(n.Tasks, t.Name) || t.Driver == name {
			continue
		}
		c, err := h.caps(ctx, t.Driver)
		switch {
		case err != nil:
			return "", err
		case c == nil || !c.MustCreateNetwork:
		case name != "":
			return "", fmt.Errorf("the drivers %s and %s each insist on creating the group's network: put their tasks into separate groups", name, t.Driver)
		default:
			name = t.Driver
		}
	}
	return name, nil
}

func (c Created) creator(ctx context.Context, name string) (plugins.NetworkCreator, error) {
	d, err := c.Driver(ctx, name)
	if err != nil {
		return nil, err
	}
	creator, ok := d.(plugins.NetworkCreator)
	if !ok {
		return nil, fmt.Errorf("the driver %s cannot create networks", name)
	}
	return creator, nil
}

func (c Created) read(allocID string) (made creation, err error) {
	text, err := os.ReadFile(filepath.Join(c.Dir, allocID))
	if err != nil {
		return made, err
	}
	_ = json.Unmarshal(text, &made) // a file that a power cut has torn is about a namespace that it has ended
	return made, nil
}

func (c Created) write(allocID string, made creation) error {
	text, err := json.Marshal(made)
	return errors.Join(err, os.MkdirAll(c.Dir, 0o700), os.WriteFile(filepath.Join(c.Dir, allocID), text, 0o600))
}

// create has a driver make an allocation's namespace, unless it exists.
func (c Created) create(ctx context.Context, driver string, a attach.Alloc) (*plugins.NetworkIsolation, error) {
	id := a.Alloc.ID
	if made, _ := c.read(id); made.Spec != nil && netns.Exists(made.Spec.Path) {
		return made.Spec, nil
	}
	creator, err := c.creator(ctx, driver)
	if err == nil {
		err = c.write(id, creation{Driver: driver})
	}
	if err != nil {
		return nil, err
	}
	spec, _, err := creator.CreateNetwork(ctx, id, hostname(a))
	if err != nil {
		return nil, fmt.Errorf("the driver %s cannot create the group's network: %w", driver, err)
	}
	if err := c.write(id, creation{Driver: driver, Spec: spec}); err != nil {
		return nil, err
	}
	if spec == nil || !netns.Exists(spec.Path) {
		return nil, fmt.Errorf("the driver %s has not named a network namespace for the group", driver)
	}
	return spec, nil
}

// destroy has the driver remove the namespace that it has made for an allocation, if any.
func (c Created) destroy(ctx context.Context, allocID string) error {
	made, err := c.read(allocID)
	if c.Dir == "" || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if made.Driver != "" {
		creator, err := c.creator(ctx, made.Driver)
		if err != nil {
			return err
		}
		spec := made.Spec
		if spec == nil { // the creation has failed or was interrupted, so there may be nothing to destroy
			spec = &plugins.NetworkIsolation{Mode: plugins.NetGroup}
		}
		if err := creator.DestroyNetwork(ctx, allocID, spec); err != nil && made.Spec != nil {
			return fmt.Errorf("the driver %s cannot destroy the group's network: %w", made.Driver, err)
		}
	}
	return os.Remove(filepath.Join(c.Dir, allocID))
}

// list returns the allocations for which a driver has made a namespace.
func (c Created) list() (ids []string) {
	files, _ := os.ReadDir(c.Dir) // most nodes never make the directory
	for _, f := range files {
		ids = append(ids, f.Name())
	}
	return ids
}

// attachNet has a plugin make one network of an allocation, in the namespace of a driver that insists on its own.
func (h *Attacher) attachNet(ctx context.Context, plugin plugins.Network, a attach.Alloc, n *Net) (*plugins.NetworkStatus, error) {
	request := n.Request
	request.Ports = h.Exposure.open(a, withLimits(a, request.Ports))
	driver, err := h.creatorOf(ctx, a, n)
	if err != nil {
		return nil, err
	}
	if driver == "" {
		return plugin.Attach(ctx, &request)
	}
	var got *plugins.NetworkStatus
	if n.created, err = h.Created.create(ctx, driver, a); err == nil {
		request.Adopt = n.created.Path
		got, err = plugin.Attach(ctx, &request)
	}
	if err == nil && !netns.Same(got.Path, request.Adopt) {
		err = fmt.Errorf("the plugin of the group's network cannot connect the namespace that the driver %s has created", driver)
		if !a.InUse {
			err = errors.Join(err, plugin.Detach(context.WithoutCancel(ctx), request.ID))
		}
	}
	if err != nil && !a.InUse {
		err = errors.Join(err, h.Created.destroy(context.WithoutCancel(ctx), a.Alloc.ID))
	}
	return got, err
}
