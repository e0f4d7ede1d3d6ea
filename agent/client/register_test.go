package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

// slowDriver gives its first sign of life, a failure, when late is closed.
type slowDriver struct{ late chan struct{} }

func (slowDriver) Name() string               { return "slow" }
func (slowDriver) Stop(context.Context) error { return nil }

func (d slowDriver) Run(ctx context.Context) error {
	wake.Sleep(ctx, driversPatience+time.Second)
	close(d.late)
	<-ctx.Done()
	return nil
}

func (slowDriver) Instance(ctx context.Context) (plugins.Driver, <-chan struct{}, error) {
	<-ctx.Done()
	return nil, nil, ctx.Err()
}

func (d slowDriver) Failure() (<-chan struct{}, error) {
	if wake.Closed(d.late) {
		return nil, errors.New("no runtime")
	}
	return d.late, nil
}

// init and join end when the node has registered, and the next command may need a driver.
func TestNewNodeRegistersWithItsSlowDrivers(t *testing.T) {
	tier.CI(t)
	c := newCluster(t)
	cfg := config(t, c, t.TempDir())
	cfg.Handlers = rpc.NewServer(rpc.Config{})
	cl, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	sources := []driverset.Source{slowDriver{late: make(chan struct{})}}
	cl.drivers = driverset.New(driverset.Config{Sources: sources, Changed: cl.describe, Logger: cfg.Logger})
	run(t, cl, cfg)
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := c.node.Drivers["slow"].HealthDescription; !strings.Contains(got, "no runtime") {
		t.Errorf("the node has registered with a driver that is %q", got)
	}
}
