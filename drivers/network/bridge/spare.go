package bridge

import (
	"errors"
	"time"
)

// spareTime is how long the bridge, its rules and the name server outlive the last network. A container is often followed by
// another at once, as in an update or a series of batch jobs, and setting them up takes a fifth of its start.
const spareTime = 3 * time.Second

// spare keeps the shared setup for a while, although the network n is about to be removed. It does not keep a bridge
// of an earlier configuration, which a series of containers could otherwise keep forever.
func (d *Driver) spare(n *network) {
	if used, c := d.used(), d.settings(); used.Bridge != c.bridge || used.Subnet != c.subnet {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.spareFor > 0 && n.id != trialID && n.record != nil && !n.record.Isolated {
		d.sparedAt = time.Now()
	}
}

// endSpare removes the spared setup when its time is up, or early, unless a network needs it.
func (d *Driver) endSpare(early bool) {
	d.mu.Lock()
	over := !d.sparedAt.IsZero() && (early || time.Since(d.sparedAt) >= d.spareFor)
	if over {
		d.sparedAt = time.Time{}
	}
	d.mu.Unlock()
	if !over {
		return
	}
	if err := d.dropUnused(); err != nil {
		d.log.Error("cannot remove the unused bridge", "error", err)
	}
}

// dropUnused removes the parts of the shared setup that no network needs.
func (d *Driver) dropUnused() error { return errors.Join(d.enforce(), d.tearDown(), d.serve()) }
