package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// network is the in-memory state of one network.
type network struct {
	id    string
	users int // callers that hold or wait for mu; guarded by Driver.mu

	// mu serializes operations on this network. Writing the fields below requires both mu and Driver.mu; reading
	// requires either.
	mu     sync.Mutex
	record *record // nil if the network does not exist
	// reserved are the host ports that are reserved for the network.
	reserved map[netip.AddrPort]*portReservation
	// inside are the rules that this process has installed in the namespace. It is guarded by mu alone.
	inside firewall.Inside
	// router is that of the bridge to which this process has last connected it.
	router string
	// lastError is the last error logged for the network. It is guarded by Driver.mu.
	lastError string
}

// releasePortsExcept releases the reserved ports that are not in keep.
func (n *network) releasePortsExcept(keep []plugins.PublishedPort) {
	for at, h := range n.reserved {
		if !slices.ContainsFunc(keep, func(p plugins.PublishedPort) bool { return hostAddr(p) == at }) {
			h.release()
			delete(n.reserved, at)
		}
	}
}

// lockNetwork locks the entry for a network ID, creating the entry if necessary. The caller must call unlockNetwork.
func (d *Driver) lockNetwork(id string) *network {
	d.mu.Lock()
	n := d.networks[id]
	if n == nil {
		n = &network{id: id, reserved: map[netip.AddrPort]*portReservation{}}
		d.networks[id] = n
	}
	n.users++
	d.mu.Unlock()
	n.mu.Lock()
	return n
}

func (d *Driver) unlockNetwork(n *network) {
	n.mu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	n.users--
	if n.users == 0 && n.record == nil {
		delete(d.networks, n.id)
	}
}

// set replaces the record of a locked network.
func (d *Driver) set(n *network, r *record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n.record != nil {
		delete(d.byAddress, n.record.Address)
	}
	n.record = r
	if r != nil {
		d.byAddress[r.Address] = r
	}
}

// Attach implements plugins.NetworkAttacher.
func (d *Driver) Attach(ctx context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	if err := d.check(r); err != nil {
		return nil, fmt.Errorf("network %q: %w", r.ID, err)
	}
	if !d.ipv6.wanted.Load() && slices.ContainsFunc(r.Ports, needsIPv6) {
		d.followIPv6(true)
	}
	waiting, cancel := context.WithTimeout(ctx, blockPatience)
	defer cancel()
	for {
		tried := d.mesh.lease.Load()
		status, err := d.attachOnce(ctx, r)
		if !errors.Is(err, errBlocksFull) || !d.awaitLease(waiting, tried) {
			return status, err
		}
	}
}

func (d *Driver) attachOnce(ctx context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	n := d.lockNetwork(r.ID)
	defer d.unlockNetwork(n)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	fresh := n.record == nil
	err := d.attach(n, r)
	if err != nil && r.HostDNS {
		d.log.Warn("containers on the machine's network do not get the names of services", "error", err)
	}
	if err != nil && fresh {
		err = errors.Join(err, d.detach(n))
	}
	if err != nil {
		return nil, fmt.Errorf("network %q: %w", r.ID, err)
	}
	return d.status(n), nil
}

// check validates a request.
func (d *Driver) check(r *plugins.NetworkRequest) error {
	if !validID(r.ID) {
		return fmt.Errorf("its id is not one of at most %d letters, digits, dots, dashes and underscores", maxID)
	}
	if !isRoot() {
		return errNotRoot
	}
	if r.Isolated && len(r.Ports) > 0 {
		return errors.New("it is isolated and cannot publish ports")
	}
	seen := map[firewall.Port]string{}
	chosen := map[string]bool{}
	for _, p := range r.Ports {
		if p.HostPort < 0 || p.HostPort == 0 && (!p.MembersOnly || p.To == 0) || p.HostPort > 65535 || p.To < 0 || p.To > 65535 {
			return fmt.Errorf("port %d to %d (%q) is not within 1 to 65535", p.HostPort, p.To, p.Label)
		}
		if addr, err := netip.ParseAddr(p.HostIP); p.HostIP != "" && (err != nil || !canPublish(addr.Unmap())) {
			return fmt.Errorf("port %d (%q) is to listen at %q, which is neither an IPv4 address nor a routable IPv6 address", p.HostPort, p.Label, p.HostIP)
		}
		if p.HostPort == 0 {
			if chosen[p.Label] {
				return fmt.Errorf("two of its ports without a number have the label %q", p.Label)
			}
			chosen[p.Label] = true
			continue
		}
		key := firewall.Port{Addr: hostIP(p), Port: uint16(p.HostPort)}
		if other, ok := seen[key]; ok {
			return fmt.Errorf("its ports %q and %q are both %d of the machine", other, p.Label, p.HostPort)
		}
		seen[key] = p.Label
	}
	for _, text := range r.Forwarders {
		if _, err := netip.ParseAddr(text); err != nil {
			return fmt.Errorf("its name server %q is not an IP address", text)
		}
	}
	return checkUpstreams(r)
}

func canPublish(addr netip.Addr) bool {
	return addr.Is4() || addr.IsUnspecified() || addr.IsGlobalUnicast() && addr.Zone() == ""
}

// attach creates a network, or the parts of it that are missing.
func (d *Driver) attach(n *network, r *plugins.NetworkRequest) error {
	next := &record{Isolated: r.Isolated, Ports: slices.Clone(r.Ports), Namespace: r.Namespace, Upstreams: slices.Clone(r.Upstreams), HostDNS: r.HostDNS}
	next.Search, next.Networks, next.Pod = slices.Clone(r.Search), slices.Clone(r.Networks), r.Pod
	next.Forwarders, next.forwarder = slices.Clone(r.Forwarders), d.newForwarder(n.id, r.Forwarders)
	if n.record != nil {
		if n.record.Isolated != r.Isolated {
			return errors.New("it already exists with a different isolation setting")
		}
		next.Address = n.record.Address
		next.Alias = n.record.Alias
	}
	if err := d.files.prepare(); err != nil {
		return err
	}
	if err := netns.Adopt(r.Adopt, d.files.namespace(n.id)); err != nil {
		return err
	}
	if r.Isolated {
		d.set(n, next)
		if err := d.files.write(d.files.record(n.id), next); err != nil {
			return err
		}
		return errors.Join(d.isolate(n.id), d.serve())
	}
	if !next.Address.IsValid() {
		addr, err := d.reserveAddress(n)
		if err != nil {
			return err
		}
		next.Address = addr
		var keeping sync.WaitGroup // the disk works while the links are made
		keeping.Go(func() { d.keep(n.id, addr) })
		defer keeping.Wait()
	}
	err := d.choosePorts(n, next)
	if err == nil {
		n.releasePortsExcept(next.Ports) // release first: a port may move between a specific address and the wildcard
		next.Ports, err = d.reservePorts(n, next.Ports)
	}
	if err != nil {
		n.releasePortsExcept(n.record.Ports)
		return err
	}
	was := n.record
	d.set(n, next)
	if err := d.files.write(d.files.record(n.id), next); err != nil {
		return err
	}
	bridge, err := d.ensureUp()
	if err != nil {
		return err
	}
	if err := d.enforce(); err != nil {
		return err
	}
	if !netns.Exists(d.files.namespace(n.id)) {
		n.inside = firewall.Inside{}
	}
	if err := d.connectNetwork(n, bridge); err != nil {
		return err
	}
	return errors.Join(d.ruleInside(n), d.publish(n, was), d.serve())
}

// isolate creates a namespace that has only a loopback interface.
func (d *Driver) isolate(id string) error {
	path := d.files.namespace(id)
	return netns.OnThread(func() error {
		if err := enterOrMake(path); err != nil {
			return err
		}
		return setLoopbackUp()
	})
}

func enterOrMake(path string) error {
	if netns.Exists(path) {
		return netns.Enter(path)
	}
	return netns.New(path)
}

// connectNetwork is connect for a locked network.
func (d *Driver) connectNetwork(n *network, b bridge) error {
	if err := d.connect(n.id, n.record.Address, b); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	n.router = b.router
	return nil
}

// connect creates a network's namespace if necessary and connects it to the bridge.
func (d *Driver) connect(id string, addr netip.Addr, b bridge) error {
	h, err := openHostNamespace()
	if err != nil {
		return err
	}
	defer h.close()
	path := d.files.namespace(id)
	inUse := netns.Exists(path)
	return netns.OnThread(func() error {
		if err := enterOrMake(path); err != nil {
			return err
		}
		if b.router != "" && inUse && declinesIPv6() {
			b.router = ""
		}
		if err := firewall.LeadDockerResolver(addr); err != nil {
			return fmt.Errorf("rules for %s: %w", plugins.DockerResolver, err)
		}
		return h.join(id, addr, b, d.policy.strict.Load())
	})
}

// reservePorts reserves the host ports that the network does not have yet, and returns all its ports. Optional ports (those
// marked Soft) are skipped if they are in use. Any other failure releases the new reservations.
func (d *Driver) reservePorts(n *network, ports []plugins.PublishedPort) ([]plugins.PublishedPort, error) {
	var has, bound []plugins.PublishedPort
	for _, p := range ports {
		if n.reserved[hostAddr(p)] != nil {
			has = append(has, p)
			continue
		}
		h, err := d.reserveOverNodePort(p)
		if err != nil && p.Soft {
			continue
		}
		if err != nil {
			for _, p := range bound {
				n.reserved[hostAddr(p)].release()
				delete(n.reserved, hostAddr(p))
			}
			if other := d.sibling(n, p); other != "" {
				return nil, plugins.Recoverable(fmt.Errorf("port %d (%q) is taken by network %q", p.HostPort, p.Label, other))
			}
			return nil, err
		}
		n.reserved[hostAddr(p)] = h
		bound = append(bound, p)
		has = append(has, p)
	}
	return has, nil
}

// sibling returns the ID of another network that has a conflicting host port, or "".
func (d *Driver) sibling(n *network, p plugins.PublishedPort) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, other := range d.networks {
		if other == n || other.record == nil {
			continue
		}
		for _, has := range other.record.Ports {
			if a, b := hostIP(has), hostIP(p); has.HostPort == p.HostPort && (a == b || a.IsUnspecified() || b.IsUnspecified()) {
				return id
			}
		}
	}
	return ""
}

// publish installs the forwarding rules for a network's ports. It also releases the ports that appear only in the network's
// previous record (the argument was).
func (d *Driver) publish(n *network, was *record) error {
	if was != nil {
		kept := keys(n.record.Ports)
		gone := slices.DeleteFunc(keys(was.Ports), func(k firewall.Port) bool { return slices.Contains(kept, k) })
		if err := d.firewall.Withdraw(gone); err != nil {
			return err
		}
		n.releasePortsExcept(n.record.Ports)
	}
	if err := d.firewall.Publish(elements(n.id, n.record)); err != nil {
		return err
	}
	d.sweeper.opened(n.record.Ports, n.record.Address)
	return nil
}

// protocols has the numbers for each value of PublishedPort.Protocol.
var protocols = map[string][]byte{"": {unix.IPPROTO_TCP, unix.IPPROTO_UDP}, "tcp": {unix.IPPROTO_TCP}, "udp": {unix.IPPROTO_UDP}}

// keys returns the keys in the firewall's port maps for published ports, one per protocol and family.
func keys(ports []plugins.PublishedPort) []firewall.Port {
	var out []firewall.Port
	for _, p := range ports {
		for _, proto := range protocols[p.Protocol] {
			for _, addr := range openAt(p) {
				out = append(out, firewall.Port{Proto: proto, Addr: addr, Port: uint16(p.HostPort)})
			}
		}
	}
	return out
}

// openAt returns the addresses at which a port is forwarded.
func openAt(p plugins.PublishedPort) []netip.Addr {
	addrs := []netip.Addr{hostIP(p)}
	if addrs[0] == netip.IPv4Unspecified() {
		addrs = append(addrs, netip.IPv6Unspecified())
	}
	return slices.DeleteFunc(addrs, func(a netip.Addr) bool { return p.Family != "" && a.Is4() != (p.Family == "ipv4") })
}

// elements returns a network's entries in the firewall's port map.
func elements(id string, r *record) map[firewall.Port]firewall.Target {
	out := map[firewall.Port]firewall.Target{}
	for _, p := range r.Ports {
		for _, key := range keys([]plugins.PublishedPort{p}) {
			out[key] = firewall.Target{Addr: r.Address, Port: uint16(cmp.Or(p.To, p.HostPort)), Network: id, MembersOnly: p.MembersOnly}
		}
	}
	return out
}

func (d *Driver) status(n *network) *plugins.NetworkStatus {
	s := &plugins.NetworkStatus{ID: n.id, Path: d.files.namespace(n.id)}
	if n.record.Isolated {
		if n.record.HostDNS {
			s.DNS = taskDNS(plugins.HostResolver, n.record)
		}
		return s
	}
	s.Interface, s.Address = containerLink, n.record.Address.String()
	s.Gateway, s.DNS = d.used().gateway().String(), taskDNS(plugins.BridgeResolver, n.record)
	s.Chosen = maps.Clone(n.record.Chosen)
	return s
}

// Detach implements plugins.NetworkAttacher.
func (d *Driver) Detach(_ context.Context, id string) error {
	if !validID(id) {
		return nil // Attach would have rejected it
	}
	n := d.lockNetwork(id)
	defer d.unlockNetwork(n)
	d.spare(n)
	if err := d.detach(n); err != nil {
		return fmt.Errorf("network %q: %w", id, err)
	}
	return nil
}

// detach removes whatever exists of a network. The record is removed last, so that leftovers are found again after
// an error.
func (d *Driver) detach(n *network) error {
	var errs []error
	if r := n.record; r != nil && !r.Isolated {
		errs = append(errs, d.sweeper.remove(r.Address, keys(r.Ports)))
		d.forgetNeighbour(r.Address)
	}
	errs = append(errs, netns.Remove(d.files.namespace(n.id)))
	n.releasePortsExcept(nil)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := remove(d.files.record(n.id)); err != nil {
		return err
	}
	d.forget(n.record)
	d.set(n, nil)
	return d.dropUnused()
}

// Attached implements plugins.NetworkAttacher.
func (d *Driver) Attached(context.Context) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ids := []string{}
	for id, n := range d.networks {
		if n.record != nil && id != trialID {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids, nil
}
