package client

import (
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/client/allocdir"
)

const (
	// Files are counted again once the free space has changed by 1/stepShare, or after countEvery.
	stepShare  = 8
	countEvery = 30 * time.Minute
	// reactionTime is how long it may take to notice a writer and to stop it, without the time for counting its files.
	reactionTime = 5 * time.Second
)

// resource is what a disk can run out of.
type resource int

const (
	diskBytes resource = iota
	diskInodes
)

var resources = []resource{diskBytes, diskInodes}

func (r resource) of(s space) amount {
	if r == diskInodes {
		return s.inodes
	}
	return s.bytes
}

func (r resource) usedBy(c counted) int64 {
	if r == diskInodes {
		return c.Inodes
	}
	return c.Bytes
}

func (r resource) format(n int64) string {
	if r == diskInodes {
		return humanize.Comma(n) + " inodes"
	}
	return humanize.IBytes(uint64(n))
}

// counted is the size of a directory. If the count was cut short, it is partial, and says nothing about growth.
type counted struct {
	allocdir.Usage
	partial bool
}

// census has the sizes of directories on one disk, by ID, and the disk's space just after they were counted.
type census struct {
	sizes map[string]counted
	disk  space
	at    time.Time
	took  time.Duration
}

// outdated reports whether the files should be counted again. While the disk has room, counting takes at most a fifth of the time.
func (c census) outdated(disk space, now time.Time) bool {
	age := now.Sub(c.at)
	return c.sizes == nil || slices.ContainsFunc(resources, func(r resource) bool {
		was, is := r.of(c.disk), r.of(disk)
		step := max(is.free/stepShare, is.limit()/(2*stepShare), 1)
		moved := max(is.free, was.free)-min(is.free, was.free) >= step
		// A count that begins when the disk is low can end too late, if a writer makes files about as fast as they are counted.
		rested := is.lowAfter(2*c.took, int64(was.free)-int64(is.free), age) || age >= 4*c.took
		return rested && (moved || age >= countEvery)
	})
}

// lowAfter reports whether the disk will be low after a time, if it goes on losing as much as it has lost during another.
func (r amount) lowAfter(ahead time.Duration, lost int64, during time.Duration) bool {
	expected := float64(max(lost, 0)) * float64(ahead) / float64(max(during, 1))
	r.free -= uint64(min(expected, float64(r.free)))
	return r.low()
}

// growth is the difference between two censuses.
type growth struct {
	resource           resource
	largest, fastest   string // IDs; fastest is "" if nothing has grown
	largestSize, grown int64
	during             time.Duration
	// fullAt is when the disk will be full if it goes on like this, or zero if it is not filling up.
	fullAt time.Time
	// isCause is set if the directories have taken most of the space that the disk has lost, and the fastest a noticeable part.
	isCause bool
	// urgent is set if the fastest must be stopped now, to keep the disk from filling up.
	urgent bool
}

// since compares a census with the one before, in bytes unless the inodes are what runs out. began is the disk's space just
// before the new count.
func (c census) since(before census, began space) growth {
	bytes, inodes := c.growthOf(diskBytes, before, began), c.growthOf(diskInodes, before, began)
	onlyInodesLow := c.disk.inodes.low() && !c.disk.bytes.low()
	if !bytes.urgent && (inodes.urgent || onlyInodesLow) {
		return inodes
	}
	return bytes
}

func (c census) growthOf(r resource, before census, began space) growth {
	g, disk := growth{resource: r, during: c.at.Sub(before.at)}, r.of(c.disk)
	var total int64
	for id, size := range c.sizes {
		if r.usedBy(size) > g.largestSize {
			g.largest, g.largestSize = id, r.usedBy(size)
		}
		if before.sizes == nil || size.partial || before.sizes[id].partial {
			continue
		}
		grown := r.usedBy(size) - r.usedBy(before.sizes[id])
		total += grown
		if grown > g.grown {
			g.fastest, g.grown = id, grown
		}
	}
	for id, size := range before.sizes {
		if _, remains := c.sizes[id]; !remains { // its files may have passed to another
			total -= r.usedBy(size)
		}
	}
	lost := int64(r.of(before.disk).free) - int64(r.of(began).free)
	if before.sizes == nil || lost <= 0 {
		return g
	}
	const never = 365 * 24 * time.Hour
	left := time.Duration(min(float64(disk.free)/float64(lost)*float64(g.during), float64(never)))
	if left < never {
		g.fullAt = c.at.Add(left)
	}
	last := disk.limit() / stepShare
	g.isCause = 2*total >= lost && g.grown >= int64(last/4)
	fillsFast := disk.lowAfter(c.took, lost, g.during-c.took) && left < reactionTime+c.took
	g.urgent = g.isCause && (fillsFast || disk.free < last)
	return g
}

// ofVolumes describes the growth of volumes, in the form that alert.NameVolumes expects. It is "" if there are none.
func (g growth) ofVolumes(stopped bool) string {
	if g.largest == "" {
		return ""
	}
	text := fmt.Sprintf("The largest is volume %s with %s", g.largest, g.resource.format(g.largestSize))
	if g.fastest != "" {
		text += fmt.Sprintf(", the fastest-growing volume %s with %s more in %s",
			g.fastest, g.resource.format(g.grown), max(g.during.Round(time.Second), time.Second))
	}
	if !g.fullAt.IsZero() {
		text += ". At this rate no space is left at " + g.fullAt.UTC().Format("2006-01-02 15:04 MST")
	}
	if stopped {
		text += ", so the node has stopped the tasks that write to it"
	}
	return text
}
