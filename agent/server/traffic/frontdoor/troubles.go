package frontdoor

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	// lookupEvery is how often the hosts are looked up while a machine is dead.
	lookupEvery   = 20 * time.Second
	lookupTimeout = 5 * time.Second
	maxLookups    = 8
)

// Troubles returns the present causes for alerts, by the kind of alert, a slash, and a host, zone or address. It does not block.
func (d *Door) Troubles(snap *state.Snapshot) map[string]string {
	all := map[string]string{}
	for z := range snap.Zones() {
		if problem := d.outcomeOf(z).problem; problem != "" {
			all[alert.DNSFailing+"/"+z.Name] = problem
		}
	}
	if s := d.floating(snap); s != nil && s.Problem != "" {
		all[alert.FloatingDown+"/"+s.Address] = s.Problem
	}
	closedNodePorts(snap, all)
	d.mu.Lock()
	defer d.mu.Unlock()
	for host, addresses := range d.dead {
		all[alert.HostDown+"/"+host] = "it points only to machines that are down: " + addresses
	}
	return all
}

// watchHosts finds the hosts that resolve only to dead machines, whoever keeps their records.
func (d *Door) watchHosts() loop.Task {
	gone := map[string]bool{} // addresses; they outlast their nodes' rows for as long as a host points to them
	return loop.Task{Interval: lookupEvery, Run: func(ctx context.Context) error {
		snap := d.cfg.Store.Snapshot()
		var dead map[string]string
		if snap.HasRoutes() && !held(snap) {
			noteGone(snap, gone)
			dead = d.deadHosts(ctx, snap, gone)
		}
		if len(dead) == 0 {
			clear(gone)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.dead = dead
		return nil
	}}
}

func noteGone(snap *state.Snapshot, gone map[string]bool) {
	for n := range seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool { return !alive(n) }) {
		for _, address := range allAddresses(n) {
			if net.ParseIP(address).IsGlobalUnicast() {
				gone[address] = true
			}
		}
	}
	for n := range seq.Filter(snap.Nodes(state.Range{}), alive) { // a new machine may have the address of the one that it replaced
		for _, address := range allAddresses(n) {
			delete(gone, address)
		}
	}
}

func (d *Door) deadHosts(ctx context.Context, snap *state.Snapshot, gone map[string]bool) map[string]string {
	dead := map[string]string{}
	if len(gone) == 0 {
		return dead
	}
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	previous := ""
	for e := range snap.ServedRoutes() {
		if e.Host == previous || e.Host == model.AnyHost || repos.OwnerOf(snap.Namespace(e.Namespace)) != "" {
			continue
		}
		previous = e.Host
		lookups.Go(func() error {
			limited, cancel := context.WithTimeout(ctx, lookupTimeout)
			defer cancel()
			found, err := d.cfg.Resolver.LookupNetIP(limited, "ip", strings.Replace(e.Host, "*", "steppe-any", 1)+".")
			addresses := seq.Map(found, func(a netip.Addr) string { return a.Unmap().String() })
			d.mu.Lock()
			defer d.mu.Unlock()
			if cause, ok := errors.AsType[*net.DNSError](err); ok && !cause.IsNotFound && d.dead[e.Host] != "" {
				dead[e.Host] = d.dead[e.Host] // a resolver that fails has repaired nothing
			} else if len(addresses) > 0 && !slices.ContainsFunc(addresses, func(a string) bool { return !gone[a] }) {
				dead[e.Host] = strings.Join(addresses, ", ")
			}
			return nil
		})
	}
	_ = lookups.Wait() // none fails
	return dead
}
