package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// catchUpLimit bounds the shipping that a restore waits for.
const catchUpLimit = 10 * time.Second

// catchUp ships the open logs that wanted selects. It does what it can: a plan says how far a log reaches.
func (h *Handlers) catchUp(ctx context.Context, wanted func(*backup.Log) bool) {
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	var shipping sync.WaitGroup
	defer shipping.Wait()
	for l := range h.cfg.Store.Snapshot().BackupLogs() {
		if l.Source != nil && l.Problem == "" && wanted(l) {
			shipping.Go(func() { _ = h.ShipLog(ctx, l.Namespace, l.Name) })
		}
	}
}

// stateFor returns the state in which to plan a restore to a time. If that is recent, the namespace's logs are shipped first.
func (h *Handlers) stateFor(ctx context.Context, namespace string, at int64) (*state.Snapshot, error) {
	h.catchUp(ctx, func(l *backup.Log) bool { return l.Namespace == namespace && l.Through < at })
	return h.current(ctx)
}

// noteTime notes which time of a database's log the request means, if any. A time that lists show for a backup means that backup.
func (q *restoreRequest) noteTime() {
	listed := seq.Any(q.snap.BackupRuns(), func(r *backup.Run) bool { return backup.IsListedAs(r.Started, q.At) })
	for _, v := range q.sources {
		listed = listed || slices.ContainsFunc(v.Points, func(p backup.Point) bool { return backup.IsListedAs(p.At, q.At) })
	}
	q.newest = q.PointID == "" && q.At == 0
	if q.PointID == "" && !listed {
		q.instant = q.At
	}
	if backup.IsListedAs(q.instant, q.instant) { // it stands for a whole second, and whoever names one does not want the commits within it
		q.instant -= int64(time.Second) - 1
	}
}

// hasLogToInstant reports whether a backup and its log give the data of exactly the requested instant.
func (q *restoreRequest) hasLogToInstant() bool {
	reaches := func(p backup.Point) bool {
		return p.Base != nil && p.At <= q.instant && q.snap.BackupLog(p.Base.LogID).Extends(p) && q.snap.BackupLog(p.Base.LogID).Reach(p) >= q.instant
	}
	return slices.ContainsFunc(q.sources, func(v *backup.Volume) bool { return slices.ContainsFunc(v.Points, reaches) })
}

// addLog makes a plan apply a database's log: as close to the requested time as a log comes, or to its end if the data is lost
// and no time was named. A restore of data that is still there is meant to go back, and so gets only its backup.
func (q *restoreRequest) addLog(plan *backup.RestorePlan) {
	r, lost := &plan.Restore, plan.LostNodeName != "" || q.As == "" && (q.live == nil || q.live.Closed == model.VolumeRestoring)
	until := q.instant
	if q.newest && lost {
		until = backup.EndOfLog
	}
	for _, v := range q.sources {
		for _, p := range seq.Select(v.Points, func(p backup.Point) bool { return p.Base != nil && q.snap.BackupLog(p.Base.LogID).Extends(p) }) {
			reach := min(until, q.snap.BackupLog(p.Base.LogID).Reach(p))
			if p.At <= until && (reach > r.DataAt() || reach == r.DataAt() && p.At >= r.Point.At) {
				r.Source, r.Point, r.Until, r.Reaches = v.ID, p, until, reach
			}
		}
	}
}

// logRequest returns what a node needs to apply the log of a restore.
func logRequest(snap *state.Snapshot, s *site, r *backup.Restore) *msg.CopyLog {
	base := r.Point.Base
	out := &msg.CopyLog{Key: s.KeyOf(engine.LogRepository(base.LogID)).Bytes(), Dir: base.Dir, From: base.Position, Until: r.Until}
	if l := snap.BackupLog(base.LogID); l != nil {
		out.End = l.End
		if job := snap.Job(l.Namespace, l.Name); apps.IsPostgres(job) {
			out.Mount = strings.TrimSuffix(apps.MainTask(job.TaskGroups[0]).Env["PGDATA"], "/"+base.Dir)
		}
	}
	return out
}

// CheckTime refuses a time to which a database cannot be restored. For a recent one, it first ships the log.
func (h *Handlers) CheckTime(ctx context.Context, job *model.Job, at int64) error {
	if _, _, err := h.configured(ctx); errors.Is(err, errNotSetUp) {
		return conflict("%v. Until then, %s has no log, and only goes back to a copy on its own machine: see %s, and %s",
			err, job.ID, command("backup list", job.Namespace, job.ID+apps.DataSuffix), command("job restore", job.Namespace, "-at", "ID", job.ID))
	} else if err != nil {
		return err
	}
	if at > h.cfg.Now().UnixNano() {
		return invalid("%s is in the future", day(at))
	}
	covers := func(w backup.Window) bool { return w.From <= at && at <= w.To }
	windows := h.cfg.Store.Snapshot().RestoreWindows(job.Namespace, job.ID)
	if n := len(windows); n > 0 && at > windows[n-1].To {
		_ = h.ShipLog(ctx, job.Namespace, job.ID) // the refusal below says how far the log has come
		windows = h.cfg.Store.Snapshot().RestoreWindows(job.Namespace, job.ID)
	}
	switch {
	case slices.ContainsFunc(windows, covers):
		return nil
	case len(windows) == 0:
		return conflict("%s has no backup with a log yet, so it cannot be restored to an instant: see steppe db list", job.ID)
	}
	spans := seq.Map(windows[max(0, len(windows)-3):], func(w backup.Window) string { return fmt.Sprintf("from %s to %s", day(w.From+999_999_999), day(w.To)) })
	return conflict("%s cannot be restored to %s, but %s. For the newest data before that time, use steppe job restore -at",
		job.ID, day(at), strings.Join(spans, ", and "))
}

// PlanCopy returns the command that restores a database's data of an instant into a new volume, with the caller's rights. nodeID
// may be empty.
func (h *Handlers) PlanCopy(ctx context.Context, job *model.Job, at int64, as, nodeID string) (*fsm.BeginRestore, error) {
	snap, _, err := h.configured(ctx)
	if err != nil {
		return nil, err
	}
	if snap.SchedulerConfig().RestoreHold { // the original's nodes are still listed, and nodeID may be one of them
		return nil, conflict("no copy of %s can start while %s", job.ID, snap.HoldText())
	}
	c := Copy{Namespace: job.Namespace, Volume: job.ID + apps.DataSuffix, At: at, As: as, NodeID: nodeID}
	q, err := c.request(rpc.PrincipalOf(ctx), snap)
	if err != nil {
		return nil, err
	}
	var plan backup.RestorePlan
	body, err := h.planRestore(q, &plan)
	if err != nil {
		return nil, err
	}
	if plan.Restore.Reaches != at {
		return nil, conflict("no backup of %s that you may read has a log up to %s: see steppe db list", job.ID, day(at))
	}
	return body.(*fsm.BeginRestore), nil
}

// ofPair reports whether the request is for a database with a replica, whose backups are of whichever volume was the primary's.
func (q *restoreRequest) ofPair() bool {
	return q.live != nil && q.snap.Pair(q.live.Namespace, strings.TrimSuffix(q.live.Name, apps.DataSuffix)) != nil
}
