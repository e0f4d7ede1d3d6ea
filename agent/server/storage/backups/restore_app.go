package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// appRestore is a request to restore an app, together with the volumes that it resolves to.
type appRestore struct {
	jobRestore
	in backup.AppRestoreRequest
}

func (h *Handlers) requestAppRestore(ctx context.Context, r *msg.AppRestoreRequest) (*backup.AppRestorePlan, error) {
	snap, err := h.stateFor(ctx, r.RequestNamespace(), r.Restore.At)
	if err != nil {
		return nil, err
	}
	a := &appRestore{in: r.Restore, jobRestore: jobRestore{who: rpc.PrincipalOf(ctx), snap: snap, namespace: r.RequestNamespace()}}
	a.Job, a.PointID, a.At, a.NodeID = r.Name, a.in.PointID, a.in.At, a.in.NodeID
	for _, step := range []func() error{a.check, a.findData, a.chooseWholeRun} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	body, err := h.planTogether(ctx, &a.jobRestore)
	if err != nil {
		return nil, err
	}
	a.checkLogs()
	out := &backup.AppRestorePlan{JobRestorePlan: a.plan, At: a.timeOfData()}
	change := changeOf(apps.OperationRestore, r.Name, body, a.plan.Volumes...)
	if err := h.cfg.Restores.ChooseRelease(ctx, &change, a.in.KeepRelease, out); err != nil {
		return nil, err
	}
	out.Expect = append(seq.Map(out.Volumes, func(p backup.RestorePlan) string { return p.Restore.Point.ID }), fmt.Sprint("v", out.Release))
	if len(a.in.Expect) > 0 && !slices.Equal(out.Expect, a.in.Expect) {
		return nil, conflict("%q or its backups have changed since the plan was shown, so nothing was restored: try again", r.Name)
	}
	change.DryRun = a.in.DryRun
	out.Operation, err = h.cfg.Restores.BeginApp(ctx, change)
	return out, err
}

func (a *appRestore) check() error {
	if err := cmp.Or(mayReadJob.Check(a.who, a.namespace), msg.BackupRestoreJob.Needs.Check(a.who, a.namespace)); err != nil {
		return err
	}
	if a.snap.SchedulerConfig().RestoreHold {
		return conflict("the cluster is on hold, so no release can start: use steppe job restore, or first steppe backup resume")
	}
	return nil
}

// findData resolves the volumes of the app and of its databases. It refuses those of other apps too, unless the request decides.
func (a *appRestore) findData() error {
	jobs := a.snap.Target(a.namespace, a.Job).Jobs
	if len(jobs) == 0 {
		return model.Errorf(model.CodeNotFound, "no app named %.100q has had a release: see steppe app list, or for a deleted one, steppe undo", a.Job)
	}
	databases := apps.DatabasesOf(jobs...)
	for _, name := range databases {
		job := a.snap.Job(a.namespace, name)
		if job == nil {
			return conflict("its database %s is deleted: first run steppe undo %s", name, hint.InNamespace(a.namespace, "job "+name))
		}
		jobs = append(jobs, job)
	}
	if err := a.findWrittenBy(jobs...); err != nil {
		return err
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(a.in.Keep))) {
		named := func(q *restoreRequest) bool {
			volume := q.sources[0].Name
			mounts := func(u apps.Unit) bool { return u.VolumeAt(name) != nil && u.VolumeAt(name).SourceFor(0) == volume }
			return volume == name || a.nameOf(volume) == name || slices.ContainsFunc(apps.Units(jobs...), mounts)
		}
		if !slices.ContainsFunc(a.volumes, named) {
			return invalid("-keep %.100q is none of the databases and volumes that would be restored: see steppe app status %s", name, a.Job)
		}
		a.volumes = slices.DeleteFunc(a.volumes, named)
		a.warn("%s stays as it is, and may not fit the rest.", name)
	}
	if len(a.volumes) == 0 {
		return model.Errorf(model.CodeNotFound, "%q has no database or volume to restore: see steppe backup status, or for its code, steppe rollback", a.Job)
	}
	for _, q := range a.volumes {
		name := a.nameOf(q.sources[0].Name)
		others := seq.Select(restores.UsersOf(a.snap, a.namespace, q.sources[0].Name), func(app string) bool {
			return app != a.Job && !slices.Contains(databases, app)
		})
		switch list := strings.Join(seq.Abridge(others, 5), ", "); {
		case len(others) == 0:
		case a.in.Shared:
			a.warn("%s also goes back for %s.", name, list)
		default:
			return conflict("%s is also used by %s, whose data would go back too: give -shared to restore it all the same, or -keep %[1]s", name, list)
		}
	}
	return nil
}

// nameOf returns the database whose data a volume has, or else the volume's name.
func (a *appRestore) nameOf(volume string) string {
	if job := databaseOf(a.snap, a.namespace, volume); job != nil {
		return job.ID
	}
	return volume
}

// chooseWholeRun selects the newest run of the requested time that has saved every volume. A run can lack some, because it
// was made for a release or a fork, or has failed in part. It need not have a database whose log reaches the time.
func (a *appRestore) chooseWholeRun() error {
	a.chooseRun()
	volumes := seq.Select(a.volumes, func(q *restoreRequest) bool { return !q.hasLogToInstant() })
	if len(volumes) == 0 {
		return nil
	}
	saved := make([]map[string]backup.Point, len(volumes)) // by run
	var newest backup.Point
	for i, q := range volumes {
		from, last, err := q.choose()
		if err != nil && slices.ContainsFunc(a.volumes, (*restoreRequest).hasBackup) {
			return model.Errorf(model.CodeOf(err), "nothing was restored, because %w. To restore the rest, give -keep %s", err, a.nameOf(q.sources[0].Name))
		} else if err != nil {
			return model.Errorf(model.CodeOf(err), "nothing was restored, because %w", err)
		}
		saved[i] = map[string]backup.Point{}
		for _, v := range seq.Select(q.sources, func(v *backup.Volume) bool { return v == from || q.ofPair() }) {
			for _, p := range slices.Backward(seq.Select(v.Points, q.admission())) {
				saved[i][p.RunID] = p
			}
		}
		if last.At > newest.At {
			newest = last
		}
	}
	for _, run := range slices.Backward(seq.SortedKeys(saved[0])) {
		if slices.ContainsFunc(saved, func(points map[string]backup.Point) bool { return points[run].ID == "" }) {
			continue
		}
		if run != newest.RunID {
			a.warn("The later backup of %s is passed over, because it has only a part of the app's data.", day(newest.At))
		}
		for _, q := range volumes {
			q.runID, q.PointID, q.At = run, run, 0
		}
		return nil
	}
	return model.Errorf(model.CodeNotFound, "nothing was restored, because no backup of that time has all of the app's data: "+
		"see steppe backup list -volumes, and leave a part out with -keep")
}

func (q *restoreRequest) hasBackup() bool {
	_, _, err := q.choose()
	return err == nil
}

// timeOfData prefers the time of a database's backup, because that decides which migrations the data has.
func (a *appRestore) timeOfData() int64 {
	at := a.plan.Volumes[0].Restore.DataAt()
	for _, p := range a.plan.Volumes {
		if a.nameOf(p.Volume.Name) != p.Volume.Name {
			at = p.Restore.DataAt()
		}
	}
	return at
}

// checkLogs warns if a database's log takes it past the backups of the app's other volumes.
func (a *appRestore) checkLogs() {
	for _, p := range a.plan.Volumes {
		for _, other := range a.plan.Volumes {
			if p.Restore.Until != 0 && other.Restore.Until == 0 {
				a.warn("%s gets its data of %s, but %s has no log, and gets its backup of %s.",
					a.nameOf(p.Volume.Name), day(p.Restore.DataAt()), a.nameOf(other.Volume.Name), day(other.Restore.DataAt()))
			}
		}
	}
}
