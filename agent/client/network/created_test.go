package network

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/drivers/network/bridge"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

func TestMain(m *testing.M) { suite.NetworkMain(m, nil) }

// insisting is a driver that must create its groups' networks.
type insisting struct {
	plugins.Driver
	path    string
	created int
}

func (d *insisting) CreateNetwork(context.Context, string, string) (*plugins.NetworkIsolation, bool, error) {
	d.created++
	spec := &plugins.NetworkIsolation{Mode: plugins.NetGroup, Path: d.path, Labels: map[string]string{"sandbox": "7"}}
	return spec, true, netns.OnThread(func() error { return netns.New(d.path) })
}

func (d *insisting) DestroyNetwork(_ context.Context, _ string, spec *plugins.NetworkIsolation) error {
	return netns.Remove(spec.Path)
}

func TestADriverCreatesTheNetwork(t *testing.T) {
	suite.OwnNetwork(t)
	ctx, dir := t.Context(), t.TempDir()
	driver, real := &insisting{path: filepath.Join(dir, "sandbox")}, bridge.New(filepath.Join(dir, "bridge"))
	if err := real.SetConfig(ctx, &plugins.Config{}); err != nil {
		t.Fatal(err)
	}
	restarted := func(plugin plugins.Network) *Attacher {
		get := func(context.Context) (plugins.Network, error) { return plugin, nil }
		h := NewAttacher(get, func(_ context.Context, name string) (*plugins.Capabilities, error) {
			return &plugins.Capabilities{MustCreateNetwork: name != "exec"}, nil
		})
		h.Created = Created{Dir: filepath.Join(dir, "created"), Driver: func(context.Context, string) (plugins.Driver, error) { return driver, nil }}
		return h
	}
	a := group("bridge", "vm:third", "helper:exec")
	a.Alloc.AllocatedResources = nil
	for range 2 {
		given, err := restarted(real).Attach(ctx, a)
		if err != nil {
			t.Fatal(err)
		}
		own, other := given.Task("vm").Network, given.Task("helper").Network
		if own.Path != driver.path || own.Labels["sandbox"] != "7" || other.Path != driver.path || driver.created != 1 {
			t.Fatalf("%+v and %+v, created %d times", own, other, driver.created)
		}
		if !a.InUse {
			suite.Greet(t, driver.path, 80, "vm")
		}
		if answer, err := suite.Ask("tcp4", net.JoinHostPort(own.Address, "80")); !strings.HasPrefix(answer, "vm") {
			t.Fatalf("the driver's namespace is not on the bridge: %q, %v", answer, err)
		}
		a.InUse = true
	}
	h := restarted(real)
	if ids, _ := h.Attached(ctx); !slices.Equal(ids, []string{allocID}) {
		t.Errorf("attached: %q", ids)
	}
	if err := h.Detach(ctx, allocID); err != nil || netns.Exists(driver.path) {
		t.Fatalf("the namespace is not destroyed: %v", err)
	}

	h = restarted(&fake{nets: map[string]bool{}}) // a plugin that knows nothing of Adopt
	for want, tasks := range map[string][]string{"cannot connect the namespace": {"a:third"}, "separate groups": {"a:third", "b:fourth"}} {
		if _, err := h.Attach(ctx, group("bridge", tasks...)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", tasks, err)
		}
		if ids, _ := h.Attached(ctx); len(ids) > 0 || netns.Exists(driver.path) {
			t.Errorf("%q: a network is left", tasks)
		}
	}
}
