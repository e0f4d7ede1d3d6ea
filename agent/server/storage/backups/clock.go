package backups

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/seq"
)

// earlierRuns returns the readable backup runs, oldest first. Runs that this cluster made before its clock was set back are
// redated to just before now. Otherwise they would look newest, be chosen for restores, and cause newer runs to be pruned.
func (r *run) earlierRuns(ctx context.Context, now time.Time) ([]*engine.Run, error) {
	runs, err := readableRuns(ctx, r.site)
	ahead := seq.Select(runs, func(run *engine.Run) bool { return run.ClusterID == r.clusterID() && run.Started > now.UnixNano() })
	if err != nil || len(ahead) == 0 {
		return runs, err
	}
	newest := ahead[len(ahead)-1]
	by := max(newest.Started, newest.Ended) - now.Add(-time.Second).UnixNano()
	if by < int64(consensus.MaxClockStep) {
		return runs, nil
	}
	for _, run := range ahead {
		wrongID := run.ID
		run.Started, run.Ended = run.Started-by, max(run.Ended-by, 0)
		run.ID = engine.NewID(time.Unix(0, run.Started))
		for i := range run.Volumes {
			if v := &run.Volumes[i]; v.At > now.UnixNano() { // At comes from the node's clock, which may have been correct
				v.At -= by
			}
		}
		if err := r.site.PutRun(ctx, run); err != nil {
			return nil, err
		}
		if err := r.site.DeleteRun(ctx, wrongID); err != nil {
			return nil, err
		}
	}
	return readableRuns(ctx, r.site)
}

// agesInDoubt reports whether the clock may be wrong, so that backups could look older than they are.
func (r *run) agesInDoubt(runs []*engine.Run) bool {
	if r.cfg.TimeInDoubt == nil || !r.cfg.TimeInDoubt() {
		return false
	}
	return len(runs) > 0 && r.cfg.Now().Sub(time.Unix(0, runs[0].Started)) > time.Hour
}
