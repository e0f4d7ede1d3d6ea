package vip

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// A client that waits for an answer has nothing to retransmit, so it never learns that its server's machine has lost power. When a
// service gets a Sole instance, the sockets that lead elsewhere are therefore destroyed. The others are probed, because the instance
// may have come back at its old address.

// Client is a network namespace whose programs connect to services.
type Client struct {
	// Path is where it is mounted, or "" for the machine's own.
	Path string
	// Translates is set if rules in it lead local addresses to virtual ones.
	Translates bool
}

// soleInstance has the addresses at which the Sole instance is reached, by virtual address.
type soleInstance struct {
	targets map[netip.AddrPort][]netip.AddrPort
	ready   bool
}

// resetDelays are the times after a change at which connections are looked at. A probe is lost while the tunnel to a machine that has
// just booted is not up yet.
var resetDelays = []time.Duration{0, 2 * time.Second, 6 * time.Second, 20 * time.Second}

func soleOf(s *plugins.Service) (sole soleInstance) {
	for _, e := range s.Endpoints {
		if !e.Sole || !s.Address.Is4() || e.Port < 1 || e.Port > 65535 {
			continue
		}
		if sole.targets == nil {
			sole.targets = map[netip.AddrPort][]netip.AddrPort{}
		}
		key := netip.AddrPortFrom(s.Address, uint16(e.Port))
		sole.targets[key] = append(sole.targets[key], e.Target, e.Announced)
		sole.ready = sole.ready || e.Ready
	}
	return sole
}

// markSole records the Sole instances, and schedules resets if one is new. A service may be in both lists.
func (b *Balancer) markSole(services []*plugins.Service, removed []plugins.ServiceName) {
	before := maps.Clone(b.sole)
	for _, name := range removed {
		delete(b.sole, name)
	}
	for _, s := range services {
		was, now := before[s.ServiceName], soleOf(s)
		if now.targets == nil {
			delete(b.sole, s.ServiceName)
			continue
		}
		b.sole[s.ServiceName] = now
		if now.ready && !was.ready || !maps.EqualFunc(was.targets, now.targets, slices.Equal) {
			b.resets = nil
			for _, delay := range resetDelays {
				b.resets = append(b.resets, time.Now().Add(delay))
			}
		}
	}
}

// soleTargets returns the targets that connections may keep, by virtual address, and whether another agent balances services too.
func (b *Balancer) soleTargets() (all map[netip.AddrPort][]netip.AddrPort, shared bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all = map[netip.AddrPort][]netip.AddrPort{}
	for name, sole := range b.sole {
		for key, targets := range sole.targets {
			if owner, has := b.owners[key]; !has || owner == name {
				all[key] = slices.Concat(targets, b.machine.direct(targets), b.slots[key])
			}
		}
	}
	return all, b.machine.shared
}

// resetConnections ends the TCP connections that lead past their service's Sole instance.
func (b *Balancer) resetConnections() {
	keys, shared := b.soleTargets()
	if len(keys) == 0 {
		return
	}
	clients := b.clients()
	if !shared { // the machine's own connections may follow another cluster's catalogue
		clients = append(clients, Client{})
	}
	// In this order, a connection that is made meanwhile is not taken for one without an entry, or with an outdated target.
	var errs []error
	sockets := map[Client][]socket{}
	for _, c := range clients {
		errs = append(errs, c.within(func() (err error) {
			sockets[c], err = socketsTo(keys, c.Translates)
			return err
		}))
	}
	flows, err := trackedFlows()
	if err != nil {
		b.logResetError(err)
		return
	}
	targets, _ := b.soleTargets()
	stale := flowSet{}
	for f, reply := range flows {
		if allowed := targets[f.to]; allowed != nil && !slices.Contains(allowed, reply.from) {
			stale[f] = !shared // another agent's containers are not ours to judge
		}
	}
	ended := 0
	for c, all := range sockets {
		var doomed, kept []socket
		for _, s := range all {
			// Without an entry no answer can arrive. The entries of a container are deleted with its network.
			if allowed := targets[s.seen.to]; allowed != nil && !slices.Contains(allowed, flows[s.seen].from) {
				doomed, stale[s.seen] = append(doomed, s), true
			} else {
				kept = append(kept, s)
			}
		}
		ended += len(doomed)
		errs = append(errs, c.within(func() error { return errors.Join(destroy(doomed), probe(kept)) }))
		sockets[c] = doomed
	}
	if len(stale) > 0 {
		_, err = netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, stale)
		errs = append(errs, whole(err))
	}
	for c, doomed := range sockets { // where the kernel cannot destroy sockets, the Sole instance now answers them with a reset
		errs = append(errs, c.within(func() error { return probe(doomed) }))
	}
	if ended > 0 {
		b.log.Info("reset connections to a former primary", "connections", ended)
	}
	b.logResetError(errors.Join(errs...))
}

func (b *Balancer) logResetError(err error) {
	if text := fmt.Sprint(err); err != nil && text != b.resetError {
		b.log.Warn("connections to a former primary may hang until their clients send something", "error", err)
	}
	b.resetError = fmt.Sprint(err)
}

// within runs f in the client's namespace. A namespace that is removed meanwhile has no connections.
func (c Client) within(f func() error) error {
	if err := netns.Within(c.Path, f); err != nil && (c.Path == "" || netns.Exists(c.Path)) {
		return err
	}
	return nil
}
