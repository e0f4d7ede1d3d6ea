package backups

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
)

var mayReadJob = rpc.Can(acl.Namespace, acl.ReadJob)

// requestJobRestore records the restores of a job's volumes under one ID.
func (h *Handlers) requestJobRestore(ctx context.Context, r *msg.BackupRestoreJobRequest) (*msg.BackupRestoreJobResponse, error) {
	in := r.Restore
	snap, err := h.stateFor(ctx, r.RequestNamespace(), in.At)
	j := &jobRestore{JobRestoreRequest: in, who: rpc.PrincipalOf(ctx), snap: snap, namespace: r.RequestNamespace()}
	if err := cmp.Or(err, mayReadJob.Check(j.who, j.namespace)); err != nil {
		return nil, err
	}
	if err := j.find(); err != nil {
		return nil, err
	}
	j.chooseRun()
	body, err := h.planTogether(ctx, j)
	if err != nil {
		return nil, err
	}
	points := seq.Map(j.plan.Volumes, func(p backup.RestorePlan) string { return p.Restore.Point.ID })
	if len(in.Expect) > 0 && !slices.Equal(points, in.Expect) {
		return nil, conflict("the volumes of job %q or their backups have changed since the plan was shown, so nothing was restored: try again", in.Job)
	}
	change := changeOf(restores.JobRestore, in.Job, body, j.plan.Volumes...)
	change.DryRun, j.plan.Warnings = in.DryRun, append(j.plan.Warnings, missed(j.who, snap, change)...)
	j.plan.Operation, err = h.cfg.Restores.Begin(ctx, change)
	return &msg.BackupRestoreJobResponse{WriteMeta: msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, Plan: j.plan}, err
}

// planTogether plans the restore of each volume, and returns the command that begins all of them.
func (h *Handlers) planTogether(ctx context.Context, j *jobRestore) (*fsm.BeginRestores, error) {
	snap, body := j.snap, &fsm.BeginRestores{}
	j.chooseNodes(h.presence(snap))
	id := proposal.RandomID()
	for _, q := range j.volumes {
		var plan backup.RestorePlan
		one, err := h.planRestore(q, &plan)
		if err != nil {
			return nil, err
		}
		if err := h.checkReadable(ctx, snap, plan); err != nil {
			return nil, err
		}
		inherited, err := h.checkInherited(ctx, q, plan)
		if err != nil {
			return nil, err
		}
		j.plan.Warnings = append(j.plan.Warnings, inherited...)
		if h.occupied(ctx, q, plan.Volume) {
			plan.Replaces, plan.Occupied = true, true
		}
		plan.Restore.ID, plan.Restore.Job = id, j.Job
		begin := one.(*fsm.BeginRestore)
		begin.Restore = plan.Restore
		body.Restores = append(body.Restores, *begin)
		j.plan.Volumes = append(j.plan.Volumes, plan)
	}
	j.checkInstants()
	return body, nil
}

// jobRestore is a request to restore a job's volumes, together with the volumes that it resolves to.
type jobRestore struct {
	backup.JobRestoreRequest
	who       *acl.Principal
	snap      *state.Snapshot
	namespace string

	volumes []*restoreRequest
	plan    backup.JobRestorePlan
}

func (j *jobRestore) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(j.plan.Warnings, text) {
		j.plan.Warnings = append(j.plan.Warnings, text)
	}
}

func (j *jobRestore) find() error {
	job := j.snap.Job(j.namespace, j.Job)
	if job == nil {
		return model.Errorf(model.CodeNotFound, "no job %.128q. If it was deleted, bring it back first, or use steppe volume restore", j.Job)
	}
	if err := j.findWrittenBy(job); err != nil || len(j.volumes) > 0 {
		return err
	}
	return model.Errorf(model.CodeNotFound, "job %q writes to no volume that backups include: see steppe backup status", j.Job)
}

// findWrittenBy resolves the volumes that jobs write to, plus any other volumes written by an instance that also writes to one of them.
func (j *jobRestore) findWrittenBy(jobs ...*model.Job) error {
	var own []*model.HostVolume
	var wanted []string
	for _, job := range jobs {
		live, deleted, err := j.written(job)
		if err != nil {
			return err
		}
		own, wanted = append(own, live...), append(wanted, deleted...)
	}
	wanted = slices.Compact(slices.Sorted(slices.Values(wanted)))
	for _, v := range own {
		if !v.BackedUp() && v.Namespace == j.namespace {
			j.warn("Volume %s is not included in backups, and stays as it is.", v.Name)
		}
	}
	for _, set := range setsOf(j.snap, included(j.snap)) {
		if !slices.ContainsFunc(set, func(v *model.HostVolume) bool { return slices.Contains(own, v) }) {
			continue
		}
		for _, v := range set {
			if v.Namespace != j.namespace {
				j.warn("A path that was saved with these volumes belongs to another namespace, and stays as it is.")
				continue
			}
			if !slices.Contains(own, v) {
				j.warn("Volume %s is restored too, because another job writes both to it and to these volumes.", v.Name)
			}
			wanted = append(wanted, v.ID)
		}
	}
	for _, text := range wanted {
		q := &restoreRequest{who: j.who, snap: j.snap, namespace: j.namespace, withLocal: true}
		q.Volume, q.PointID, q.At = text, j.PointID, j.At
		if err := q.find(); err != nil {
			return err
		}
		j.volumes = append(j.volumes, q)
	}
	slices.SortFunc(j.volumes, func(a, b *restoreRequest) int { return byName(a.sources[0], b.sources[0]) })
	return nil
}

// written returns the volumes that a job writes to, and the names of deleted ones that have backups.
func (j *jobRestore) written(job *model.Job) (live []*model.HostVolume, deleted []string, err error) {
	all := slices.Collect(j.snap.Volumes(state.Range{}))
	allocs := slices.Collect(j.snap.AllocsByJob(job.Namespace, job.ID))
	if active := seq.Select(allocs, func(a *model.Allocation) bool { return !a.Terminal() }); len(active) > 0 {
		allocs = active
	}
	// Prefer the volumes on nodes where the job runs, because other nodes may have unrelated data under the same name or path.
	take := func(candidates []*model.HostVolume) {
		near := seq.Select(candidates, func(v *model.HostVolume) bool { return runsAt(allocs, v) })
		if len(near) == 0 {
			near = candidates
			if !job.OnEveryNode() && slices.ContainsFunc(near, func(v *model.HostVolume) bool { return v.NodeID != near[0].NodeID }) {
				err = conflict("several nodes have volumes that job %q could use, and it runs on none of them: start it, or restore each volume by its ID",
					job.ID)
			}
		}
		live = append(live, near...)
	}
	for names := range writtenNames(job) {
		for _, name := range names {
			named := slices.DeleteFunc(slices.Clone(j.snap.VolumesNamed(j.namespace, name)), j.snap.IsSpare)
			switch {
			case len(named) > 0:
				take(named)
			case len(matching(j.who, j.snap, j.namespace, name)) == 0:
				j.warn("Volume %s has no backup, and stays as it is.", name)
			case !slices.Contains(deleted, name):
				deleted = append(deleted, name)
			}
		}
	}
	for _, g := range job.TaskGroups {
		for _, path := range dataPaths(g) {
			at := seq.Select(all, func(v *model.HostVolume) bool { return !v.Managed() && overlap(path, v.HostPath) })
			at = seq.Select(at, func(v *model.HostVolume) bool { return len(allocs) == 0 || runsAt(allocs, v) })
			if len(at) == 0 {
				j.warn("The path %s is not included in backups, and stays as it is.", path)
			} else if v := at[0]; v.Namespace == j.namespace && len(v.HostPath) < len(filepath.Clean(path)) {
				j.warn("The job mounts %s, and all of %s is restored.", path, v.HostPath)
			}
			take(at)
		}
		for _, r := range g.VolumeRequests() {
			if r.IsCSI() && !r.ReadOnly {
				j.warn("The CSI or NFS volume %s is in no backup, and stays as it is.", r.Source)
			}
		}
	}
	return live, deleted, err
}

func runsAt(allocs []*model.Allocation, v *model.HostVolume) bool {
	return slices.ContainsFunc(allocs, func(a *model.Allocation) bool { return a.NodeID == v.NodeID })
}

// chooseRun resolves the ID or time of one volume's backup to its backup run, so that all volumes are restored from that run.
func (j *jobRestore) chooseRun() {
	runID := ""
	for _, q := range j.volumes {
		for _, v := range q.sources {
			for _, p := range v.Points {
				isNamed := p.ID == j.PointID || p.Local && p.RunID == j.PointID
				if isNamed || j.PointID == "" && backup.IsListedAs(p.At, j.At) {
					runID = max(runID, p.RunID)
				}
			}
		}
	}
	if runID == "" {
		return
	}
	for _, q := range j.volumes {
		q.runID, q.PointID, q.At, q.instant = runID, runID, 0, 0
	}
}

// chooseNodes assigns the requested node to the volumes that have no active node. If all have one, it assigns the node to all
// of them, so that their plans report why that is not possible.
func (j *jobRestore) chooseNodes(present func(*model.Node) bool) {
	homeless := seq.Select(j.volumes, func(q *restoreRequest) bool { return q.live == nil || !present(j.snap.Node(q.live.NodeID)) })
	if len(homeless) == 0 {
		homeless = j.volumes
	}
	for _, q := range homeless {
		q.NodeID = j.NodeID
	}
}

// checkInstants warns if one instance writes to several volumes whose backups were not made together, so their data may not match.
func (j *jobRestore) checkInstants() {
	at := map[string]int64{}
	for _, p := range j.plan.Volumes {
		at[p.Volume.ID] = p.Restore.Point.At
	}
	for _, set := range setsOf(j.snap, seq.Map(j.plan.Volumes, func(p backup.RestorePlan) *model.HostVolume { return p.Volume })) {
		if slices.ContainsFunc(set, func(v *model.HostVolume) bool { return at[v.ID] != at[set[0].ID] }) {
			names := seq.Map(set, func(v *model.HostVolume) string { return v.Name })
			j.warn("The backups of %s are not of one instant, so a database that spans them may not recover.", strings.Join(names, " and "))
		}
	}
}

// noteOthers lists, in the restore plan for one volume, the other volumes that the same instance writes to, now or at the time of the backup.
func (q *restoreRequest) noteOthers(plan *backup.RestorePlan) {
	v := cmp.Or(q.live, plan.Volume)
	near := seq.Select(included(q.snap), func(o *model.HostVolume) bool { return o.Namespace == v.Namespace && o.ID != v.ID })
	for _, w := range writersOf(q.snap, append(near, v)) {
		if !slices.Contains(w.volumes, v) || len(w.volumes) < 2 {
			continue
		}
		plan.Others = append(plan.Others, seq.Map(w.volumes, func(o *model.HostVolume) string { return o.Name })...)
		if w.job.Namespace == v.Namespace && mayReadJob.Check(q.who, v.Namespace) == nil {
			plan.Job = cmp.Or(plan.Job, w.job.ParentID, w.job.ID)
		}
	}
	set := plan.Restore.Point.Set
	for _, row := range matching(q.who, q.snap, q.namespace, "") {
		if set != "" && slices.ContainsFunc(row.Points, func(p backup.Point) bool { return p.Set == set }) {
			plan.Others = append(plan.Others, row.Name)
		}
	}
	slices.Sort(plan.Others)
	plan.Others = slices.DeleteFunc(slices.Compact(plan.Others), func(name string) bool { return name == v.Name })
}

// together returns row, and the backup records of the other volumes whose restores were started together with row's.
func together(snap *state.Snapshot, row *backup.Volume) []*backup.Volume {
	if set := row.Restore.Point.Set; set != "" && row.Restore.Earlier != nil { // a standby must not have half of a set's new data
		return slices.Collect(seq.Filter(snap.BackupVolumes(), func(v *backup.Volume) bool {
			return v.Restore != nil && v.Restore.Earlier != nil && v.Restore.Point.Set == set
		}))
	}
	if row.Restore.Job == "" {
		return []*backup.Volume{row}
	}
	return slices.Collect(seq.Filter(snap.BackupVolumes(), func(v *backup.Volume) bool { return v.Restore != nil && v.Restore.ID == row.Restore.ID }))
}
