package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/usage"
)

// The leader tells the scheduler what instances without a size of their own use. A figure rises as soon as it is exceeded, with a
// margin, and falls only after a long time well below. So a steady instance costs one write.
const (
	marginPercent = 10
	// A figure falls when a new one would have been at most fallPercent of it for all of fallAfter.
	fallPercent = 75
	fallAfter   = 15 * time.Minute
	// maxHeld is more than any machine has. It keeps the sums of a faulty report from overflowing.
	maxHeld       = 1 << 50
	sizesPerEntry = 2000
)

// lull is the time for which an instance has used much less than its figure.
type lull struct {
	since  time.Time
	peakMB int64
}

// SizeTask commits those figures.
func (k *Keeper) SizeTask(writer proposal.Writer) loop.Task {
	lulls := map[string]lull{}
	run := func(ctx context.Context) error {
		snap, now := k.cfg.Store.Snapshot(), k.now()
		if fsm.RequireNewest(snap) != nil {
			return nil
		}
		for some := range slices.Chunk(newSizes(snap, k.freshReports(now), lulls, now), sizesPerEntry) {
			if _, err := writer.Propose(ctx, "", &fsm.RecordMeasured{Allocs: some}); err != nil {
				return err
			}
		}
		return nil
	}
	return loop.Task{Run: run, Interval: usage.Step / 2, Failure: "cannot record the memory that instances use"}
}

func newSizes(snap *state.Snapshot, reports map[string]*report, lulls map[string]lull, now time.Time) (changes []fsm.Measured) {
	type use struct{ usedMB, reservedMB int64 }
	uses := map[*model.Allocation]use{}
	for _, r := range reports {
		for _, t := range r.Tasks {
			a := snap.Alloc(t.AllocID)
			if t.Held == 0 || a == nil || a.Terminal() {
				continue
			}
			if u, found := apps.UnitOf(a.Job, a.TaskGroup, t.Task); found && u.Task.Unsized() {
				uses[a] = use{uses[a].usedMB + t.Held>>20, uses[a].reservedMB + model.UnstatedMemoryMB}
			}
		}
	}
	maps.DeleteFunc(lulls, func(id string, _ lull) bool { return uses[snap.Alloc(id)] == use{} })
	for a, u := range uses {
		counted, l := u.reservedMB+a.MeasuredMB(), lulls[a.ID]
		peak := max(l.peakMB, u.usedMB)
		figure := peak * (100 + marginPercent) / 100
		isLow := a.MeasuredMB() > 0 && figure*100 <= counted*fallPercent
		switch {
		case u.usedMB > counted, isLow && !l.since.IsZero() && now.Sub(l.since) >= fallAfter:
			changes = append(changes, fsm.Measured{AllocID: a.ID, MB: max(0, figure-u.reservedMB)})
			delete(lulls, a.ID)
		case isLow:
			lulls[a.ID] = lull{cmp.Or(l.since, now), peak}
		default:
			delete(lulls, a.ID)
		}
	}
	return changes
}
