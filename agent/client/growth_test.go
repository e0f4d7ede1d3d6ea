package client

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/allocdir"
)

// gigabytes is the census of a disk of 20 GiB, which counts as full below 1 GiB. All figures are in MiB.
func gigabytes(second int, free uint64, sizes map[string]int64) census {
	c := census{sizes: map[string]counted{}, disk: space{bytes: amount{free << 20, 20 << 30, ampleBytes}}, at: time.Unix(int64(second), 0)}
	for id, size := range sizes {
		c.sizes[id] = counted{Usage: allocdir.Usage{Bytes: max(size, -size) << 20}, partial: size < 0}
	}
	return c
}

func TestWhoMustBeStopped(t *testing.T) {
	type sizes = map[string]int64
	for _, c := range []struct {
		name        string
		before, now census
		want        string
	}{
		{"a fast writer beside a larger database", gigabytes(0, 2500, sizes{"db": 9000, "w": 0}), gigabytes(1, 1500, sizes{"db": 9010, "w": 990}), "w"},
		{"a new volume takes all at once", gigabytes(0, 9000, sizes{"db": 9000}), gigabytes(900, 0, sizes{"db": 9000, "w": 9000}), "w"},
		{"a burst on a roomy disk", gigabytes(0, 18000, sizes{"w": 0}), gigabytes(1, 4000, sizes{"w": 14000}), ""},
		{"a slow writer has time left", gigabytes(0, 900, sizes{"w": 0}), gigabytes(60, 800, sizes{"w": 100}), ""},
		{"a slow writer takes the last bytes", gigabytes(0, 200, sizes{"w": 0}), gigabytes(60, 100, sizes{"w": 100}), "w"},
		{"something else fills the disk", gigabytes(0, 2000, sizes{"db": 9000}), gigabytes(1, 0, sizes{"db": 9100}), ""},
		{"a trickle on a disk that was full", gigabytes(0, 2, sizes{"db": 9000}), gigabytes(1800, 0, sizes{"db": 9002}), ""},
		{"files have passed to a successor", gigabytes(0, 500, sizes{"old": 9000}), gigabytes(1, 0, sizes{"new": 9000}), ""},
		{"the earlier count was cut short", gigabytes(0, 500, sizes{"db": -10}), gigabytes(1, 0, sizes{"db": 9000}), ""},
		{"the first count", census{}, gigabytes(1, 0, sizes{"db": 9000}), ""},
	} {
		g, got := c.now.since(c.before, c.now.disk), ""
		if g.urgent {
			got = g.fastest
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q: %+v", c.name, got, c.want, g)
		}
	}
}

func TestReportOnVolumes(t *testing.T) {
	before, now := gigabytes(0, 1000, map[string]int64{"db": 9216}), gigabytes(60, 900, map[string]int64{"db": 9216, "w": 100})
	const want = "The largest is volume db with 9.0 GiB, the fastest-growing volume w with 100 MiB more in 1m0s. " +
		"At this rate no space is left at 1970-01-01 00:10 UTC"
	if got := now.since(before, now.disk).ofVolumes(false); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A writer makes empty files on a disk with 200,000 inodes, and goes on while they are counted.
func TestCreatorOfFilesIsStoppedInTime(t *testing.T) {
	const inodes = 200_000
	for _, c := range []struct{ madePerSecond, countedPerSecond float64 }{{500, 200_000}, {17_000, 200_000}, {17_000, 80_000}, {50_000, 200_000}} {
		var last census
		var g growth
		start := time.Unix(0, 0)
		now := start
		files := func() int64 { return min(int64(now.Sub(start).Seconds()*c.madePerSecond), inodes) }
		disk := func() space {
			return space{amount{2 << 30, 3 << 30, ampleBytes}, amount{uint64(inodes - files()), inodes, ampleInodes}}
		}
		for ; !g.urgent && files() < inodes; now = now.Add(disk().checkPause()) {
			if began := disk(); last.outdated(began, now) {
				next := census{sizes: map[string]counted{"w": {Usage: allocdir.Usage{Inodes: files()}}, "db": {Usage: allocdir.Usage{Bytes: 1 << 30}}}}
				next.took = time.Duration(float64(files()) / c.countedPerSecond * float64(time.Second))
				now = now.Add(next.took)
				next.at, next.disk = now, disk()
				g, last = next.since(last, began), next
			}
		}
		if free := last.disk.inodes.free; !g.urgent || g.fastest != "w" || g.resource != diskInodes || float64(free) < c.madePerSecond/4 || free > inodes/3 {
			t.Errorf("%+v: %+v with %d free inodes", c, g, free)
		}
	}
}
