package bridge

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/vip"
	"github.com/steppe-project/steppe/plugins"
)

// bridge is the bridge that networks are put on.
type bridge struct {
	common
	index, mtu int
	hairpin    bool
}

const forwarding = "net/ipv4/ip_forward"

// up has the bridge, the rules and the machine's settings there.
func (d *Driver) up() (bridge, error) {
	d.base.Lock()
	defer d.base.Unlock()
	if !d.isUp {
		if err := d.raise(); err != nil {
			return bridge{}, err
		}
	}
	return d.bridge, nil
}

// raise makes what is missing of the bridge, the rules and the settings. base is held.
func (d *Driver) raise() error {
	c := d.settings()
	if err := d.claim(); err != nil {
		return err
	}
	index, mtu, err := ensureBridge(d.common, d.files.dir)
	if err != nil {
		return err
	}
	if err := d.firewall.Install(rulesOf(d.common, c)); err != nil {
		return err
	}
	d.bridge = bridge{d.common, index, mtu, c.hairpin}
	if !d.hasWork() {
		return nil // a trial needs no setting of the whole machine, which others may be reading
	}
	if err := d.forward(); err != nil {
		return err
	}
	d.isUp = true
	return nil
}

// rulesOf is what the rules of a bridge depend on.
func rulesOf(b common, c config) firewall.Config {
	return firewall.Config{Bridge: b.Bridge, Subnet: b.Subnet, Uplink: uplink(), AllowAgentPorts: c.allowAgentPorts}
}

// claim remembers that the bridge is ours before it is made: its alias comes after it,
// and a process may end between the two.
func (d *Driver) claim() error {
	_, err := netlink.LinkByName(d.common.Bridge)
	if d.common.Made || !errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	d.common.Made = true
	return d.files.write(d.files.common(), d.common)
}

// forward has the machine forward packets, and remembers if it did not.
func (d *Driver) forward() error {
	was, err := os.ReadFile("/proc/sys/" + forwarding)
	if err != nil {
		return fmt.Errorf("reading %s: %w", forwarding, err)
	}
	if strings.TrimSpace(string(was)) != "0" {
		return nil
	}
	d.common.Forwarding = true
	if err := d.files.write(d.files.common(), d.common); err != nil {
		return err
	}
	d.said.Do(func() {
		d.log.Info("this machine forwards packets between its networks while there are containers, as they need it", "setting", forwarding)
	})
	return sysctl(forwarding, "1")
}

// down removes bridge, rules and settings when no network needs them. A bridge that
// an operator made stays, and one of another agent with all that belongs to it.
func (d *Driver) down() error {
	d.base.Lock()
	defer d.base.Unlock()
	if d.common.Bridge == "" || d.inUse() {
		return nil
	}
	var errs []error
	link, err := netlink.LinkByName(d.common.Bridge)
	others := err == nil && mayUse(link, d.files.dir) != nil
	if !others {
		errs = append(errs, d.firewall.Remove(d.common.Bridge))
	}
	if err == nil && !others && d.common.Made {
		errs = append(errs, netlink.LinkDel(link))
	}
	if d.common.Forwarding && !othersForward() {
		errs = append(errs, sysctl(forwarding, "0"))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("removing bridge %s: %w", d.common.Bridge, err)
	}
	d.isUp, d.common = false, common{}
	return remove(d.files.common())
}

// othersForward tells whether the machine has another bridge: somebody may count on
// the setting that we found off.
func othersForward() bool {
	links, err := netlink.LinkList()
	if err != nil {
		return true
	}
	for _, l := range links {
		if l.Type() == "bridge" && !vip.IsLink(l.Attrs().Name) {
			return true
		}
	}
	return false
}

// inUse tells whether a network is on the bridge, or a node port needs it.
func (d *Driver) inUse() bool { return d.isTrying() || d.hasWork() }

// hasWork is inUse without the network of a trial.
func (d *Driver) hasWork() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, n := range d.networks {
		if n.record != nil && !n.record.Isolated && id != trialID {
			return true
		}
	}
	return d.services.forwards.Load()
}

// chooseBridge settles name and range of the bridge at its first use. base is held.
func (d *Driver) chooseBridge() error {
	if d.common.Bridge != "" {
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
	d.common = common{Bridge: c.bridge, Subnet: c.subnet, Boot: bootID()}
	return d.files.write(d.files.common(), d.common)
}

// addresses are those that networks have. mu is held.
func (d *Driver) addresses() map[netip.Addr]bool {
	used := map[netip.Addr]bool{}
	for _, n := range d.networks {
		if n.record != nil {
			used[n.record.Address] = true
		}
	}
	return used
}

// reserve gives a network an address that no other has. It goes on after the last one
// given, so that an address is not used again at once.
func (d *Driver) reserve(n *network) (netip.Addr, error) {
	d.base.Lock()
	defer d.base.Unlock()
	if err := d.chooseBridge(); err != nil {
		return netip.Addr{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	used := d.addresses()
	subnet := d.common.Subnet
	addr := d.last
	for range 1 << (32 - subnet.Bits()) {
		if addr = addr.Next(); !subnet.Contains(addr) || !subnet.Contains(addr.Next()) {
			addr = d.common.gateway().Next() // the last one of a range is for broadcasts
		}
		if !used[addr] {
			d.last = addr
			n.record = &record{Address: addr}
			return addr, nil
		}
	}
	return netip.Addr{}, plugins.Recoverable(fmt.Errorf("all addresses of %s are taken: set a larger client { bridge_network_subnet }", subnet))
}
