package bridge

import (
	"cmp"
	"context"
	"errors"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// Remove takes everything off the machine that the plugin with its records in dir has made:
// networks, bridge, tunnel, links, routes, and rules in any firewall. The plugin's process must have ended.
func Remove(ctx context.Context, dir, name, subnet string) (err error) {
	if !isRoot() {
		return nil
	}
	d := New(dir)
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.config, err = (config{bridge: name}).withSubnet(subnet); err != nil {
		return err
	}
	if err := d.load(); err != nil {
		return err
	}
	d.reclaimBridge()
	d.loadServices()
	ids, err := d.Attached(ctx)
	errs := []error{err, d.removeTrial(), d.mesh.tunnel.Remove(d.lease().Range), d.takeLease(lease{})}
	for _, id := range ids {
		errs = append(errs, d.Detach(ctx, id))
	}
	errs = append(errs, d.SyncPolicy(ctx, &plugins.PolicyUpdate{}), d.SyncServices(ctx, &plugins.ServiceUpdate{Full: true}), d.tearDown())
	var janitor firewall.Janitor
	_, err = janitor.Sweep(d.isServed, func(addr netip.Addr) bool { return d.isServed(hostLinkName(addr)) })
	return errors.Join(append(errs, err, janitor.Close())...)
}

// reclaimBridge marks the bridge as ours if its link alias says so, even if the records do not. Otherwise it would be left
// behind without its name server, and make the next self-test fail.
func (d *Driver) reclaimBridge() {
	name := cmp.Or(d.shared.Bridge, d.config.bridge)
	if link, err := netlink.LinkByName(name); err != nil || link.Attrs().Alias != alias(d.files.dir) {
		return
	}
	if d.shared.Bridge == "" {
		d.shared = sharedState{Bridge: name, Subnet: d.config.subnet, Boot: durable.BootID()}
	}
	d.shared.Made = true
}

// removeTrial removes the temporary network of a self-test that was left behind when the process died. It needs separate
// handling because load ignores it.
func (d *Driver) removeTrial() error {
	var r record
	var err error
	if d.files.read(d.files.record(trialID), &r) && r.Address.IsValid() {
		err = removeLinks(map[netip.Addr]bool{r.Address: true})
	}
	return errors.Join(err, netns.Remove(d.files.namespace(trialID)), remove(d.files.record(trialID)))
}
