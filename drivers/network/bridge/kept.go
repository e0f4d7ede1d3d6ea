package bridge

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
)

// keptFor is how long after a reboot an address stays reserved for a network that has not been recreated.
const keptFor = time.Hour

// kept persists each network's cluster address across reboots. While there is no leader, other nodes keep using the addresses
// that they know, so a reassigned address would make their services and policies refer to the wrong instance.
//
// The directory dir has one file for each address, which holds the ID of the network that uses it.
type kept struct {
	dir string // if empty, nothing is persisted
	// owners maps saved addresses to the IDs of their networks, for the networks that no longer existed when this process
	// started. It is guarded by Driver.mu.
	owners map[netip.Addr]string
	until  time.Time
}

// loadKept reads the saved addresses of networks that no longer exist, as after a reboot, so that they can get them back. It
// must be called after load.
func (d *Driver) loadKept(dir string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.kept = kept{dir: dir, owners: map[netip.Addr]string{}, until: time.Now().Add(keptFor)}
	entries, _ := os.ReadDir(dir) // the directory does not exist until the first address is saved
	for _, e := range entries {
		addr, _ := netip.ParseAddr(e.Name())
		id, err := durable.ReadFile(filepath.Join(dir, e.Name()))
		if err == nil && addr.Is4() && d.networks[string(id)] == nil {
			d.kept.owners[addr] = string(id)
		}
	}
}

// addressFor chooses a network's address from this node's subnets of the cluster's network. It prefers the address that the
// network had before a reboot, and returns the zero Addr if none is free. The caller holds d.mu.
func (d *Driver) addressFor(id string, blocks []netip.Prefix) netip.Addr {
	used := d.addresses()
	var addr netip.Addr
	for was, owner := range d.kept.owners {
		if owner == id && !used[was] && slices.ContainsFunc(blocks, func(block netip.Prefix) bool { return block.Contains(was) }) {
			addr = was
		}
		used[was] = used[was] || time.Now().Before(d.kept.until)
	}
	if !addr.IsValid() {
		addr = d.nextInBlocks(blocks, used)
	}
	if !addr.IsValid() {
		addr = d.nextInBlocks(blocks, d.addresses())
	}
	delete(d.kept.owners, addr)
	return addr
}

// keep persists a network's address, if it lies in one of the node's address blocks.
func (d *Driver) keep(id string, addr netip.Addr) {
	if d.kept.dir == "" || id == trialID || !d.lease().contains(addr) {
		return
	}
	err := durable.MkdirAll(d.kept.dir, 0o700)
	if err == nil {
		err = durable.WriteFile(filepath.Join(d.kept.dir, addr.String()), []byte(id), 0o600)
	}
	if err != nil {
		d.log.Warn("cannot record a network's address: after a boot it may get another", "network", id, "error", err)
	}
}

// forget gives up the addresses of a network that is removed.
func (d *Driver) forget(r *record) {
	if d.kept.dir == "" || r == nil {
		return
	}
	for _, addr := range []netip.Addr{r.Address, r.Alias} {
		if addr.IsValid() {
			_ = os.Remove(filepath.Join(d.kept.dir, addr.String())) // a leftover file only reserves its address briefly after the next boot
		}
	}
}
