package alloc

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

const (
	// inodeBytes is the minimum size that each file counts as while the disk is short of inodes.
	inodeBytes = 4 << 10
	// evictPatience limits the wait for an evicted allocation to end. If it takes longer, the next disk check
	// removes its files.
	evictPatience = time.Minute
	// urgentKillTimeout replaces the kill_timeout of a task that fills the disk, because it may go on writing meanwhile.
	urgentKillTimeout = 100 * time.Millisecond
)

// EvictLargest fails the allocation that is furthest over its ephemeral_disk, and removes its directory. It does
// nothing if all are within their size. Set inodes if the disk is short of inodes rather than of bytes.
func (s *Set) EvictLargest(ctx context.Context, inodes bool) {
	var largest *Runner
	var most int64
	var usage allocdir.Usage
	for _, r := range s.All() {
		size := r.diskSize()
		if size <= 0 || !r.EndedAt().IsZero() && !r.evicted.Load() {
			continue
		}
		used, err := r.DiskUsed(ctx)
		if err != nil && ctx.Err() == nil {
			r.log.Warn("cannot count what the allocation uses of the full disk", "error", err)
		}
		if excess := charge(used, inodes) - size; err == nil && excess > most {
			largest, most, usage = r, excess, used
		}
	}
	if largest != nil {
		largest.evict(ctx, usage)
	}
}

// charge returns the bytes that count against an ephemeral_disk. Set inodes if the disk is short of those.
func charge(used allocdir.Usage, inodes bool) int64 {
	if inodes {
		return max(used.Bytes, used.Inodes*inodeBytes)
	}
	return used.Bytes
}

// EvictIfOver fails a live allocation and removes its directory, if what it uses exceeds its ephemeral_disk.
func (r *Runner) EvictIfOver(ctx context.Context, used allocdir.Usage, inodes bool) {
	if size := r.diskSize(); size > 0 && charge(used, inodes) > size && r.EndedAt().IsZero() {
		r.evict(ctx, used)
	}
}

// HoldForDisk suspends a live allocation whose volume fills the disk, until ReleaseDiskHold or Restart, and reports whether it
// does. The reason completes the sentence "Stopping while ...". A PostgreSQL server that the node tends is left running, because
// it must notice the full disk itself to hand over to its replica.
func (r *Runner) HoldForDisk(reason string) bool {
	if r.database != nil || !r.EndedAt().IsZero() {
		return false
	}
	if !r.diskHold.Swap(true) {
		r.log.Error("stopping the allocation while "+reason, "name", r.Assigned().Alloc.Name)
		r.post(event{task: -1, apply: func() { r.announce(reason, standing.DiskHold) }})
	}
	return true
}

// HeldForDisk reports whether HoldForDisk keeps the tasks from running.
func (r *Runner) HeldForDisk() bool { return r.diskHold.Load() && r.EndedAt().IsZero() }

// ReleaseDiskHold lets the tasks that HoldForDisk has stopped start again.
func (r *Runner) ReleaseDiskHold() {
	if r.diskHold.Swap(false) {
		r.post(event{task: -1})
	}
}

// DiskUsed returns what the allocation's files occupy, including deleted ones that its processes hold open.
func (r *Runner) DiskUsed(ctx context.Context) (allocdir.Usage, error) {
	used, err := r.dir.Usage(ctx)
	if err != nil || r.deps.Processes == nil {
		return used, err
	}
	var pids []int
	for _, t := range groupOf(r.Assigned()).Tasks {
		pids = append(pids, r.deps.Processes(r.id, t.Name)...)
	}
	held, err := r.dir.Held(ctx, pids)
	return used.Plus(held), err
}

// diskSize is the group's ephemeral_disk in bytes.
func (r *Runner) diskSize() int64 {
	if disk := groupOf(r.Assigned()).EphemeralDisk; disk != nil {
		return int64(disk.SizeMB) << 20
	}
	return 0
}

func (r *Runner) evict(ctx context.Context, used allocdir.Usage) {
	// Its end would free nothing, and its successor would fill the next disk.
	const hold = "its image's VOLUME fills the node's disk. It starts again when there is room, or with steppe alloc restart"
	if r.anonymousBytes(ctx) > used.Bytes/2 && r.HoldForDisk(hold) {
		return
	}
	amount := humanize.IBytes(uint64(used.Bytes))
	if used.Bytes <= r.diskSize() {
		amount = fmt.Sprintf("%s files, which count as %s each,", humanize.Comma(used.Inodes), humanize.IBytes(inodeBytes))
	}
	why := fmt.Sprintf("Stopped because its node's disk is running full, and it used %s with an ephemeral_disk of %s: "+
		"write less, raise the size, or keep the data on a volume",
		amount, humanize.IBytes(uint64(r.diskSize())))
	if !r.evicted.Swap(true) {
		r.log.Error("the disk is running full: stopping an allocation that is over its ephemeral_disk, and removing its files",
			"name", r.Assigned().Alloc.Name, "used_mb", used.Bytes>>20, "files", used.Inodes, "size_mb", r.diskSize()>>20)
		r.post(event{task: -1, apply: func() {
			r.failure = why
			for _, t := range r.tasks {
				t.failure, t.failureEvent = why, model.EventDiskExceeded
			}
		}})
	}
	select {
	case <-r.ended:
	case <-time.After(evictPatience):
		return
	case <-ctx.Done():
		return
	}
	if err := r.removeDir(ctx); err != nil {
		r.log.Error("cannot remove the files of the stopped allocation", "error", err)
	}
}
