package client

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	// pressureInterval is how often the free space of the disks is checked. Each check is one system call.
	pressureInterval = 2 * time.Second
	// A disk that a writer of fastWriter bytes a second could fill meanwhile is checked more often, up to once in lowInterval.
	fastWriter  = 1 << 30
	fastCreator = 100_000 // files a second
	lowInterval = 100 * time.Millisecond
	// evictPause is the least time between two measurements of the allocations' files.
	evictPause = 5 * time.Second
	// A disk counts as full when less than 1/fullShare of it is free. It is never full while ampleBytes or ampleInodes remain,
	// because 5 % of a large disk is plenty.
	fullShare   = 20
	ampleBytes  = 10 << 30
	ampleInodes = 500_000
)

// amount is the free and the total amount of bytes or inodes. A file system without a limit has no total.
type amount struct{ free, total, ample uint64 }

func (r amount) limit() uint64 { return min(r.total/fullShare, r.ample) }

func (r amount) short() bool { return r.free < r.limit() }

// low reports whether the disk is about to be full.
func (r amount) low() bool { return r.free < r.lowLimit() }

// lowLimit has a margin above limit, which is a share of a small disk, and fixed for a large one.
func (r amount) lowLimit() uint64 { return r.limit() + min(r.limit(), r.ample/5) }

// roomy is the free amount from which the writers that were stopped start again.
func (r amount) roomy() uint64 { return r.lowLimit() + r.limit()/5 }

// recovered reports whether a full disk has enough free space again. It requires a fifth more than the limit, so that
// the condition does not flap.
func (r amount) recovered() bool { return r.free >= r.limit()+r.limit()/5 }

// space is the free bytes and inodes of a file system.
type space struct{ bytes, inodes amount }

func (s space) short() bool { return s.bytes.short() || s.inodes.short() }

func (s space) recovered() bool { return s.bytes.recovered() && s.inodes.recovered() }

func readSpace(dir string) (space, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return space{
		bytes:  amount{free: s.Bavail * uint64(s.Bsize), total: s.Blocks * uint64(s.Bsize), ample: ampleBytes},
		inodes: amount{free: s.Ffree, total: s.Files, ample: ampleInodes},
	}, err
}

// spaceOf returns the space that tasks may use on the disk of dir. It excludes the reserve that a server releases
// when the disk fills up, which would otherwise make a full disk look recovered.
func (c *Client) spaceOf(dir string) (space, error) {
	s, err := readSpace(dir)
	if err == nil && c.cfg.ServerReserve != nil {
		if serverDir, released := c.cfg.ServerReserve(); released > 0 && sameDisk(dir, serverDir) {
			s.bytes.free -= min(s.bytes.free, released)
		}
	}
	return s, err
}

func sameDisk(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// problem returns a message if the disk of dir is full, and otherwise "". The message has no changing numbers, because each new
// message causes a write to the Raft log.
func (s space) problem(dir string, wasFull bool) string {
	const remedy = "free space there, or make the disk larger"
	switch {
	case s.bytes.short() || wasFull && !s.bytes.recovered():
		return fmt.Sprintf("the disk of %s is full (less than %s of %s is free): %s",
			dir, humanize.IBytes(s.bytes.limit()), humanize.IBytes(s.bytes.total), remedy)
	case s.inodes.short() || wasFull && !s.inodes.recovered():
		return fmt.Sprintf("the disk of %s is full (fewer than %d of its %d inodes are free): remove files there", dir, s.inodes.limit(), s.inodes.total)
	}
	return ""
}

// DiskProblem says which disk of the node is full; "" if none is.
func (c *Client) DiskProblem() string {
	if problem := c.diskProblem.Load(); problem != nil {
		return *problem
	}
	return ""
}

// checkDisks updates DiskProblem, and reports whether it has changed.
func (c *Client) checkDisks() bool {
	was := c.DiskProblem()
	now := ""
	for _, dir := range []string{c.cfg.AllocDir, c.cfg.StateDir, c.cfg.ImageDir} {
		if s, err := c.spaceOf(dir); err == nil && now == "" { // the images' directory may not exist yet
			now = s.problem(dir, was != "")
		}
	}
	if now == was {
		return false
	}
	c.diskProblem.Store(&now)
	if now != "" {
		c.log.Error("the node takes no new work: " + now)
	} else {
		c.log.Info("the disk has room again, and the node takes new work")
	}
	return true
}

// watchPressure reports a full disk to the servers, stops whoever fills it, and frees space, until ctx ends.
func (c *Client) watchPressure(ctx context.Context) error {
	w := &writers{Client: c}
	var relieveAt time.Time
	for wake.Sleep(ctx, min(c.checkPause(c.cfg.AllocDir), c.checkPause(c.cfg.VolumesDir))) {
		c.written.Trim(time.Now()) // these two come first, so that they never make the disk count as full
		c.pastLogs.Trim()
		if c.checkDisks() || c.written.Keys() != c.Node().Attributes[apps.AttrWritten] {
			c.describe()
		}
		w.checkAllocs(ctx)
		w.checkWrittenVolumes(ctx)
		if began := time.Now(); began.After(relieveAt) && c.relieve(ctx, w.blamesVolume()) {
			relieveAt = time.Now().Add(max(evictPause, 4*time.Since(began))) // scale the pause with the measuring time, which is long with many files
		}
	}
	return nil
}

// checkPause returns how long the disk of dir may go unchecked.
func (c *Client) checkPause(dir string) time.Duration {
	s, err := c.spaceOf(dir)
	if err != nil {
		return pressureInterval
	}
	return s.checkPause()
}

func (s space) checkPause() time.Duration {
	seconds := (float64(s.bytes.free) - float64(s.bytes.lowLimit())) / fastWriter
	if s.inodes.total > 0 {
		seconds = min(seconds, (float64(s.inodes.free)-float64(s.inodes.lowLimit()))/fastCreator)
	}
	return max(time.Duration(min(seconds, pressureInterval.Seconds())*float64(time.Second)), lowInterval)
}

// relieve frees space on a full disk. It removes the cache of builds and ended allocations first. Unless a volume is the cause, it then
// evicts the allocation that is furthest over its ephemeral_disk. It reports whether the disk was full even after the first step.
func (c *Client) relieve(ctx context.Context, blamesVolume bool) bool {
	full := func() (space, bool) {
		s, err := c.spaceOf(c.cfg.AllocDir)
		return s, err == nil && s.short()
	}
	if _, is := full(); !is {
		return false
	}
	c.emptyBuildCache()
	c.gc.Look(ctx)
	s, is := full()
	if is && !blamesVolume {
		c.allocs.EvictLargest(ctx, s.inodes.short())
	}
	return is
}
