package catalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/plugins"
)

type plugin struct {
	plugins.Network
	sync.Mutex
	told    []string
	refusal error
	done    chan struct{}
	foreign bool
}

func (p *plugin) set(change func()) { p.Lock(); defer p.Unlock(); change() }

func (p *plugin) SyncServices(_ context.Context, u *plugins.ServiceUpdate) error {
	p.Lock()
	defer p.Unlock()
	line := map[bool]string{true: "full", false: "change"}[u.Full]
	for _, s := range u.Services {
		for _, e := range s.Endpoints {
			if e.Ready {
				line += " " + e.Target.String()
			}
		}
	}
	p.told = append(p.told, line)
	return p.refusal
}

func endpoint(node int, ready bool) []*msg.CatalogEndpoint {
	return []*msg.CatalogEndpoint{{Name: "web", ID: fmt.Sprint(node), NodeID: fmt.Sprint(node), Ready: ready,
		Route: model.ServiceRoute{VirtualPort: 80, Local: "172.26.64.2:80", Remote: fmt.Sprintf("192.0.2.%d:20000", node)}}}
}

func TestPluginFollows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &plugin{done: make(chan struct{})}
		c := New(Config{
			NodeID: "1", Marker: filepath.Join(t.TempDir(), "marker"), Routes: func(context.Context, *routes.Update) {},
			Mesh: func(context.Context, *peering.Change) {}, Guard: func(*netpolicy.Catalog) {}, Replaced: func() {},
			ProblemChanged: func() {}, Logger: slog.New(slog.DiscardHandler),
			File: filepath.Join(t.TempDir(), "catalog"), Led: func() bool { return true },
			Plugin: func(context.Context) (plugins.Network, <-chan struct{}, error) {
				p.Lock()
				defer p.Unlock()
				return p, p.done, nil
			},
			Foreign: func() bool { p.Lock(); defer p.Unlock(); return p.foreign },
		})
		go c.Run(t.Context())
		expect := func(why string, after time.Duration, want string) {
			t.Helper()
			time.Sleep(after + time.Millisecond)
			p.Lock()
			defer p.Unlock()
			if got := strings.Join(p.told, "; "); got != want {
				t.Fatalf("%s: told %q, not %q", why, got, want)
			}
			p.told = nil
		}
		const own, other = " 172.26.64.2:80", " 192.0.2.2:20000"
		c.Apply(&msg.CatalogUpdate{Index: 1, Full: true, More: true, Endpoints: endpoint(1, true)})
		expect("half a catalogue", time.Minute, "")
		c.Apply(&msg.CatalogUpdate{Index: 1, Endpoints: endpoint(2, true)})
		expect("the whole", 0, "full"+own+other)
		p.set(func() { close(p.done); p.done = make(chan struct{}) })
		expect("a new process", 0, "full"+own+other)

		c.Apply(&msg.CatalogUpdate{Index: 2, Nodes: []*msg.CatalogNode{{ID: "2", Away: true}}})
		expect("a quick restart", time.Second, "")
		expect("a node that stays away", doubtAfter, "change"+own)
		c.Apply(&msg.CatalogUpdate{Index: 3, Endpoints: endpoint(1, false)})
		expect("no better choice", 0, "change"+other)

		p.set(func() { p.refusal = errors.New("overlap") })
		c.Apply(&msg.CatalogUpdate{Index: 4, Endpoints: endpoint(1, true), Nodes: []*msg.CatalogNode{{ID: "2"}}})
		expect("back", 0, "change"+own+other)
		if index, _, _ := c.Synced(); index != 4 || c.Problem() != "overlap" {
			t.Errorf("index %d, problem %q", index, c.Problem())
		}
		p.set(func() { p.refusal = nil })
		expect("after a refusal", retryPause, "full"+own+other)

		p.set(func() { p.foreign = true })
		c.Apply(&msg.CatalogUpdate{Index: 1, Full: true})
		expect("another cluster", time.Minute, "")
		if !c.InUse() || c.Problem() != "" {
			t.Errorf("in use %v, problem %q", c.InUse(), c.Problem())
		}
		p.set(func() { p.foreign = false })
		expect("adopted", pollInterval, "full")
		if c.InUse() {
			t.Error("in use without services")
		}
	})
}

func TestAHungIngressHoldsUpNothingButTheAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, thawed := &plugin{done: make(chan struct{})}, make(chan struct{})
		var hosts []string
		guards := 0
		c := New(Config{
			NodeID: "1", Marker: filepath.Join(t.TempDir(), "marker"), File: filepath.Join(t.TempDir(), "catalog"), Logger: slog.New(slog.DiscardHandler),
			Mesh: func(context.Context, *peering.Change) {}, Replaced: func() {}, ProblemChanged: func() {},
			Led: func() bool { return true }, Foreign: func() bool { return false },
			Plugin: func(context.Context) (plugins.Network, <-chan struct{}, error) { return p, p.done, nil },
			Guard:  func(*netpolicy.Catalog) { p.set(func() { guards++ }) },
			Routes: func(_ context.Context, u *routes.Update) {
				<-thawed
				p.set(func() { hosts = append(hosts, u.Added[0].Host) })
			},
		})
		go c.Run(t.Context())
		for i, host := range []string{"a", "b", "c"} {
			index := uint64(i + 1)
			c.Apply(&msg.CatalogUpdate{Full: i == 0, Index: index, PolicyIndex: index, Routes: []*msg.CatalogRoute{routeRow(host, host, host)}})
			time.Sleep(2 * ingressPatience)
		}
		p.set(func() {
			if guards != 3 || len(p.told) == 0 || c.acknowledged() != 0 {
				t.Errorf("while it hangs: %d of 3 changes of filters, services %q, and index %d acknowledged", guards, p.told, c.acknowledged())
			}
		})
		close(thawed)
		time.Sleep(2 * pollInterval)
		p.set(func() {
			if got := strings.Join(hosts, ""); got != "abc" || c.acknowledged() != 3 {
				t.Errorf("afterwards: routes %q, and index %d acknowledged", got, c.acknowledged())
			}
		})
	})
}

// TestWithoutLeader runs two agents on one machine, with a boot between them.
func TestWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, dir := &plugin{done: make(chan struct{})}, t.TempDir()
		led := true
		alive := true
		own := endpoint(1, true)
		var unserved uint64
		start := func(booted bool) (*Catalog, func()) {
			c := New(Config{
				NodeID: "1", Marker: filepath.Join(dir, "marker"), File: filepath.Join(dir, "catalog"), Booted: booted,
				Routes: func(context.Context, *routes.Update) {}, Mesh: func(context.Context, *peering.Change) {}, Guard: func(*netpolicy.Catalog) {},
				Replaced: func() {}, ProblemChanged: func() {}, Foreign: func() bool { return false }, Logger: slog.New(slog.DiscardHandler),
				Plugin: func(context.Context) (plugins.Network, <-chan struct{}, error) { return p, p.done, nil },
				Led:    func() (is bool) { p.set(func() { is = led }); return is },
				Peer: func(string) (bool, uint64) {
					p.Lock()
					defer p.Unlock()
					return alive, unserved
				},
				Own: func() (list []*msg.CatalogEndpoint) { p.set(func() { list = own }); return list },
			})
			ctx, stop := context.WithCancel(t.Context())
			go c.Run(ctx)
			return c, func() { stop(); synctest.Wait() }
		}
		expect := func(why string, change func(), want string) {
			t.Helper()
			p.set(change)
			time.Sleep(time.Second)
			p.Lock()
			defer p.Unlock()
			if _, got, _ := strings.Cut(p.told[len(p.told)-1], " "); got != want {
				t.Fatalf("%s: connections go to %q, not %q", why, got, want)
			}
		}
		const here, moved, there = "172.26.64.2:80", "172.26.64.9:80", "192.0.2.2:20000"
		whole := &msg.CatalogUpdate{
			Index: 7, Full: true, Endpoints: append(endpoint(1, true), endpoint(2, true)...),
			Nodes: []*msg.CatalogNode{{ID: "2", Addresses: []string{"192.0.2.2"}}},
		}
		c, stop := start(false)
		gossips := func(why string, want uint64) {
			t.Helper()
			if got, _ := c.Unserved(); got != want {
				t.Fatalf("%s: the node gossips %x, not %x", why, got, want)
			}
		}
		c.Apply(whole)
		expect("a leader decides", func() { alive = false }, here+" "+there)
		expect("gossip decides without one", func() { led = false }, here)
		expect("a missed node is the last choice", func() { own = nil }, there)
		gossips("its instance has ended", bitOf(whole.Endpoints[0]))
		expect("it is back", func() { alive, own = true, endpoint(1, true) }, here+" "+there)
		gossips("its instance runs", 0)
		expect("it is alive, but does not serve", func() { unserved = bitOf(whole.Endpoints[1]) }, here)
		expect("it lacks another instance", func() { unserved = ^bitOf(whole.Endpoints[1]) }, here+" "+there)
		stop()
		if mask, _ := New(Config{Booted: true}).Unserved(); mask != allUnserved {
			t.Errorf("a machine that has just booted gossips %x", mask)
		}

		own = endpoint(1, true)
		own[0].Route.Local = moved
		c, stop = start(true)
		defer stop()
		expect("after a boot", func() { led = true }, moved+" "+there)
		gossips("others reach it as before", 0)
		expect("its task waits", func() { own = nil }, there)
		gossips("its task waits", bitOf(whole.Endpoints[0]))
		if index, _, _ := c.Synced(); index != 0 {
			t.Errorf("the kept catalogue confirms index %d", index)
		}
		c.Apply(whole)
		expect("the servers are back", func() {}, here+" "+there)
		gossips("the servers are back", 0)
	})
}

func TestServiceIsAwaitedOnlyIfItsInstanceReturns(t *testing.T) {
	now, web := time.Now(), plugins.ServiceName{Name: "web"}
	for returns, want := range map[bool]time.Time{false: {}, true: now.Add(routing.MaxAwait)} {
		v := newView("1", "")
		v.apply(&msg.CatalogUpdate{Endpoints: endpoint(1, true)}, now)
		v.apply(&msg.CatalogUpdate{Endpoints: []*msg.CatalogEndpoint{{Name: "web", ID: "1", Removed: true, Returns: returns}}}, now)
		if got := v.instances(web); len(got.Instances) != 0 || !got.AwaitedUntil.Equal(want) {
			t.Errorf("returns %v: %+v", returns, got)
		}
		v.apply(&msg.CatalogUpdate{}, now.Add(2*routing.MaxAwait))
		if len(v.awaited) != 0 {
			t.Errorf("still awaited: %v", v.awaited)
		}
	}
}
