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

	"github.com/steppe-project/steppe/plugins"
)

// SetConfig implements plugins.Base. The first one also finds what an earlier process
// has left, and begins to look after it. Bridge and range change when no network is
// left.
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
		d.loadServices()
	}
	if changed {
		d.wantTrial()
		d.resume()
	}
	if first {
		d.followUpstreams()
		d.watching.Go(func() { d.keep(ctx) })
		d.watching.Go(func() { d.watch(ctx) })
	}
	d.look()
	return nil
}

// resume has the bridge as it is configured now, and the ports of the networks that
// are there. What fails is tried again by the comparison.
func (d *Driver) resume() {
	d.base.Lock()
	d.isUp = false
	d.base.Unlock()
	if !d.inUse() {
		// A process may have ended between its last network and its bridge.
		if err := d.down(); err != nil {
			d.log.Error("cannot remove what an earlier process has left", "error", err)
		}
		return
	}
	if _, err := d.up(); err != nil {
		d.log.Error("networks are not whole", "error", err)
	}
	for _, id := range d.broken(nil) {
		if _, err := d.repair(id); err != nil {
			d.complain(id, err)
		}
	}
}

func (d *Driver) settings() config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.config
}

// Close ends what this process does for networks. They stay, but for the hold on
// their ports, as they would after its death.
func (d *Driver) Close() error {
	d.rest()
	return errors.Join(d.services.close(), d.firewall.Close())
}

// rest ends the repairs, and the hold on ports.
func (d *Driver) rest() {
	d.mu.Lock()
	stop := d.stop
	d.mu.Unlock()
	if stop != nil {
		stop()
	}
	d.watching.Wait()
	d.endTrials()
	d.services.releaseNodePorts()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.networks {
		n.letGo(nil)
	}
}

// load finds the networks of an earlier process: by their records, by their
// namespaces, and by the aliases of their links.
func (d *Driver) load() error {
	if left, err := filepath.Glob(filepath.Join(d.files.dir, newPrefix+"*")); err == nil {
		for _, path := range left {
			_ = os.Remove(path) // of no use to anybody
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
			// Without a record a namespace is all that there can be.
			r = &record{Isolated: true}
		}
		r.forwarder = d.newForwarder(id, r.Forwarders)
		found[id] = r
	}
	d.files.read(d.files.common(), &d.common)
	if d.common.Bridge == "" && len(found) > 0 {
		c := d.settings()
		d.common = common{Bridge: c.bridge, Subnet: c.subnet}
	}
	if now := bootID(); d.common.Bridge != "" && d.common.Boot != now {
		d.common = common{Bridge: d.common.Bridge, Subnet: d.common.Subnet, Boot: now}
	}
	if d.common.Bridge != "" && isRoot() {
		if err := adopt(d.common, found); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, r := range found {
		if isNamespace(d.files.namespace(id)) {
			d.firewall.Know(elements(id, r))
		}
		d.networks[id] = &network{id: id, record: r, held: map[netip.AddrPort]*holding{}}
		d.byAddress[r.Address] = r
		if d.last.Less(r.Address) {
			d.last = r.Address
		}
	}
	return nil
}

// adopt adds the networks whose links are on the bridge and that have no record.
func adopt(c common, found map[string]*record) error {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("links of this machine: %w", err)
	}
	for _, l := range links {
		id, ours := strings.CutPrefix(l.Attrs().Alias, aliasPrefix)
		addr := inward(l.Attrs().Name)
		if !ours || !validID(id) || !c.Subnet.Contains(addr) {
			continue
		}
		if r := found[id]; r == nil || !r.Address.IsValid() {
			found[id] = &record{Address: addr}
		}
	}
	return nil
}

// inward is the address that outer made a name of.
func inward(name string) netip.Addr {
	var b [4]byte
	if _, err := fmt.Sscanf(name, "st%02x%02x%02x%02x", &b[0], &b[1], &b[2], &b[3]); err != nil {
		return netip.Addr{}
	}
	return netip.AddrFrom4(b)
}
