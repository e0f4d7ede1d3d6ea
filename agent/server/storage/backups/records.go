package backups

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
)

const (
	// volumesPerCommand keeps a command below 2 MB, even if each volume has the maximum number of backups.
	volumesPerCommand = 30
	// maxWarnings bounds what the state keeps of a node's warnings about one volume.
	maxWarnings = 10
)

// recordRuns replaces the state's list of backup runs, and of their backups, with the given runs. outcomes holds the per-volume
// results of the run in progress, if there is one.
func (h *Handlers) recordRuns(ctx context.Context, c *backup.Config, runs []*engine.Run, outcomes []*outcome) error {
	h.writing.Lock()
	defer h.writing.Unlock()
	snap, err := h.current(ctx)
	if err != nil {
		return err
	}
	last := &fsm.RecordBackups{ConfigIndex: c.CreateIndex, Runs: seq.Map(runs, h.summarize)}
	for r := range snap.BackupRuns() {
		if i := slices.IndexFunc(runs, func(run *engine.Run) bool { return run.ID == r.ID }); i >= 0 {
			last.Runs[i].Damaged = r.Damaged
		} else {
			last.RemoveRuns = append(last.RemoveRuns, r.ID)
		}
	}
	rows := h.volumeRecords(snap, runs, outcomes)
	var changed []backup.Volume
	for _, id := range seq.SortedKeys(rows) {
		row := rows[id]
		isEmpty := len(row.Points) == 0 && row.Local == nil && row.Problem == ""
		switch useless := isEmpty && (row.Restore == nil || snap.Volume(id) == nil); {
		case useless && !row.Restore.Pending():
			last.RemoveVolumes = append(last.RemoveVolumes, id)
		case !reflect.DeepEqual(row, snap.BackupVolume(id)):
			changed = append(changed, *row)
		}
	}
	if err := h.putVolumes(ctx, c, changed); err != nil {
		return err
	}
	_, err = h.writer.Propose(ctx, "", last)
	return err
}

func (h *Handlers) putVolumes(ctx context.Context, c *backup.Config, rows []backup.Volume) error {
	for i := range rows {
		rows[i].Local = nil // the command leaves them as they are
	}
	for some := range slices.Chunk(rows, volumesPerCommand) {
		if _, err := h.writer.Propose(ctx, "", &fsm.RecordBackups{ConfigIndex: c.CreateIndex, Volumes: some}); err != nil {
			return err
		}
	}
	return nil
}

// otherCluster returns the ID of the cluster that made a run; "" for this one.
func (h *Handlers) otherCluster(run *engine.Run) string {
	if run.ClusterID == h.clusterID() {
		return ""
	}
	return run.ClusterID
}

func (h *Handlers) summarize(run *engine.Run) backup.Run {
	out := backup.Run{ID: run.ID, Started: run.Started, Ended: run.Ended, Volumes: len(run.Volumes), OtherCluster: h.otherCluster(run)}
	out.Unfinished = run.Unfinished
	for _, v := range run.Volumes {
		out.Size += v.Size
		out.Stored += v.Stored
		if v.Problem != "" {
			out.Failed++
		}
	}
	out.Partial, out.Older, out.Oldest = run.IsPartial(), len(seq.Select(run.Volumes, run.IsOlder)), oldestOf(run)
	return out
}

// oldestOf returns the time of the oldest data in a run, or 0 if no volume's is from before the run.
func oldestOf(run *engine.Run) (at int64) {
	for _, v := range seq.Select(run.Volumes, run.IsOlder) {
		at = min(cmp.Or(at, v.At), v.At)
	}
	return at
}

func (h *Handlers) pointOf(run *engine.Run, v engine.RunVolume) backup.Point {
	p := backup.Point{ID: v.BackupID, At: v.At, Files: v.Files, Size: v.Size, Stored: v.Stored, RunID: run.ID, OtherCluster: h.otherCluster(run)}
	p.Set, p.Paused = v.Set, v.Paused
	if b := v.Base; b != nil {
		p.Base = &backup.LogBase{LogID: b.LogID, Position: b.Position, Dir: b.Dir}
	}
	return p
}

// keptPoint describes a volume's backup in a run. It prefers the entry that the state already has, because that records any
// damage found, and the original run even if it has since been pruned.
func (h *Handlers) keptPoint(snap *state.Snapshot, run *engine.Run, v engine.RunVolume) backup.Point {
	if row := snap.BackupVolume(v.ID); row != nil {
		if i := slices.IndexFunc(row.Points, func(p backup.Point) bool { return p.ID == v.BackupID }); i >= 0 {
			return row.Points[i]
		}
	}
	return h.pointOf(run, v)
}

// volumeRecords derives each volume's backup record from the backup runs, and returns the records by volume ID.
func (h *Handlers) volumeRecords(snap *state.Snapshot, runs []*engine.Run, outcomes []*outcome) map[string]*backup.Volume {
	rows := map[string]*backup.Volume{}
	for now := range snap.BackupVolumes() {
		rows[now.ID] = new(*now)
		rows[now.ID].Points = nil
	}
	row := func(id string) *backup.Volume {
		rows[id] = cmp.Or(rows[id], &backup.Volume{ID: id})
		return rows[id]
	}
	for _, run := range runs {
		for _, v := range run.Volumes {
			r := row(v.ID)
			r.Namespace, r.Name, r.NodeName = v.Namespace, v.Name, v.NodeName
			if v.BackupID != "" && !slices.ContainsFunc(r.Points, func(p backup.Point) bool { return p.ID == v.BackupID }) {
				r.Points = append(r.Points, h.keptPoint(snap, run, v))
			}
		}
	}
	for _, o := range outcomes {
		r := row(o.volume.ID)
		if o.tried {
			r.Problem = problem(o.err)
		}
		if o.result != nil {
			r.Warnings = nil
			for _, w := range o.result.Warnings[:min(len(o.result.Warnings), maxWarnings)] {
				r.Warnings = append(r.Warnings, alert.Line(w, alert.MaxText))
			}
		}
	}
	for id, r := range rows {
		slices.Reverse(r.Points)
		v := snap.Volume(id)
		spare := v != nil && snap.IsSpare(v) // a former primary's backups stay those of its database
		if v != nil && !spare {
			r.Namespace, r.Name, r.NodeName, r.Record = v.Namespace, v.Name, v.NodeName, v
		}
		if v == nil || !v.BackedUp() || spare {
			r.Problem, r.Damage = "", ""
		}
	}
	return rows
}
