package alloc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// inheritDisk takes over the sticky disk of the allocation that this one replaces. It runs before the allocation's
// directory is built.
func (p *startPlan) inheritDisk(ctx context.Context) error {
	r, sources := p.r, p.assigned.alloc.DiskFrom
	if len(sources) == 0 {
		return nil
	}
	r.buildMu.Lock()
	defer r.buildMu.Unlock()
	if r.built || volume.HasDisk(r.dir.Path()) {
		return nil
	}
	var words string
	for _, from := range sources {
		of := fmt.Sprintf("the disk of allocation %.8s on node %s", from.AllocID, from.NodeName)
		err := p.takeDisk(ctx, from)
		if err == nil {
			words = "Took over " + of
			break
		}
		if model.CodeOf(err) != model.CodeNotFound {
			return plugins.Recoverable(fmt.Errorf("take over %s: %w", of, err))
		}
		words = fmt.Sprintf("Starting with an empty disk instead of %s: %v", of, err)
	}
	r.post(event{task: p.index, note: task.SetupEvent(time.Now(), words)})
	return r.dir.Build()
}

var errNoDisk = model.Errorf(model.CodeNotFound, "its directory was removed")

// takeDisk moves or downloads the disk of an earlier allocation. It returns CodeNotFound if that disk is gone for
// good.
func (p *startPlan) takeDisk(ctx context.Context, from *model.DiskSource) error {
	r, g := p.r, p.assigned.group
	if from.NodeID == p.assigned.alloc.NodeID {
		old, err := allocdir.New(r.deps.Base, from.AllocID)
		if err == nil {
			err = volume.MoveDisk(old.Path(), r.dir.Path(), g)
		}
		if err == nil && !volume.HasDisk(r.dir.Path()) {
			return errNoDisk
		}
		return err
	}
	if !g.EphemeralDisk.Migrate {
		return model.Errorf(model.CodeNotFound, "ephemeral_disk has no migrate = true")
	}
	words := fmt.Sprintf(model.WaitingForVolume+` "ephemeral_disk" from node %s. If that node is gone for good: steppe node lost %[1]s`, from.NodeName)
	r.post(event{task: p.index, note: task.SetupEvent(time.Now(), words)})
	for ctx.Err() == nil {
		err := r.deps.FetchDisk(ctx, r.id, from.AllocID, func(in io.Reader) error { return volume.ReadDisk(in, r.dir.Path(), g) })
		if !isAway(err) {
			return err
		}
		wake.Sleep(ctx, retryPause) // retry until the disk's node answers or is removed
	}
	return ctx.Err()
}

// isAway reports whether a transfer has failed because the other node could not be reached, or has lost its server meanwhile.
// It then cancels what it was sending.
func isAway(err error) bool {
	return model.CodeOf(err) == model.CodeUnavailable || errors.Is(err, context.Canceled)
}

// WriteDisk waits for the allocation to end, and then streams its ephemeral disk to w for another node.
func (r *Runner) WriteDisk(ctx context.Context, w io.Writer) error {
	select {
	case <-r.ended:
	case <-ctx.Done():
		return ctx.Err()
	}
	if !volume.HasDisk(r.dir.Path()) {
		return errNoDisk
	}
	return volume.WriteDisk(w, r.dir.Path(), groupOf(r.Assigned()))
}

func inherits(a *model.Allocation, from string) bool {
	return slices.ContainsFunc(a.DiskFrom, func(s *model.DiskSource) bool { return s.AllocID == from })
}

// diskHeirs returns a map from allocation ids to whether a live allocation on this node will inherit that
// allocation's ephemeral disk. The caller holds mu.
func (s *Set) diskHeirs() map[string]bool {
	out := map[string]bool{}
	for _, r := range s.runners {
		for _, from := range r.Assigned().Alloc.DiskFrom {
			out[from.AllocID] = out[from.AllocID] || r.EndedAt().IsZero()
		}
	}
	return out
}

// awaited reports whether an ended allocation's disk must be kept for a replacement.
func (r *Runner) awaited(hasHeir bool) bool {
	mayStartAgain := groupOf(r.Assigned()).KeepsDisk() && time.Since(r.EndedAt()) < model.DiskRetention
	return (hasHeir || mayStartAgain) && volume.HasDisk(r.dir.Path())
}

// writesAfter reports whether allocation a must wait for the stopping allocation b to end before writing to a volume.
func writesAfter(a, b *model.Allocation) bool {
	return slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool {
		return slices.ContainsFunc(b.Volumes, c.Excludes) || a.JobID == b.JobID && slices.ContainsFunc(b.Volumes, c.BothWrite)
	})
}
