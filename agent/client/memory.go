package client

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	memoryInterval = 2 * time.Second
	// reserveInterval is how long a new task's reservation may lack its full protection.
	reserveInterval = 5 * time.Second
	// A node is short of memory while less than a twentieth of it is available, and less than ampleMemory.
	shortShare  = 20
	ampleMemory = 256 << 20
	// It takes so many readings in a row to begin a shortage, and to end one.
	readingsUntilShort, readingsUntilRecovered = 5, 15
)

// memoryWatch decides from successive readings whether the node is short of memory.
type memoryWatch struct {
	problem  string
	contrary int // readings in a row that speak against the present verdict
}

// observe takes a reading in bytes, and reports whether it changes the verdict. A shortage ends only at twice its threshold, so that it
// does not flap. The text has no changing numbers, because each new one is a write to the Raft log.
func (w *memoryWatch) observe(available, total uint64) (changed bool) {
	threshold := min(total/shortShare, ampleMemory)
	contrary, needed := available < threshold, readingsUntilShort
	if w.problem != "" {
		contrary, needed = available >= 2*threshold, readingsUntilRecovered
	}
	w.contrary++
	if !contrary {
		w.contrary = 0
	}
	switch {
	case w.contrary < needed:
		return false
	case w.problem != "":
		*w = memoryWatch{}
	default:
		*w = memoryWatch{problem: fmt.Sprintf("it is short of memory (less than %s of %s is available): "+
			"stop something there, and have its tasks reserve what they use", humanize.IBytes(threshold), humanize.IBytes(total))}
	}
	return true
}

// availableMemory reads /proc/meminfo and the statistics of ZFS, which may be empty. The kernel counts the page cache as available, but not
// the cache of ZFS, which shrinks just as well.
func availableMemory(meminfo, arcstats string) (available, total uint64) {
	field := func(text, name string, column int) uint64 {
		for line := range strings.Lines(text) {
			if fields := strings.Fields(line); len(fields) > column && fields[0] == name {
				n, _ := strconv.ParseUint(fields[column], 10, 64)
				return n
			}
		}
		return 0
	}
	cache := field(arcstats, "size", 2)
	cache -= min(cache, field(arcstats, "c_min", 2))
	return field(meminfo, "MemAvailable:", 1)<<10 + cache, field(meminfo, "MemTotal:", 1) << 10
}

// keepReservations has the kernel protect the memory that tasks have reserved, until ctx ends.
func (c *Client) keepReservations(ctx context.Context) error {
	tree, failing := cgroup.Detect(), false
	wake.Every(ctx, reserveInterval, func() {
		err := tree.ShareReservations()
		if err != nil && !failing {
			c.log.Warn("tasks with memory_max may lose the memory that they have reserved", "error", err)
		}
		failing = err != nil
	})
	return nil
}

// watchMemory keeps the node's description up to date on a shortage of memory, until ctx ends.
func (c *Client) watchMemory(ctx context.Context) error {
	var w memoryWatch
	for wake.Sleep(ctx, memoryInterval) {
		meminfo, _ := os.ReadFile("/proc/meminfo") // without it the threshold is 0, and the node is never short
		arcstats, _ := os.ReadFile("/proc/spl/kstat/zfs/arcstats")
		if !w.observe(availableMemory(string(meminfo), string(arcstats))) {
			continue
		}
		if w.problem != "" {
			c.log.Error("the node takes no new work: " + w.problem)
		} else {
			c.log.Info("the node has enough memory again, and takes new work")
		}
		c.memoryProblem.Store(new(w.problem))
		c.describe()
	}
	return nil
}
