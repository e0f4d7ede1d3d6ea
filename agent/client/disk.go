package client

import (
	"context"
	"maps"
	"time"

	"github.com/steppe-project/steppe/agent/client/fingerprint"
)

const (
	// diskFirst is the delay before the disk's capacity is first measured. diskInterval is the least time between
	// measurements while the disk is filling up.
	diskFirst    = 5 * time.Second
	diskInterval = 30 * time.Second
	// diskPatience limits the time for adding up the files of tasks.
	diskPatience = 10 * time.Second
	// diskChange sets the smallest change in capacity worth reporting: 1/diskChange of the disk.
	diskChange = 20
)

// watchDisk keeps the disk capacity and the missing volumes in the node's description up to date. If the disk cannot be read,
// the last value stays.
func (c *Client) watchDisk(ctx context.Context) error {
	timer := time.NewTimer(diskFirst)
	defer timer.Stop()
	var counted fingerprint.Disk
	var countedAt time.Time
	for ; ; timer.Reset(pressureInterval) {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return nil
		}
		c.checkVolumes()
		d, err := fingerprint.ReadDisk(c.machine, 0)
		if err != nil || !needsCount(d, counted, time.Since(countedAt)) {
			continue
		}
		if d, err = fingerprint.ReadDisk(c.machine, diskPatience); err == nil {
			counted = d
			countedAt = time.Now()
			c.description.disk(d)
		}
	}
}

// needsCount reports whether the free space has changed enough to measure the capacity again, which is slow. Freed
// space is measured at once, because work may be waiting for it.
func needsCount(now, counted fingerprint.Disk, age time.Duration) bool {
	if counted.Total == 0 {
		return true
	}
	return differs(now.Free, counted.Free, now.Total) && (now.Free > counted.Free || age >= diskInterval)
}

func differs(a, b, total uint64) bool { return max(a, b)-min(a, b) > total/diskChange }

// disk updates the node's disk capacity, if it has changed significantly.
func (b *nodeDescription) disk(d fingerprint.Disk) {
	b.mu.Lock()
	defer b.mu.Unlock()
	have := b.node.NodeResources.Disk.DiskMB
	if !differs(uint64(max(0, have))<<20, uint64(d.CapacityMB())<<20, d.Total) {
		return
	}
	r := *b.node.NodeResources
	r.Disk.DiskMB = d.CapacityMB()
	base, next := *b.base, *b.node
	base.NodeResources, next.NodeResources = &r, &r
	base.Attributes, next.Attributes = maps.Clone(base.Attributes), maps.Clone(next.Attributes)
	maps.Copy(base.Attributes, d.Attributes())
	maps.Copy(next.Attributes, d.Attributes())
	b.base = &base
	b.replace(&next)
}
