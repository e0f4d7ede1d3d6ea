package container

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// Name is the driver's main name. A driver with this name also serves the aliases in Names.
const Name = "container"

// Names lists all names by which job files can select this driver.
var Names = []string{Name, "docker", "podman"}

// store is the part of image.Store that the driver uses.
type store interface {
	Pull(ctx context.Context, r image.Request, report func(image.Progress)) (*image.Image, error)
	Find(ref string) (*image.Image, error)
	List() ([]*image.Image, error)
	Use(digest, user string) error
	Release(user string) error
	Prune(names []string, unusedFor time.Duration) ([]*image.Image, int64, error)
	Collect(ctx context.Context, p image.Policy) error
}

// Driver implements plugins.Driver, SignalTasker, ExecTasker, EventSource,
// Lifecycle and ImageKeeper.
type Driver struct {
	*tasks.Set
	tasks.Execer
	name     string
	open     func(image.Options) (store, error)
	appArmor *appArmor
	// trialPause is the delay before a failed test mount is retried. Tests shorten it.
	trialPause time.Duration

	mu      sync.Mutex
	config  config
	images  store
	stop    context.CancelFunc // stops the image collector; nil while that is not running
	stopped chan struct{}
}

// New returns a driver that uses this machine's cgroups. With a name other than Name, it serves only that name.
func New(name string) *Driver {
	return newOn(name, func(o image.Options) (store, error) { return image.Open(o) })
}

func newOn(name string, open func(image.Options) (store, error)) *Driver {
	d := &Driver{name: name, open: open, config: defaults(), trialPause: trialPause, appArmor: hostAppArmor()}
	d.Set = tasks.NewSet(name, cgroup.Detect(), d.release)
	d.Execer = tasks.Execer{Set: d.Set, Prepare: d.prepareExec}
	return d
}

// SetConfig implements plugins.Base.
func (d *Driver) SetConfig(_ context.Context, c *plugins.Config) error {
	next, err := parseConfig(c.Msgpack)
	if err != nil {
		return err
	}
	images, err := d.open(image.Options{
		Dir: next.dataDir, Registries: next.registries, DockerConfig: next.authFile,
		CredentialHelper: next.authHelper, Share: next.shareLayers, Log: slog.Default(),
	})
	if err != nil {
		return fmt.Errorf("the store of images in %s: %w", next.dataDir, err)
	}
	d.SetTopology(c.Topology)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config, d.images = next, images
	return nil
}

func (d *Driver) settings() (config, store, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.images == nil {
		return d.config, nil, errors.New("the driver has not been configured")
	}
	return d.config, d.images, nil
}

// Init implements plugins.Lifecycle. It starts the collector of unused images.
func (d *Driver) Init(ctx context.Context) error {
	conf, images, err := d.settings()
	if err != nil || !conf.collect {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stop != nil {
		return nil
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	stopped := make(chan struct{})
	d.stop, d.stopped = stop, stopped
	go func() {
		defer close(stopped)
		if err := images.Collect(ctx, image.Policy{UnusedFor: conf.unusedFor}); err != nil && ctx.Err() == nil {
			slog.Warn("unused images are not removed any more", "error", err)
		}
	}()
	return nil
}

// Shutdown implements plugins.Lifecycle. Tasks keep running without the driver.
func (d *Driver) Shutdown(ctx context.Context) error {
	d.mu.Lock()
	stop, stopped := d.stop, d.stopped
	d.stop = nil
	d.mu.Unlock()
	if stop != nil {
		stop()
		select {
		case <-stopped:
		case <-ctx.Done():
		}
	}
	return d.Set.Shutdown(ctx)
}

// Capabilities implements plugins.Driver.
func (d *Driver) Capabilities(context.Context) (*plugins.Capabilities, error) {
	return &plugins.Capabilities{
		SendSignals: true, Exec: true, ExecOverrides: true, FSIsolation: plugins.FSImage, Images: true, RotatesLogs: true, ContainerEdits: true,
		NetModes: []plugins.NetMode{plugins.NetHost, plugins.NetGroup, plugins.NetTask, plugins.NetNone},
	}, nil
}
