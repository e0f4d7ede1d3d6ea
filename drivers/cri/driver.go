package cri

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// Name is the driver's name in job files and in the agent's configuration.
const Name = footprint.CRI

// Driver is the container driver with pods. Calls about other tasks go to the container driver unchanged.
type Driver struct {
	*container.Driver

	// SetConfig sets these.
	runtime *runtime
	allowed []string // the handlers that the agent offers; nil = all
	owner   string   // tells this agent's pods and images from those of others

	allocs keylock.Set[string] // serializes the changes to an allocation's pods
	pulls  keylock.Set[string] // by digest

	mu           sync.Mutex
	stopSweeping func()
}

// New returns a driver that SetConfig connects to a runtime.
func New() *Driver { return &Driver{Driver: container.New(container.Name)} }

// ConfigSchema implements plugins.Base. The agent's plugin "cri" block is nested in the container driver's.
func (d *Driver) ConfigSchema(ctx context.Context) (*plugins.Spec, error) {
	spec, err := d.Driver.ConfigSchema(ctx)
	if err != nil {
		return nil, err
	}
	spec.Object[Name] = &plugins.Spec{Block: &plugins.BlockSpec{Name: Name, Required: true, Nested: &plugins.Spec{Object: map[string]*plugins.Spec{
		"socket": plugins.Attr("socket", "string", true), "runtimes": plugins.Attr("runtimes", "list(string)", false),
	}}}}
	return spec, nil
}

// SetConfig implements plugins.Base.
func (d *Driver) SetConfig(ctx context.Context, c *plugins.Config) error {
	own := settings.Parse(c.Msgpack).Block(Name)
	if own == nil {
		return errors.New(`plugin "cri" needs a socket`)
	}
	values := settings.Values(c.Msgpack)
	u := usedBy(own.String("socket"), values)
	if !filepath.IsAbs(u.Socket) {
		return fmt.Errorf(`plugin "cri": socket %q is not an absolute path, such as "/run/containerd/containerd.sock"`, u.Socket)
	}
	delete(values, Name)
	rest := *c
	var err error
	if rest.Msgpack, err = settings.Encode(values); err != nil {
		return err
	}
	if err := d.Driver.SetConfig(ctx, &rest); err != nil {
		return err
	}
	if d.runtime != nil {
		return nil // a restarted agent repeats the configuration; for another one, it replaces this process
	}
	d.allowed = own.Strings("runtimes")
	d.owner = u.Owner
	d.runtime, err = connect(u.Socket)
	return err
}

func shortHash(values ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", values))
	return fmt.Sprintf("%x", sum[:8])
}

// Init implements plugins.Lifecycle. It starts the sweeps.
func (d *Driver) Init(ctx context.Context) error {
	if err := d.Driver.Init(ctx); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopSweeping == nil {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		var sweeper sync.WaitGroup
		sweeper.Go(func() { d.keepSweeping(ctx) })
		d.stopSweeping = func() {
			cancel()
			sweeper.Wait()
		}
	}
	return nil
}

// Shutdown implements plugins.Lifecycle. Pods keep running without the driver.
func (d *Driver) Shutdown(ctx context.Context) error {
	d.mu.Lock()
	if d.stopSweeping != nil {
		d.stopSweeping()
		d.stopSweeping = nil
	}
	d.mu.Unlock()
	return d.Driver.Shutdown(ctx)
}

// handlerOf reports whether a task runs in a pod, and under which handler.
func handlerOf(c *plugins.TaskConfig) (handler string, inPod bool) {
	if c == nil {
		return "", false
	}
	return footprint.Handler(footprint.Container, settings.Values(c.Msgpack))
}
