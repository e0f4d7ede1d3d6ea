package client

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
)

const (
	// Files are counted again once the free space has changed by 1/stepShare, or after countEvery.
	stepShare  = 8
	countEvery = 30 * time.Minute
	// reactionTime is how long it may take to notice a writer and to stop it, without the time for counting its files.
	reactionTime = 5 * time.Second
)

// counted is the size of a directory. If the count was cut short, it is partial, and says nothing about growth.
type counted struct {
	bytes   int64
	partial bool
}

// census has the sizes of directories on one disk, by ID, and the disk's space just after they were counted.
type census struct {
	sizes map[string]counted
	disk  amount
	at    time.Time
	took  time.Duration
}

// outdated reports whether the files should be counted again. While the disk has room, counting takes at most a fifth of the time.
func (c census) outdated(disk amount, now time.Time) bool {
	step := max(disk.free/stepShare, disk.limit()/(2*stepShare))
	moved := max(disk.free, c.disk.free)-min(disk.free, c.disk.free) >= step
	rested := disk.low() || now.Sub(c.at) >= 4*c.took
	return c.sizes == nil || rested && (moved || now.Sub(c.at) >= countEvery)
}

// growth is the difference between two censuses.
type growth struct {
	largest, fastest    string // IDs; fastest is "" if nothing has grown
	largestBytes, grown int64
	during              time.Duration
	// fullAt is when the disk will be full if it goes on like this, or zero if it is not filling up.
	fullAt time.Time
	// isCause is set if the directories have taken most of the space that the disk has lost, and the fastest a noticeable part.
	isCause bool
	// urgent is set if the fastest must be stopped now, to keep the disk from filling up.
	urgent bool
}

// since compares a census with the one before. free is the disk's free space just before the new count.
func (c census) since(before census, free uint64) (g growth) {
	g.during = c.at.Sub(before.at)
	var total int64
	for id, size := range c.sizes {
		if size.bytes > g.largestBytes {
			g.largest, g.largestBytes = id, size.bytes
		}
		if before.sizes == nil || size.partial || before.sizes[id].partial {
			continue
		}
		grown := size.bytes - before.sizes[id].bytes
		total += grown
		if grown > g.grown {
			g.fastest, g.grown = id, grown
		}
	}
	for id, size := range before.sizes {
		if _, remains := c.sizes[id]; !remains { // its files may have passed to another
			total -= size.bytes
		}
	}
	lost := int64(before.disk.free) - int64(free)
	if before.sizes == nil || lost <= 0 {
		return g
	}
	const never = 365 * 24 * time.Hour
	left := time.Duration(min(float64(c.disk.free)/float64(lost)*float64(g.during), float64(never)))
	if left < never {
		g.fullAt = c.at.Add(left)
	}
	lastBytes := c.disk.limit() / stepShare
	g.isCause = 2*total >= lost && g.grown >= int64(lastBytes/4)
	fillsFast := c.disk.low() && left < reactionTime+c.took
	g.urgent = g.isCause && (fillsFast || c.disk.free < lastBytes)
	return g
}

// ofVolumes describes the growth of volumes, in the form that alert.NameVolumes expects. It is "" if there are none.
func (g growth) ofVolumes(stopped bool) string {
	if g.largest == "" {
		return ""
	}
	text := fmt.Sprintf("The largest is volume %s with %s", g.largest, humanize.IBytes(uint64(g.largestBytes)))
	if g.fastest != "" {
		text += fmt.Sprintf(", the fastest-growing volume %s with %s more in %s",
			g.fastest, humanize.IBytes(uint64(g.grown)), max(g.during.Round(time.Second), time.Second))
	}
	if !g.fullAt.IsZero() {
		text += ". At this rate no space is left at " + g.fullAt.UTC().Format("2006-01-02 15:04 MST")
	}
	if stopped {
		text += ", so the node has stopped the tasks that write to it"
	}
	return text
}
