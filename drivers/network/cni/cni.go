// Package cni is the network provider for mode = "cni/NAME". It creates a network namespace, and has the CNI
// programs of the conflist NAME connect it. It runs inside the agent, so it costs no process.
//
// Invariants:
//
//   - A network's record is on disk before its first program runs, and holds the conflist. So DEL works after a
//     crash, after a boot, and when the file has changed or is gone.
//   - ADD is never repeated without a DEL in between, as the CNI specification demands.
//   - DEL runs every program of the conflist, even if one fails.
//
// Example:
//
//	p := cni.New(cni.Config{ConfigDir: "/opt/cni/config", Path: []string{"/opt/cni/bin"}, StateDir: state, NamespaceDir: run})
//	status, err := p.Attach(ctx, &plugins.NetworkRequest{ID: id, Name: "lan"})
package cni

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containernetworking/cni/pkg/utils"
	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// addTimeout bounds all programs of one ADD. It is below the agent's own limit, so that the error can name the
	// program.
	addTimeout = 20 * time.Second
	// delTimeout bounds each program of a DEL.
	delTimeout = 10 * time.Second
	// scanInterval is how often the conflists are read again.
	scanInterval = 5 * time.Second
	maxIDLength  = 128
)

// Config says where a Provider's files are.
type Config struct {
	// ConfigDir holds the conflists, and Path lists the directories of the programs.
	ConfigDir string
	Path      []string
	// StateDir holds the records of attached networks, and must survive a reboot. The network namespaces are mounted in NamespaceDir.
	StateDir, NamespaceDir string
	Logger                 *slog.Logger
}

// Provider implements plugins.Network.
type Provider struct {
	config                               Config
	addTimeout, delTimeout, scanInterval time.Duration

	// busy allows one call at a time for a network id, as the CNI specification requires.
	busy keylock.Set[string]
}

var _ plugins.Network = (*Provider)(nil)

// New returns a provider. It creates no file until a network is attached.
func New(c Config) *Provider {
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return &Provider{config: c, addTimeout: addTimeout, delTimeout: delTimeout, scanInterval: scanInterval}
}

// PluginInfo implements plugins.Base.
func (*Provider) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeNetwork, Name: "cni", Version: "0.1.0", APIVersions: []string{plugins.NetworkVersion}}, nil
}

// ConfigSchema implements plugins.Base.
func (*Provider) ConfigSchema(context.Context) (*plugins.Spec, error) { return nil, nil }

// SetConfig implements plugins.Base.
func (*Provider) SetConfig(context.Context, *plugins.Config) error { return nil }

func validID(id string) bool { return len(id) <= maxIDLength && utils.ValidateContainerID(id) == nil }

// Attach implements plugins.NetworkAttacher. If the network is already attached but with different ports, as happens when the
// node's address has changed, its namespace is reconnected and may get another address.
func (p *Provider) Attach(ctx context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	if !validID(r.ID) {
		return nil, fmt.Errorf("%q is not the id of a network", r.ID)
	}
	args, err := arguments(r.Args)
	if err != nil {
		return nil, fmt.Errorf("network cni/%s: %w", r.Name, err)
	}
	unlock, err := p.busy.Lock(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	defer unlock()
	status, err := p.attach(ctx, r, args)
	if err != nil {
		return nil, plugins.Recoverable(fmt.Errorf("network cni/%s: %w", r.Name, err))
	}
	return status, nil
}

func (p *Provider) attach(ctx context.Context, r *plugins.NetworkRequest, args [][2]string) (*plugins.NetworkStatus, error) {
	old, err := p.load(r.ID)
	if err != nil {
		return nil, err
	}
	next := &record{ID: r.ID, Path: p.config.Path, Args: args, Ports: mappings(r.Ports)}
	existed := netns.Exists(p.namespace(r.ID))
	switch {
	case old != nil && old.Status != nil && existed && (old.Status.Direct || slices.Equal(old.Ports, next.Ports)):
		return old.Status, nil
	case old != nil && old.Status != nil && existed:
		next.Conflist = old.Conflist // a changed file applies to new allocations only
	default:
		if next.Conflist, err = p.find(r.Name); err != nil {
			return nil, err
		}
	}
	if old != nil {
		if err := p.disconnect(ctx, old); err != nil {
			return nil, err
		}
	}
	if err := p.save(next); err != nil {
		return nil, err
	}
	if err = p.connect(ctx, next, existed, r.Adopt); err == nil {
		return next.Status, nil
	}
	next.Status = nil
	err = errors.Join(err, p.disconnect(context.WithoutCancel(ctx), next))
	if !existed { // keep a namespace that already existed: tasks may be running in it
		err = errors.Join(err, netns.Remove(p.namespace(r.ID)))
	}
	return nil, err
}

// connect runs ADD, and records its result.
func (p *Provider) connect(ctx context.Context, r *record, hasNamespace bool, adopt string) error {
	path := p.namespace(r.ID)
	if !hasNamespace {
		if err := makeNamespace(path, adopt); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, p.addTimeout)
	defer cancel()
	list, err := r.list()
	if err != nil {
		return err
	}
	result, err := p.library(r, &runner{timeout: p.addTimeout}).AddNetworkList(ctx, list, r.runtime(path))
	if err != nil {
		return err
	}
	if r.Status, err = statusOf(result); err != nil {
		return err
	}
	r.Status.ID = r.ID
	r.Status.Path = path
	r.Status.Direct = !mapsPorts(list)
	return p.save(r)
}

// disconnect runs CNI DEL and deletes the record. If DEL fails, the record is kept for a retry, but only if ADD had succeeded.
// A conflist that fails ADD often fails DEL too, and would be retried forever.
func (p *Provider) disconnect(ctx context.Context, r *record) error {
	list, err := r.list()
	if err != nil {
		return err
	}
	path := p.namespace(r.ID)
	if !netns.Exists(path) {
		path = "" // in CNI, an empty path means that the namespace is gone
	}
	run := &runner{timeout: p.delTimeout, keepGoing: true}
	err = p.library(r, run).DelNetworkList(ctx, list, r.runtime(path))
	err = errors.Join(append(run.failures, err)...)
	switch {
	case err != nil && (r.Status != nil || ctx.Err() != nil):
		return fmt.Errorf("removing the allocation from network cni/%s: %w", list.Name, err)
	case err != nil:
		p.config.Logger.Warn("a CNI program failed to remove an incomplete network", "network", list.Name, "id", r.ID, "error", err)
	}
	return durable.Remove(p.recordPath(r.ID))
}

// Check implements plugins.NetworkAttacher.
func (p *Provider) Check(ctx context.Context, id string) error {
	if !validID(id) {
		return fmt.Errorf("%q is not the id of a network", id)
	}
	unlock, err := p.busy.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	r, err := p.load(id)
	if err != nil {
		return err
	}
	if r == nil || r.Status == nil || !netns.Exists(p.namespace(id)) {
		return fmt.Errorf("network %s is not attached", id)
	}
	return p.check(ctx, r)
}

// Detach implements plugins.NetworkAttacher. It removes the namespace even if DEL fails, so that nothing answers at its address.
func (p *Provider) Detach(ctx context.Context, id string) error {
	if !validID(id) {
		return nil
	}
	unlock, err := p.busy.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	r, err := p.load(id)
	if r != nil {
		err = p.disconnect(ctx, r)
	}
	if errors.Is(err, errDamaged) {
		p.config.Logger.Error("DEL cannot be run for a network, so its address may stay reserved", "error", err)
		err = durable.Remove(p.recordPath(id))
	}
	return errors.Join(err, durable.Remove(p.recordPath(id)+".new"), netns.Remove(p.namespace(id))) // a crash during save can leave the .new file behind
}

// Attached implements plugins.NetworkAttacher.
func (p *Provider) Attached(context.Context) ([]string, error) {
	var ids []string
	for dir, suffix := range map[string]string{p.config.StateDir: recordSuffix, p.config.NamespaceDir: ""} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if id, ok := strings.CutSuffix(e.Name(), suffix); ok {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// DetachAll removes every network, for a client that is removed from its machine.
func (p *Provider) DetachAll(ctx context.Context) error {
	ids, err := p.Attached(ctx)
	for _, id := range ids {
		err = errors.Join(err, p.Detach(ctx, id))
	}
	return err
}

func (p *Provider) namespace(id string) string { return filepath.Join(p.config.NamespaceDir, id) }

// makeNamespace mounts a new network namespace at path, or the one to adopt, with its loopback interface up.
func makeNamespace(path, adopt string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil {
		return err
	}
	return netns.OnThread(func() error {
		enter := netns.New
		if adopt != "" {
			enter = netns.Enter
		}
		if err := errors.Join(netns.Adopt(adopt, path), enter(path)); err != nil {
			return err
		}
		return netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}})
	})
}
