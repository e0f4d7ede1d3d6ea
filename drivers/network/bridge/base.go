package bridge

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/plugins"
)

// bridge describes the Linux bridge to which networks are attached.
type bridge struct {
	sharedState
	index, mtu int
	hairpin    bool
	// router is the bridge's hardware address if the networks get IPv6, and otherwise "".
	router string
}

// ensureUp ensures that the bridge, the firewall rules and the sysctls are in place.
func (d *Driver) ensureUp() (bridge, error) {
	d.base.Lock()
	defer d.base.Unlock()
	if !d.isUp {
		if err := d.setUp(); err != nil {
			return bridge{}, err
		}
	}
	return d.bridge, nil
}

// setUp creates or repairs the bridge, the firewall rules and the sysctls. The caller holds d.base.
func (d *Driver) setUp() error {
	c := d.settings()
	if err := d.claim(); err != nil {
		return err
	}
	index, mtu, err := ensureBridge(d.shared, d.files.dir)
	if err != nil {
		return err
	}
	d.bridge = bridge{sharedState: d.shared, index: index, mtu: mtu, hairpin: c.hairpin}
	rules := rulesOf(d.shared, c)
	rules.Mesh = d.meshRules()
	if err := errors.Join(d.install(rules), routeBlocks(d.bridge, rules.Mesh.Blocks)); err != nil {
		return err
	}
	d.installed, d.noRouter, d.plainBridges = rules.Mesh, rules.NoRouter, rules.PlainBridges
	if !d.hasWork() {
		return nil // a self-test forwards only from the bridge
	}
	if err := d.forward(); err != nil {
		return err
	}
	for _, name := range d.linkForwarding() {
		if err := sysctl(name, "1"); err != nil {
			return err
		}
	}
	d.isUp = true
	return nil
}

// rulesOf returns the firewall configuration for a bridge.
func rulesOf(b sharedState, c config) firewall.Config {
	return firewall.Config{
		Bridge: b.Bridge, Subnet: b.Subnet, Uplink: uplink(), AllowAgentPorts: c.allowAgentPorts,
		NoRouter: isOff(forwarding), PlainBridges: plainBridges(),
	}
}

// claim records that the bridge is ours before it is created. The link alias that normally shows ownership can be set only
// afterwards, and the process may die in between.
func (d *Driver) claim() error {
	_, err := netlink.LinkByName(d.shared.Bridge)
	if d.shared.Made || !errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	d.shared.Made = true
	return d.files.write(d.files.common(), d.shared)
}

// tearDown removes the bridge, rules and sysctls once no network needs them. It keeps a bridge that an operator
// created, and both bridge and rules if another agent uses them.
func (d *Driver) tearDown() error {
	d.base.Lock()
	defer d.base.Unlock()
	if d.shared.Bridge == "" || d.inUse() {
		return nil
	}
	errs := []error{d.removeIPv6(), d.unforward()} // forwarding ends before the rules that limit it
	link, err := netlink.LinkByName(d.shared.Bridge)
	others := err == nil && mayUse(link, d.files.dir) != nil
	if !others {
		errs = append(errs, d.firewall.Remove(d.shared.Bridge))
	}
	if err == nil && !others && d.shared.Made {
		errs = append(errs, netlink.LinkDel(link))
	}
	if err == nil && !others && !d.shared.Made {
		errs = append(errs, routeBlocks(bridge{sharedState: d.shared, index: link.Attrs().Index}, nil), sysctl(setting6(d.shared.Bridge, "disable_ipv6"), "1"))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("removing bridge %s: %w", d.shared.Bridge, err)
	}
	d.isUp, d.shared = false, sharedState{}
	return remove(d.files.common())
}

// inUse reports whether the bridge is needed: by a container network, a node port, a service with an IPv6 target or the WireGuard tunnel.
func (d *Driver) inUse() bool { return d.isTrying() || d.hasWork() }

// hasWork is like inUse but ignores the temporary network of a self-test.
func (d *Driver) hasWork() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, n := range d.networks {
		if n.record != nil && !n.record.Isolated && id != trialID {
			return true
		}
	}
	return d.services.forwards.Load() || d.lease().Peers || !d.sparedAt.IsZero()
}

// chooseBridge fixes the bridge's name and subnet at its first use. The caller holds d.base.
func (d *Driver) chooseBridge() error {
	if d.shared.Bridge != "" {
		return nil
	}
	c := d.settings()
	if !d.alone {
		awaitDoctor(c.bridge)
	}
	if link, err := netlink.LinkByName(c.bridge); err == nil {
		if err := mayUse(link, d.files.dir); err != nil {
			return err
		}
	}
	if err := overlap(c); err != nil {
		return err
	}
	d.shared = sharedState{Bridge: c.bridge, Subnet: c.subnet, Boot: durable.BootID()}
	return d.files.write(d.files.common(), d.shared)
}

// addresses returns the addresses in use by networks. The caller holds d.mu.
func (d *Driver) addresses() map[netip.Addr]bool {
	used := map[netip.Addr]bool{}
	for _, n := range d.networks {
		if n.record != nil {
			used[n.record.Address] = true
			used[n.record.Alias] = true
		}
	}
	return used
}

// reserveAddress assigns a free address to a network. It continues after the last address assigned, so that none is
// reused immediately.
func (d *Driver) reserveAddress(n *network) (netip.Addr, error) {
	d.base.Lock()
	defer d.base.Unlock()
	if err := d.chooseBridge(); err != nil {
		return netip.Addr{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lease(); l.InUse {
		addr := d.addressFor(n.id, l.Blocks)
		if !addr.IsValid() {
			return addr, errBlocksFull
		}
		n.record = &record{Address: addr}
		if !slices.ContainsFunc(d.installed.Blocks, func(block netip.Prefix) bool { return block.Contains(addr) }) {
			d.isUp = false // force a new setup: the routes do not reflect the new lease yet
		}
		return addr, nil
	}
	used := d.addresses()
	subnet := d.shared.Subnet
	addr := d.last
	for range 1 << (32 - subnet.Bits()) {
		if addr = addr.Next(); !subnet.Contains(addr) || !subnet.Contains(addr.Next()) {
			addr = d.shared.gateway().Next() // wrap around before the broadcast address
		}
		if !used[addr] {
			d.last = addr
			n.record = &record{Address: addr}
			return addr, nil
		}
	}
	return netip.Addr{}, plugins.Recoverable(fmt.Errorf("all addresses of %s are taken: set a larger client { bridge_network_subnet }", subnet))
}
