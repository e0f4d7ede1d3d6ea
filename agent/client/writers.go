package client

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/model"
)

const (
	// countPatience limits the time for counting one directory, so that one with millions of files does not hide the others.
	countPatience = 3 * time.Second
	// reportPause is the least time between two changes of the report on volumes, because each is a write to the Raft log.
	reportPause = time.Minute
)

// writers finds the allocation or volume that fills a disk, and stops its tasks.
type writers struct {
	*Client
	ofAllocs, ofVolumes census
	// volumesGrow is set if volumes are what has last taken the space.
	volumesGrow bool
	// hasHeld is set from the stop of a volume's writers until the disk has room. They may be gone sooner, and after the agent's
	// start nothing else says that a volume is the cause.
	hasHeld bool
	// resumeAt is the free amount that the stopped writers wait for. It is above roomy if they were stopped early.
	resumeAt   [diskInodes + 1]uint64
	report     string
	reportedAt time.Time
}

// recount renews a census of directories on the disk of dir, if it is outdated.
func (w *writers) recount(c *census, dir string, count func() map[string]counted) (g growth, renewed bool) {
	began := time.Now()
	before, err := w.spaceOf(dir)
	if err != nil || !c.outdated(before, began) {
		return g, false
	}
	next := census{sizes: count(), at: time.Now(), took: time.Since(began)}
	after, err := w.spaceOf(dir)
	if err != nil {
		return g, false
	}
	next.disk = after
	g, *c = next.since(*c, before), next
	return g, true
}

func countWithin(ctx context.Context, count func(context.Context) (allocdir.Usage, error)) counted {
	ctx, cancel := context.WithTimeout(ctx, countPatience)
	defer cancel()
	used, err := count(ctx)
	return counted{used, err != nil}
}

// checkAllocs evicts the allocation that fills the disk, if it is over its ephemeral_disk.
func (w *writers) checkAllocs(ctx context.Context) {
	g, _ := w.recount(&w.ofAllocs, w.cfg.AllocDir, func() map[string]counted {
		sizes := map[string]counted{}
		for _, r := range w.allocs.All() {
			sizes[r.Assigned().Alloc.ID] = countWithin(ctx, r.DiskUsed)
		}
		return sizes
	})
	if r, err := w.allocs.Get(g.fastest); err == nil && g.urgent {
		r.EvictIfOver(ctx, w.ofAllocs.sizes[g.fastest].Usage, g.resource == diskInodes)
	}
}

// countVolumes returns the sizes of the volumes that Steppe keeps on this node.
func (w *writers) countVolumes(ctx context.Context) map[string]counted {
	sizes := map[string]counted{}
	entries, _ := os.ReadDir(w.cfg.VolumesDir) // the directory does not exist until the first volume is made
	for _, e := range entries {
		if uuid.Validate(e.Name()) != nil {
			continue
		}
		dir := (&model.HostVolume{ID: e.Name()}).PathIn(w.cfg.VolumesDir) // without the copies beside it, which are not its tasks' doing
		if _, err := os.Stat(dir); err != nil {                           // it has a size, and is an image
			dir = filepath.Dir(dir)
		}
		sizes[e.Name()] = countWithin(ctx, func(ctx context.Context) (allocdir.Usage, error) { return allocdir.UsageOf(ctx, dir) })
	}
	return sizes
}

// volumesDisk returns a directory on the disk that has the volumes, or will have the first one.
func (c *Client) volumesDisk() string {
	if _, err := os.Stat(c.cfg.VolumesDir); err != nil {
		return filepath.Dir(c.cfg.VolumesDir)
	}
	return c.cfg.VolumesDir
}

// checkWrittenVolumes stops the writers of the volume that fills the disk, and lets them start again once there is room.
func (w *writers) checkWrittenVolumes(ctx context.Context) {
	dir, held := w.volumesDisk(), w.holdsAny()
	g, renewed := w.recount(&w.ofVolumes, dir, func() map[string]counted { return w.countVolumes(ctx) })
	s, err := w.spaceOf(dir)
	if err != nil {
		return
	}
	stopped := g.urgent && w.holdWriters(g, s)
	if stopped { // that may be enough to let them start again
		w.emptyBuildCache()
		w.gc.Look(ctx)
	}
	if renewed {
		w.volumesGrow = g.isCause
	}
	if stopped || renewed && (!held || w.report == "") { // while tasks are stopped, the report says why
		w.report = g.ofVolumes(stopped || held)
	}
	w.hasHeld = held || stopped || w.hasHeld && !s.recovered()
	if !held && !stopped {
		clear(w.resumeAt[:])
	}
	if held && w.hasRoom(s) {
		for _, r := range w.allocs.All() {
			r.ReleaseDiskHold()
		}
	}
	was, now := w.volumeGrowth(), ""
	full := s.short() || was != "" && !s.recovered()
	if full || w.holdsAny() {
		now = w.report
	}
	isNews := stopped || was == "" || now == ""
	if now != was && (isNews || time.Since(w.reportedAt) >= reportPause) {
		w.reportedAt = time.Now()
		w.growth.Store(&now)
		w.describe()
	}
}

// holdWriters stops the allocations that may write to the fastest-growing volume, and reports whether there are any.
func (w *writers) holdWriters(g growth, s space) (stopped bool) {
	disk := g.resource.of(s)
	w.resumeAt[g.resource] = max(disk.roomy(), disk.free+disk.limit()/5)
	for _, r := range w.allocs.All() {
		for _, claim := range r.Assigned().Alloc.Volumes {
			if claim.ID != g.fastest || claim.ReadOnly || claim.SizeMB > 0 { // a volume with a size has taken its space in advance
				continue
			}
			why := fmt.Sprintf("its volume %q fills the node's disk. It starts again when %s are free there, or with steppe alloc restart",
				claim.Name, g.resource.format(int64(w.resumeAt[g.resource])))
			stopped = r.HoldForDisk(why) || stopped
		}
	}
	return stopped
}

// hasRoom reports whether the stopped writers may start again.
func (w *writers) hasRoom(s space) bool {
	return !slices.ContainsFunc(resources, func(r resource) bool { return r.of(s).free < max(r.of(s).roomy(), w.resumeAt[r]) })
}

func (w *writers) holdsAny() bool {
	return slices.ContainsFunc(w.allocs.All(), (*alloc.Runner).HeldForDisk)
}

// blamesVolume reports whether a volume, and so no allocation's directory, has filled the disk of those directories.
func (w *writers) blamesVolume() bool {
	return (w.volumesGrow || w.hasHeld) && sameDisk(w.cfg.AllocDir, w.cfg.VolumesDir)
}

// volumeGrowth returns the value of alert.AttrVolumeGrowth.
func (c *Client) volumeGrowth() string {
	if text := c.growth.Load(); text != nil {
		return *text
	}
	return ""
}
