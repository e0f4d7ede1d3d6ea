package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// SetConfig implements plugins.Base. The first call also adopts the networks of an earlier process and starts the
// repair loop. A new bridge name or subnet takes effect once no network is left.
func (d *Driver) SetConfig(_ context.Context, c *plugins.Config) error {
	next, err := parseConfig(c.Msgpack)
	if err != nil {
		return err
	}
	next.minPort, next.maxPort = c.MinPort, cmp.Or(c.MaxPort, defaultMaxPort)
	d.mu.Lock()
	changed := !reflect.DeepEqual(d.config, next)
	d.config = next
	first := d.stop == nil
	var ctx context.Context
	if first {
		ctx, d.stop = context.WithCancel(context.Background())
	}
	d.mu.Unlock()
	if first {
		if err := d.awaitTurn(); err != nil {
			return err
		}
		if err := d.load(); err != nil {
			return err
		}
		d.loadKept(next.keptDir)
		d.followIPv6(false)
		d.loadServices()
	}
	if changed {
		d.endSpare(true)
		d.wantTrial()
		d.resume()
	}
	if first {
		d.followUpstreams()
		d.watching.Go(func() { d.saveLoop(ctx) })
		d.watching.Go(func() { d.watch(ctx) })
	}
	d.notifyChanged()
	return nil
}

// resume applies the current configuration to the bridge and reserves the ports of existing networks. reconcile
// retries whatever fails.
func (d *Driver) resume() {
	d.base.Lock()
	d.isUp = false
	d.base.Unlock()
	if !d.inUse() {
		// An earlier process may have died after removing its last network but before removing the bridge.
		if err := d.tearDown(); err != nil {
			d.log.Error("cannot remove what an earlier process has left", "error", err)
		}
		return
	}
	if _, err := d.ensureUp(); err != nil {
		d.log.Error("some networks are damaged", "error", err)
	}
	for _, id := range d.broken(nil) {
		if _, err := d.repair(id); err != nil {
			d.logRepairError(id, err)
		}
	}
}

func (d *Driver) settings() config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.config
}

// Close stops the driver. As after a crash, the networks remain but their port reservations are released.
func (d *Driver) Close() error {
	d.stopWork()
	d.base.Lock()
	d.ipv6.translator.Close()
	d.base.Unlock()
	return errors.Join(d.services.close(), d.firewall.Close(), d.policy.table.Close(), d.policy.table6.Close())
}

// stopWork stops the background work and releases all reserved ports.
func (d *Driver) stopWork() {
	d.mu.Lock()
	stop := d.stop
	d.mu.Unlock()
	if stop != nil {
		stop()
	}
	d.watching.Wait()
	d.mesh.tunnel.Close()
	d.endTrials()
	d.services.releaseNodePorts()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.networks {
		n.releasePortsExcept(nil)
	}
}

// load finds the networks of an earlier process: by their records, by their
// namespaces, and by the aliases of their links.
func (d *Driver) load() error {
	if left, err := filepath.Glob(filepath.Join(d.files.dir, newPrefix+"*")); err == nil {
		for _, path := range left {
			_ = os.Remove(path) // a leftover temporary file
		}
	}
	ids, err := d.files.ids()
	if err != nil {
		return fmt.Errorf("networks of an earlier process: %w", err)
	}
	found := map[string]*record{}
	for _, id := range ids {
		r := &record{}
		if !d.files.read(d.files.record(id), r) {
			// Without a record, assume that only the namespace exists.
			r = &record{Isolated: true}
		}
		r.forwarder = d.newForwarder(id, r.Forwarders)
		found[id] = r
	}
	d.files.read(d.files.common(), &d.shared)
	if l := new(lease); d.files.read(d.files.lease(), l) && len(l.Blocks) > 0 {
		d.mesh.lease.Store(l)
	}
	d.loadPolicy()
	if d.shared.Bridge == "" && len(found) > 0 {
		c := d.settings()
		d.shared = sharedState{Bridge: c.bridge, Subnet: c.subnet}
	}
	if now := durable.BootID(); d.shared.Bridge != "" && d.shared.Boot != now {
		d.shared = sharedState{Bridge: d.shared.Bridge, Subnet: d.shared.Subnet, Boot: now}
	}
	if d.shared.Bridge != "" && isRoot() {
		if err := adopt(d.shared, d.lease(), found); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, r := range found {
		if netns.Exists(d.files.namespace(id)) {
			d.firewall.Know(elements(id, r))
		}
		d.networks[id] = &network{id: id, record: r, reserved: map[netip.AddrPort]*portReservation{}}
		d.byAddress[r.Address] = r
		last := &d.last
		if !d.shared.Subnet.Contains(r.Address) {
			last = &d.lastInBlocks
		}
		if last.Less(r.Address) {
			*last = r.Address
		}
	}
	return nil
}

// adopt adds the networks whose links are on the bridge and that have no record.
func adopt(c sharedState, blocks lease, found map[string]*record) error {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("links of this machine: %w", err)
	}
	for _, l := range links {
		id, ours := strings.CutPrefix(l.Attrs().Alias, aliasPrefix)
		addr := addrOfLink(l.Attrs().Name)
		if !ours || !validID(id) || !c.Subnet.Contains(addr) && !blocks.contains(addr) {
			continue
		}
		if r := found[id]; r == nil || !r.Address.IsValid() {
			found[id] = &record{Address: addr}
		}
	}
	return nil
}

// addrOfLink parses the address from a link name. It is the inverse of hostLinkName.
func addrOfLink(name string) netip.Addr {
	var b [4]byte
	if _, err := fmt.Sscanf(name, "st%02x%02x%02x%02x", &b[0], &b[1], &b[2], &b[3]); err != nil {
		return netip.Addr{}
	}
	return netip.AddrFrom4(b)
}
