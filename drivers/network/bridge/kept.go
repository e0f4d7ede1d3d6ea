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
// Its directory has a file for each address, which holds the network's ID.
type kept struct {
	dir string // if empty, nothing is persisted
	// owners has the addresses of networks that did not exist when this process began. It is guarded by Driver.mu.
	owners map[netip.Addr]string
	until  time.Time
}

// loadKept reads the addresses whose networks are missing. It is called after load.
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

// addressFor returns the address of the blocks that a network had before a boot, or else a free one, or the zero Addr.
// The caller holds d.mu.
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
