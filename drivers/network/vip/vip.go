// Package vip balances the virtual addresses of services in the kernel, for the machine and
// for the containers on one bridge.
//
//	b := vip.New(dir, rules, log, clients)
//	err := b.Sync(config, changed, removed)
//	repaired, err := b.Reconcile() // every second
//
// Invariants:
//   - An update touches only the map elements of the changed services, in one transaction.
//   - The service range is routed to a link without ports, so its packets never leave the machine, even without
//     rules. With the rules in place, a connection that has no target is refused.
//   - Established TCP connections keep their target, unless another instance is Sole: then they are reset. UDP flows move away
//     from a target that was removed.
//   - Each agent on a machine has its own table and link. The host's own connections use the table of the agent
//     that received an update last.
package vip

import (
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// Balancer keeps the kernel in step with the services. It is safe for concurrent use.
type Balancer struct {
	log  *slog.Logger
	link string
	// clients is called without mu.
	clients func() []Client

	mu     sync.Mutex
	table  *firewall.Services
	config firewall.ServicesConfig
	mtu    int
	// installed is false before the first Sync and after an error: the table is then replaced.
	installed bool
	// planned holds each service's targets according to the catalogue. slots holds the targets that the kernel should have,
	// with locally published ports resolved to container addresses.
	planned map[plugins.ServiceName]firewall.Slots
	slots   firewall.Slots
	// owners records which service has each address, in case it was reassigned before its old service was removed.
	owners    map[netip.AddrPort]plugins.ServiceName
	machine   machine
	nodePorts map[uint16]plugins.ServiceName
	sticky    map[plugins.ServiceName]bool
	sources   map[plugins.ServiceName]map[uint16][]netip.Prefix
	closed    map[plugins.ServiceName]map[firewall.Port]bool
	noHash    bool
	// sole has the services with a Sole instance, and resets the times at which their connections are looked at next.
	sole       map[plugins.ServiceName]soleInstance
	resets     []time.Time
	resetError string // the last one that was logged; only deleteFlows uses it

	stale    *staleFlows // the conntrack entries to delete in the next batch
	sweeping bool
	sweeps   sync.WaitGroup
}

// New returns the balancer for the agent whose networks are kept in dir, and are listed by clients. It does not change the kernel's state.
func New(dir string, rules *firewall.Table, log *slog.Logger, clients func() []Client) *Balancer {
	id := fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(dir)))
	return &Balancer{
		log: log, link: firewall.ServicesLink + id, table: rules.NewServices(id), sticky: map[plugins.ServiceName]bool{},
		sources: map[plugins.ServiceName]map[uint16][]netip.Prefix{}, clients: clients, sole: map[plugins.ServiceName]soleInstance{},
		planned: map[plugins.ServiceName]firewall.Slots{}, slots: firewall.Slots{}, owners: map[netip.AddrPort]plugins.ServiceName{},
		closed: map[plugins.ServiceName]map[firewall.Port]bool{},
	}
}

// SetNodePorts sets the node ports that the caller has reserved. Each takes effect at its service's next Sync.
func (b *Balancer) SetNodePorts(held map[uint16]plugins.ServiceName) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.nodePorts = held
}

// Sync replaces some services and removes others. After an error Reconcile tries again.
func (b *Balancer) Sync(config firewall.ServicesConfig, services []*plugins.Service, removed []plugins.ServiceName) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if config != b.config {
		b.sweep(func(s *staleFlows) { s.ranges[b.config.Range] = true })
		b.config, b.installed = config, false
	}
	touched := map[netip.AddrPort]bool{}
	for _, name := range removed {
		delete(b.sticky, name)
		delete(b.sources, name)
		delete(b.closed, name)
		b.plan(name, nil, touched)
	}
	for _, s := range services {
		b.plan(s.ServiceName, slotsOf(s), touched)
		b.closed[s.ServiceName] = closedOf(s)
		delete(b.sticky, s.ServiceName)
		delete(b.sources, s.ServiceName)
		if sources := sourcesOf(s); len(sources) > 0 {
			b.sources[s.ServiceName] = sources
		}
		if slices.ContainsFunc(s.Endpoints, func(e plugins.Endpoint) bool { return slices.Contains(e.Tags, plugins.TagSticky) }) {
			b.sticky[s.ServiceName] = true
		}
	}
	b.markSticky()
	b.markSources()
	b.markSole(services, removed)
	repaired, err := b.apply(touched)
	for _, words := range repaired {
		b.log.Warn("repaired a network", "what", words)
	}
	if err == nil && b.machine.shared {
		err = b.table.Lead()
	}
	return err
}

// markSticky tells the table which addresses belong to sticky services.
func (b *Balancer) markSticky() {
	keys := map[netip.AddrPort]bool{}
	for name := range b.sticky {
		for key := range b.planned[name] {
			keys[key] = b.owners[key] == name
		}
	}
	if !b.noHash && !maps.Equal(keys, b.table.Sticky) {
		b.table.Sticky, b.installed = keys, false
	}
}

// sourcesOf returns the source ranges of those node ports of a service that have any.
func sourcesOf(s *plugins.Service) (sources map[uint16][]netip.Prefix) {
	for _, e := range s.Endpoints {
		if e.NodePort == 0 {
			continue
		}
		if ranges, limited := plugins.SourceRanges(e.Tags); limited {
			seq.Put(&sources, uint16(e.NodePort), ranges)
		}
	}
	return sources
}

// markSources tells the table the source ranges of the node ports that it has.
func (b *Balancer) markSources() {
	all := map[uint16][]netip.Prefix{}
	for name, sources := range b.sources {
		for port, ranges := range sources {
			if b.owners[firewall.NodePort(port)] == name {
				all[port] = ranges
			}
		}
	}
	if !maps.EqualFunc(all, b.table.Sources, slices.Equal) {
		b.table.Sources, b.installed = all, false
	}
}

// install replaces the table. On a kernel that cannot hash, one sticky service must not take all others down.
func (b *Balancer) install() error {
	err := b.table.Install(b.config, b.slots)
	if err == nil || len(b.table.Sticky) == 0 {
		return err
	}
	b.table.Sticky = nil
	if b.noHash = b.table.Install(b.config, b.slots) == nil; !b.noHash {
		return err
	}
	b.log.Error("sessionAffinity has no effect on this node, because it needs the kernel module nft_hash", "error", err)
	return nil
}

func (b *Balancer) plan(name plugins.ServiceName, slots firewall.Slots, touched map[netip.AddrPort]bool) {
	for key := range b.planned[name] {
		if b.owners[key] == name {
			delete(b.owners, key)
			touched[key] = true
		}
	}
	delete(b.planned, name)
	for key := range slots {
		if key.Addr().IsUnspecified() && b.nodePorts[key.Port()] != name {
			continue
		}
		b.planned[name] = slots
		b.owners[key] = name
		touched[key] = true
	}
}

// Reconcile undoes other programs' changes to the balancer's rules and link since the last Sync, and lists the repairs.
func (b *Balancer) Reconcile() ([]string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.apply(map[netip.AddrPort]bool{})
}

// apply repairs the kernel's state if necessary, and writes the targets of the virtual addresses that have changed.
func (b *Balancer) apply(touched map[netip.AddrPort]bool) ([]string, error) {
	repaired, err := b.ensureLink()
	if !b.installed {
		repaired = nil
		err = errors.Join(err, b.dropOldRoutes())
	}
	isTouched := !b.installed || !b.table.Untouched()
	if isTouched && b.installed && !b.table.Has(b.slots) {
		b.installed = false
		repaired = append(repaired, "the rules of services are gone or were changed")
	}
	hasNewPorts := b.config.Range.IsValid() && b.table.HasNewPorts()
	if isTouched || hasNewPorts || b.machine.unread {
		b.machine.read(b)
		for key := range b.owners {
			touched[key] = true
		}
	}
	next := firewall.Slots{}
	for key := range touched {
		if targets := b.machine.direct(b.planned[b.owners[key]][key]); !slices.Equal(targets, b.slots[key]) {
			next[key] = targets
		}
	}
	if b.closeProtocols(touched) != nil || b.installed && len(next) > 0 && b.table.Change(b.slots, next) != nil {
		b.installed = false
	}
	for key, targets := range next {
		if lostTarget(b.slots[key], targets) || key.Addr().IsUnspecified() && len(b.slots[key]) == 0 {
			b.sweep(func(s *staleFlows) { s.keys[key] = true })
		}
		b.slots[key] = targets
		if len(targets) == 0 {
			delete(b.slots, key)
		}
	}
	if !b.installed {
		if failure := b.install(); failure != nil {
			return nil, errors.Join(err, fmt.Errorf("rules of services (they need the kernel modules nft_nat, nft_numgen and nft_reject_ipv4): %w", failure))
		}
		b.installed = true
		b.sweepAll()
	}
	if len(b.resets) > 0 && !time.Now().Before(b.resets[0]) {
		b.resets = b.resets[1:]
		b.sweep(func(s *staleFlows) { s.sole = true })
	}
	return repaired, err
}

// Remove deletes the balancer's rules, route and link, even if an earlier process created them.
func (b *Balancer) Remove() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sweepAll()
	b.config, b.installed = firewall.ServicesConfig{}, false
	clear(b.planned)
	clear(b.slots)
	clear(b.owners)
	clear(b.sole)
	clear(b.closed)
	if err := b.table.Remove(); err != nil {
		return err
	}
	return b.removeLink()
}

// Close stops the balancer. Its rules stay in the kernel and keep working.
func (b *Balancer) Close() error {
	b.sweeps.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.Close()
}

// tagLocal is the servers' kube.TagLocal: a node port prefers this machine's endpoints, which see the client's address.
const tagLocal = "steppe-local"

// slotsOf computes the weighted list of targets for each address of a service.
func slotsOf(s *plugins.Service) firewall.Slots {
	groups := map[netip.AddrPort][]plugins.Endpoint{}
	for _, e := range s.Endpoints {
		if to := e.Target.Addr(); (e.Local || e.Direct) && to.Is4() && !to.IsLoopback() && slices.Contains(e.Tags, plugins.TagAllPorts) {
			for _, addr := range seq.Select([]netip.Addr{s.Address, s.Instances[e.Instance]}, netip.Addr.Is4) {
				key := firewall.OtherPorts(addr)
				groups[key] = append(groups[key], plugins.Endpoint{Target: firewall.OtherPorts(to), Ready: e.Ready, Local: e.Local})
			}
		}
		if e.Port < 1 || e.Port > 65535 || !e.Target.Addr().Is4() || e.Target.Port() == 0 {
			continue
		}
		if key := netip.AddrPortFrom(s.Address, uint16(e.Port)); key.Addr().Is4() && e.Ready {
			groups[key] = append(groups[key], e)
		}
		if e.NodePort > 0 && e.Ready {
			key := firewall.NodePort(uint16(e.NodePort))
			groups[key] = append(groups[key], e)
		}
		if key := netip.AddrPortFrom(s.Instances[e.Instance], uint16(e.Port)); key.Addr().Is4() {
			groups[key] = append(groups[key], e)
		}
	}
	out := firewall.Slots{}
	for key, group := range groups {
		if key.Port() == 0 { // if no instance is ready, they may just not listen on any of their listed ports
			group = prefer(group, func(e plugins.Endpoint) bool { return e.Ready })
		}
		group = prefer(group, func(e plugins.Endpoint) bool { return e.Weight > 0 })
		keepsClient := func(e plugins.Endpoint) bool { return slices.Contains(e.Tags, tagLocal) }
		if s.PreferLocal || key.Addr().IsUnspecified() && slices.ContainsFunc(group, keepsClient) {
			group = prefer(group, func(e plugins.Endpoint) bool { return e.Local })
		}
		out[key] = weigh(group)
	}
	return out
}

// prefer returns the endpoints for which the predicate is true, or all of them if it is true for none.
func prefer(group []plugins.Endpoint, better func(plugins.Endpoint) bool) []plugins.Endpoint {
	if !slices.ContainsFunc(group, better) {
		return group
	}
	return slices.DeleteFunc(group, func(e plugins.Endpoint) bool { return !better(e) })
}

// A target's weight is expressed by repeating it in the list of targets. Weights are exact as long as the list needs at most
// exactSlots entries, or slotsPerTarget entries per target. Beyond that they are rounded.
const (
	exactSlots     = 256
	slotsPerTarget = 8
	maxWeight      = 65535
)

// weigh assigns slots to each target in proportion to its weight, and at least one.
func weigh(group []plugins.Endpoint) []netip.AddrPort {
	weights := map[netip.AddrPort]int{}
	for _, e := range group {
		weights[e.Target] = max(weights[e.Target], min(e.Weight, maxWeight), 1)
	}
	sum, divisor := 0, 0
	for _, w := range weights {
		sum += w
		for w != 0 {
			divisor, w = w, divisor%w
		}
	}
	total := min(sum/divisor, max(exactSlots, slotsPerTarget*len(weights)))
	var out []netip.AddrPort
	for _, target := range slices.SortedFunc(maps.Keys(weights), netip.AddrPort.Compare) {
		for range max(1, (weights[target]*total+sum/2)/sum) {
			out = append(out, target)
		}
	}
	return out
}
