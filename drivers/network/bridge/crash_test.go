package bridge

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

// worker attaches and detaches one network until its plugin dies, and reports whether
// the network is certainly there then.
func worker(n plugins.Network, r *plugins.NetworkRequest) (there bool) {
	ctx := context.Background()
	for {
		if _, err := n.Attach(ctx, r); err != nil {
			return false
		}
		if rand.N(2) == 0 {
			if _, err := n.Attach(ctx, r); err != nil {
				return true
			}
		}
		if err := n.Detach(ctx, r.ID); err != nil {
			return false
		}
	}
}

// TestBoot checks the state after a reboot, when only the plugin's files remain. Its networks are still listed,
// but reserve no ports and block nothing.
func TestBoot(t *testing.T) {
	suite.OwnNetwork(t)
	dir := t.TempDir()
	before := state(t, dir)
	d := configured(t, dir, nil)
	r := &plugins.NetworkRequest{ID: "web", Ports: []plugins.PublishedPort{port(8080, 80)}}
	s, err := d.Attach(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Unmount(s.Path, 0); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{s.Interface, hostLinkName(netip.MustParseAddr(s.Address)), defaultBridge} {
		link, err := netlink.LinkByName(name)
		if err != nil {
			continue
		}
		// The kernel removes a namespace's links by itself, a little later.
		if err := netlink.LinkDel(link); err != nil && !errors.Is(err, unix.ENODEV) {
			t.Fatalf("link %s stays: %v", name, err)
		}
	}
	run(t, "nft", "flush", "ruleset")
	d = configured(t, dir, nil)
	if ids, err := d.Attached(t.Context()); err != nil || !slices.Equal(ids, []string{"web"}) {
		t.Errorf("Attached: %q, %v", ids, err)
	}
	if err := d.Check(t.Context(), "web"); err == nil || !strings.Contains(err.Error(), "namespace is gone") {
		t.Errorf("Check: %v", err)
	}
	l, err := net.Listen("tcp", ":8080")
	if err != nil {
		t.Errorf("its port is held: %v", err)
	} else {
		l.Close()
	}
	again, err := d.Attach(t.Context(), r)
	if err != nil || again.Address != s.Address {
		t.Errorf("Attach: %+v, %v", again, err)
	}
	if err := d.Check(t.Context(), "web"); err != nil {
		t.Errorf("Check after Attach: %v", err)
	}
	if err := d.Detach(t.Context(), "web"); err != nil {
		t.Error(err)
	}
	if after := state(t, dir); after != before {
		t.Errorf("before\n%s\nafter\n%s", before, after)
	}
}

// TestKilledAnywhere kills the plugin's process at random moments. The next one lists
// what is there, repairs it, and removes it without a trace.
func TestKilledAnywhere(t *testing.T) {
	tier.CI(t)
	suite.OwnNetwork(t)
	dir := t.TempDir()
	start := func() plugins.Network {
		n := suite.SubprocessNetwork(t, dir)
		if err := n.SetConfig(t.Context(), &plugins.Config{}); err != nil {
			t.Fatal(err)
		}
		return n
	}
	rounds, before := 20, state(t, dir)
	for range rounds {
		n := start()
		var mu sync.Mutex
		var there []string
		var workers sync.WaitGroup
		for i := range 4 {
			r := &plugins.NetworkRequest{ID: fmt.Sprint("n", i), Isolated: i == 3}
			if i < 3 {
				r.Ports = []plugins.PublishedPort{port(8000+i, 80)}
			}
			workers.Go(func() {
				if worker(n, r) {
					mu.Lock()
					defer mu.Unlock()
					there = append(there, r.ID)
				}
			})
		}
		time.Sleep(rand.N(60 * time.Millisecond)) // the moment of the death
		n.(interface{ Crash() }).Crash()
		workers.Wait()
		n = start()
		ids, err := n.Attached(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range there {
			if !slices.Contains(ids, id) {
				t.Errorf("%s was attached, and is not listed in %q", id, ids)
			}
		}
		for _, id := range ids {
			r := &plugins.NetworkRequest{ID: id, Isolated: id == "n3"}
			if _, err := n.Attach(t.Context(), r); err != nil {
				t.Errorf("Attach after the death: %v", err)
			} else if err := n.Check(t.Context(), id); err != nil {
				t.Errorf("Check: %v", err)
			}
			if err := n.Detach(t.Context(), id); err != nil {
				t.Errorf("Detach: %v", err)
			}
		}
		if after := state(t, dir); after != before {
			t.Fatalf("networks %q were there, and left\n%s", ids, after)
		}
	}
}
