package server_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/catalog"
	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// idleNetwork is a network plugin that takes every update.
type idleNetwork struct{ plugins.Network }

func (idleNetwork) SyncServices(context.Context, *plugins.ServiceUpdate) error { return nil }

// BenchmarkRoutes times a new route from its job's registration until each node hands it to its ingress.
func BenchmarkRoutes(b *testing.B) {
	const nodes, others = 300, 1000
	c := start(b, server.Config{Past: noHistory})
	add := func(name string) {
		j := web("a")
		g := j.TaskGroups[0]
		j.ID, j.Name, j.Meta, g.Count = name, name, nil, 0
		g.Services[0].Name, g.Services[0].Routes[0].Hosts = name, []string{name + ".test"}
		c.register(j)
	}
	for i := range others {
		add(fmt.Sprint("other-", i))
	}
	arrivals := make(chan time.Time, nodes)
	for i := range nodes {
		followRoutes(b, c, machine(i), func(u *routes.Update) {
			if len(u.Added) > 0 {
				arrivals <- time.Now()
			}
		})
	}
	awaitAll := func(began time.Time) (took []time.Duration) {
		for range nodes {
			select {
			case at := <-arrivals:
				took = append(took, at.Sub(began))
			case <-time.After(time.Minute):
				b.Fatalf("the routes have reached only %d of %d nodes", len(took), nodes)
			}
		}
		time.Sleep(time.Second) // its certificate follows
		return took
	}
	awaitAll(time.Now())
	var all []time.Duration
	for i := 0; b.Loop(); i++ {
		began := time.Now()
		add(fmt.Sprint("new-", i))
		all = append(all, awaitAll(began)...)
	}
	slices.Sort(all)
	b.ReportMetric(all[len(all)*99/100].Seconds()*1000, "ms/p99")
}

// followRoutes runs a node with a connection of its own and a real catalogue, until the benchmark ends.
func followRoutes(b *testing.B, c *cluster, n *model.Node, publish func(*routes.Update)) {
	dir, log := b.TempDir(), slog.New(slog.DiscardHandler)
	process := make(chan struct{})
	own := catalog.New(catalog.Config{
		NodeID: n.ID, Marker: filepath.Join(dir, "marker"), File: filepath.Join(dir, "catalog"), Logger: log,
		Led: func() bool { return true }, Foreign: func() bool { return false }, Replaced: func() {}, ProblemChanged: func() {},
		Plugin: func(context.Context) (plugins.Network, <-chan struct{}, error) { return idleNetwork{}, process, nil },
		Routes: func(_ context.Context, u *routes.Update) { publish(u) },
		Mesh:   func(context.Context, *peering.Change) {}, Guard: func(*netpolicy.Catalog) {},
	})
	pool := rpc.NewPool(c.region.security, log)
	session := &node{Node: n, c: &cluster{call: pool.At(c.addr)}, hold: true, allocs: map[string]*model.Allocation{}}
	session.received = func(down *msg.NodeDown) {
		if down.Catalog != nil {
			own.Apply(down.Catalog)
		}
	}
	var running sync.WaitGroup
	running.Go(func() { _ = own.Run(b.Context()) }) // it ends with the benchmark
	running.Go(func() {
		for b.Context().Err() == nil {
			err := session.run(b.Context(), make(chan struct{}))
			if b.Context().Err() == nil {
				b.Logf("%s connects again: %v", n.Name, err)
				time.Sleep(100 * time.Millisecond)
			}
		}
	})
	b.Cleanup(pool.Close)
	b.Cleanup(running.Wait)
}
