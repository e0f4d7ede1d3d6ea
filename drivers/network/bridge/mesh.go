package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/tunnel"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// mesh holds this machine's state in the cluster's network.
type mesh struct {
	tunnel *tunnel.Tunnel
	lease  atomic.Pointer[lease]

	// mu serializes updates and repairs. It is taken before any other lock.
	mu        sync.Mutex
	lastError string
	// beaconMade is set once this process has set up the beacon, the empty network that other machines probe. An existing one
	// is not trusted, because the previous process may have died while creating it.
	beaconMade bool
}

// lease holds the cluster network settings that a restarted plugin needs before the agent's first update.
type lease struct {
	Range  netip.Prefix   `json:"range"`
	Blocks []netip.Prefix `json:"blocks"`
	InUse  bool           `json:"in_use,omitempty"`
	// Peers is set if the cluster's network has other machines, in which case there is a WireGuard tunnel.
	Peers bool `json:"peers,omitempty"`
}

func (l lease) contains(addr netip.Addr) bool {
	return slices.ContainsFunc(l.Blocks, func(block netip.Prefix) bool { return block.Contains(addr) })
}

// lease returns this machine's settings for the cluster's network, or the zero value while it is not part of that network.
func (d *Driver) lease() lease {
	if l := d.mesh.lease.Load(); l != nil {
		return *l
	}
	return lease{}
}

var _ plugins.MeshProvider = (*Driver)(nil)

// SyncMesh implements plugins.MeshProvider.
func (d *Driver) SyncMesh(_ context.Context, u *plugins.MeshUpdate) (*plugins.MeshStatus, error) {
	if !isRoot() && u.Range.IsValid() {
		return nil, errNotRoot
	}
	d.mesh.mu.Lock()
	defer d.mesh.mu.Unlock()
	was, next := d.lease(), lease{}
	// Check only a new range, so that a conflicting route added later does not remove the machine from the network.
	if u.Range.IsValid() && u.Range != was.Range {
		if err := d.checkMeshRange(u.Range); err != nil {
			return nil, err
		}
	}
	if len(u.Blocks) > 0 {
		next = lease{Range: u.Range, Blocks: u.Blocks, InUse: u.InUse, Peers: d.mesh.tunnel.HasPeersAfter(u)}
	}
	// The tunnel must never exist without the firewall rules that protect it.
	if was.Peers && (!next.Peers || next.Range != was.Range || next.Blocks[0] != was.Blocks[0]) {
		if err := d.mesh.tunnel.Remove(was.Range); err != nil {
			return nil, err
		}
	}
	if err := d.takeLease(next); err != nil {
		return nil, err
	}
	var failure error
	if next.Peers {
		failure = errors.Join(d.ensureBeacon(), d.mesh.tunnel.Sync(u))
	}
	status := d.meshStatus(next, failure)
	status.MTU = tunnel.MTU(u.MeshSettings)
	return status, nil
}

// takeLease stores this machine's new settings for the cluster's network. It then updates the routes, the firewall rules and
// the cluster addresses (aliases) of the existing networks to match.
func (d *Driver) takeLease(next lease) error {
	if old := d.lease().beacon(); old.IsValid() && old != next.beacon() {
		if err := d.removeBeacon(old); err != nil {
			return err
		}
	}
	changed := !reflect.DeepEqual(next, d.lease())
	if changed {
		if err := d.saveLease(next); err != nil {
			return fmt.Errorf("recording the machine's addresses: %w", err)
		}
		d.mesh.lease.Store(&next)
	}
	errs := []error{d.assignAliases(next), d.refreshBase()}
	if changed {
		errs = append(errs, d.dropUnused())
	}
	return errors.Join(errs...)
}

func (d *Driver) saveLease(l lease) error {
	if len(l.Blocks) == 0 {
		return remove(d.files.lease())
	}
	if err := d.files.prepare(); err != nil {
		return err
	}
	return d.files.write(d.files.lease(), l)
}

// refreshBase sets the bridge up again if its settings for the cluster's network have changed.
func (d *Driver) refreshBase() error {
	d.base.Lock()
	defer d.base.Unlock()
	if !d.hasWork() {
		d.isUp = false
		return nil
	}
	if err := d.chooseBridge(); err != nil {
		return err
	}
	if d.isUp && reflect.DeepEqual(d.meshRules(), d.installed) {
		return nil
	}
	d.isUp = false
	return d.setUp()
}

func (d *Driver) meshStatus(l lease, failure error) *plugins.MeshStatus {
	status := &plugins.MeshStatus{Aliases: map[netip.Addr]netip.Addr{}, Kernel: d.mesh.tunnel.Kernel()}
	records := d.addressed()
	status.Needed = len(records)
	for _, r := range records {
		if r.Alias.IsValid() {
			status.Aliases[r.Address] = r.Alias
		}
		if failure == nil && l.Range.Contains(r.Address) && !l.contains(r.Address) {
			failure = fmt.Errorf("an instance still has the address %s of an earlier range, which hides a block of another node: "+
				"replace it with steppe alloc stop", r.Address)
		}
	}
	if failure != nil {
		status.Problem = failure.Error()
	} else {
		status.Problem = cmp.Or(d.divertedBlock(l), d.mesh.tunnel.Problem())
	}
	return status
}

// divertedBlock describes another program's route that overrides the route to one of this node's subnets, or returns "".
func (d *Driver) divertedBlock(l lease) string {
	d.base.Lock()
	defer d.base.Unlock()
	if !d.isUp {
		return ""
	}
	for _, block := range l.Blocks {
		if text := tunnel.Diversion(block.Addr(), l.Range, d.shared.Bridge); text != "" {
			return text
		}
	}
	return ""
}

// addressed returns the records of the networks that are on the bridge, by their IDs.
func (d *Driver) addressed() map[string]*record {
	d.mu.Lock()
	defer d.mu.Unlock()
	out := map[string]*record{}
	for id, n := range d.networks {
		if n.record != nil && n.record.Address.IsValid() && id != trialID {
			out[id] = n.record
		}
	}
	return out
}

// assignAliases gives an alias address from the node's blocks to each network whose own address is outside them, while free addresses last.
func (d *Driver) assignAliases(l lease) error {
	var errs []error
	records := d.addressed()
	for _, id := range seq.SortedKeys(records) {
		if r := records[id]; !l.suits(r) {
			errs = append(errs, d.assignAlias(id, l))
		}
	}
	return errors.Join(errs...)
}

// suits reports whether a network's alias, its extra address in the cluster's network, is correct. It needs an alias from this
// node's subnets if its own address is outside them, and must have none otherwise.
func (l lease) suits(r *record) bool {
	if len(l.Blocks) == 0 || l.contains(r.Address) {
		return !r.Alias.IsValid()
	}
	return l.contains(r.Alias)
}

func (d *Driver) assignAlias(id string, l lease) error {
	n := d.lockNetwork(id)
	defer d.unlockNetwork(n)
	if n.record == nil || l.suits(n.record) {
		return nil
	}
	next := *n.record
	next.Alias = netip.Addr{}
	d.mu.Lock()
	if !l.contains(next.Address) {
		next.Alias = d.addressFor(id, l.Blocks)
	}
	n.record = &next
	d.byAddress[next.Address] = &next
	d.mu.Unlock()
	d.keep(id, next.Alias)
	return d.files.write(d.files.record(id), &next)
}

// checkMeshRange refuses an address range for the cluster's network if routing it would cut the machine off from addresses that
// it reaches now.
func (d *Driver) checkMeshRange(addresses netip.Prefix) error {
	const remedy = "remove that if it is not needed; or else run steppe network disable, which needs all network policies removed, " +
		"and steppe network enable -range with one that no node has a route to"
	c := d.settings()
	if addresses.Overlaps(c.subnet) {
		return fmt.Errorf("the range %s of the cluster's network overlaps the range %s of bridge %s: %s", addresses, c.subnet, c.bridge, remedy)
	}
	all, err := routes(c.bridge)
	if err != nil {
		return err
	}
	for _, r := range all {
		link, err := netlink.LinkByIndex(r.link)
		if err != nil || !r.to.Overlaps(addresses) || link.Attrs().Name == d.mesh.tunnel.Name() {
			continue // a route without a link reaches nothing
		}
		return fmt.Errorf("the range %s of the cluster's network overlaps this machine's route to %s over %s: %s", addresses, r.to, link.Attrs().Name, remedy)
	}
	return nil
}

// ProbeMesh implements plugins.MeshProvider.
func (d *Driver) ProbeMesh(ctx context.Context, ids []string) ([]plugins.MeshLink, error) {
	return d.mesh.tunnel.Probe(ctx, ids, d.files.namespace(beaconID)), nil
}

// repairMesh repairs the tunnel, and lists what was missing.
func (d *Driver) repairMesh() []string {
	d.mesh.mu.Lock()
	defer d.mesh.mu.Unlock()
	repaired, err := d.mesh.tunnel.Reconcile()
	err = errors.Join(err, d.ensureBeacon())
	if err != nil && err.Error() != d.mesh.lastError {
		d.log.Error("cannot repair the tunnel to other nodes", "error", err)
	}
	d.mesh.lastError = fmt.Sprint(err)
	return repaired
}
