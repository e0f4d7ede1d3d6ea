package backups

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// serverOn returns the PostgreSQL server that runs on a volume and can be saved without a pause, or nil.
func serverOn(snap *state.Snapshot, v *model.HostVolume) *msg.CopyServer {
	job := snap.DatabaseOn(v)
	if !isKnownPostgres(job) {
		return nil
	}
	a := snap.DatabaseServer(job.Namespace, job.ID)
	if a == nil || a.NodeID != v.NodeID || !apps.IsPostgres(a.Job) {
		return nil
	}
	return &msg.CopyServer{AllocID: a.ID, Task: apps.MainTask(a.Job.TaskGroups[0]).Name, Dir: apps.DataDir(a.Job)}
}

// prepareBase has a database's volume saved without a pause, if its server runs. It returns the ID of the log that is to continue
// the backup, or "".
func (h *Handlers) prepareBase(ctx context.Context, p *part) (logID string) {
	snap, v := h.cfg.Store.Snapshot(), &p.start.Volume
	job := snap.DatabaseOn(v)
	p.start.Server = serverOn(snap, v)
	if p.start.Server == nil || h.ShipLog(ctx, job.Namespace, job.ID) != nil { // the backup is whole without a log
		return ""
	}
	return cmp.Or(h.cfg.Store.Snapshot().OpenLog(job.Namespace, job.ID), &backup.Log{}).ID
}

// linkBase ships a log past the end of a backup. It returns nil unless the log has continued all the while, on the backup's timeline.
func (h *Handlers) linkBase(ctx context.Context, p *part, logID string) *engine.Base {
	const attempts = 5 // a replica may not have replayed the end yet
	v, r := &p.start.Volume, p.result
	for i := 0; i < attempts && logID != "" && r.LogEnd != 0; i++ {
		err := h.ShipLog(ctx, v.Namespace, strings.TrimSuffix(v.Name, apps.DataSuffix))
		switch l := h.cfg.Store.Snapshot().BackupLog(logID); {
		case l == nil || l.Source == nil || l.Source.Timeline > r.Timeline || err != nil:
			return nil
		case l.Start <= r.LogEnd && r.LogEnd <= l.End && l.Source.Timeline == r.Timeline:
			return &engine.Base{LogID: logID, Position: r.LogEnd, Dir: p.start.Server.Dir}
		}
		wake.Sleep(ctx, time.Second)
	}
	return nil
}

// adoptLogs records the logs that backups name and the state lacks, as in a cluster that was restored. Its signature is that of step.
func (h *Handlers) adoptLogs(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	held := snap.SchedulerConfig().RestoreHold
	wanted := map[string]backup.Log{}
	for v := range snap.BackupVolumes() {
		for _, p := range seq.Select(v.Points, func(p backup.Point) bool { return p.Base != nil }) {
			switch l := snap.BackupLog(p.Base.LogID); {
			case l == nil:
				wanted[p.Base.LogID] = backup.Log{ID: p.Base.LogID, Namespace: v.Namespace, Name: strings.TrimSuffix(v.Name, apps.DataSuffix)}
			case l.Foreign && !held:
				wanted[l.ID] = *l
			}
		}
	}
	if len(wanted) == 0 {
		return 0, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := h.openReadOnly(ctx, c)
	if err != nil {
		return 0, err
	}
	record := &fsm.RecordLogs{ConfigIndex: c.CreateIndex}
	for _, id := range seq.SortedKeys(wanted) {
		pieces, err := s.Log(id).Pieces(ctx)
		if err != nil {
			return 0, err
		}
		l := wanted[id]
		l.Start, l.Foreign = math.MaxUint64, held
		for _, p := range pieces {
			l.Start, l.End, l.Through = min(l.Start, (p.From+segmentBytes-1)/segmentBytes*segmentBytes), max(l.End, p.To), max(l.Through, p.Through)
		}
		record.Logs = append(record.Logs, l)
	}
	_, err = h.writer.Propose(ctx, "", record)
	return 0, err
}

// pruneLogs keeps each log back to the newest backup that is older than the retention's LogAge, which counts from this run.
func (r *run) pruneLogs(ctx context.Context, kept []*engine.Run, keep backup.Retention) error {
	snap := r.cfg.Store.Snapshot()
	stored, err := r.site.LogIDs(ctx)
	if err != nil {
		return err
	}
	horizon := r.started.Add(-keep.LogAge())
	ids := slices.Concat(stored, seq.Map(slices.Collect(snap.BackupLogs()), func(l *backup.Log) string { return l.ID }))
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		l, base := snap.BackupLog(id), oldestBase(kept, id, horizon.UnixNano())
		began, _ := engine.TimeOf(id)
		mayBeNeeded := l == nil && (base != nil || began.After(horizon))
		awaitsBase := l != nil && l.Source != nil && base == nil
		switch {
		case mayBeNeeded, awaitsBase:
		case base == nil:
			err = errors.Join(err, r.removeLog(ctx, id))
		case l.Source == nil && l.Through < horizon.UnixNano():
			err = errors.Join(err, r.cutLog(ctx, l, math.MaxUint64))
		default:
			err = errors.Join(err, r.cutLog(ctx, l, base.Position/segmentBytes*segmentBytes))
		}
	}
	return err
}

// oldestBase returns the oldest backup of a log that is needed to reach every time since the horizon, or nil if the runs have none.
func oldestBase(runs []*engine.Run, logID string, horizon int64) *engine.Base {
	var bases []engine.RunVolume
	for _, run := range runs {
		bases = append(bases, seq.Select(run.Volumes, func(v engine.RunVolume) bool { return v.Base != nil && v.Base.LogID == logID })...)
	}
	if len(bases) == 0 {
		return nil
	}
	slices.SortFunc(bases, func(a, b engine.RunVolume) int { return cmp.Compare(a.At, b.At) })
	for len(bases) > 1 && bases[1].At <= horizon {
		bases = bases[1:]
	}
	return bases[0].Base
}

// cutLog deletes a log before a position. The record goes first, so that it never promises what is gone.
func (r *run) cutLog(ctx context.Context, l *backup.Log, position uint64) error {
	if err := r.mayWrite(ctx, r.site, r.config); err != nil {
		return err
	}
	if err := r.updateLog(ctx, l.ID, func(l *backup.Log) { l.Start = max(l.Start, position) }); err != nil || position == 0 {
		return err
	}
	return r.site.Log(l.ID).Prune(ctx, position-1)
}

func (r *run) removeLog(ctx context.Context, id string) error {
	if err := r.cutLog(ctx, &backup.Log{ID: id}, math.MaxUint64); err != nil {
		return err
	}
	_, err := r.writer.Propose(ctx, "", &fsm.RecordLogs{ConfigIndex: r.config.CreateIndex, Remove: []string{id}})
	return err
}
