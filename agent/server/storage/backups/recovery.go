package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
)

// beginRecovery starts restoring a backup run's volumes, after the cluster has restored that run's state. It only reads the
// backup destination, which still belongs to the original cluster.
func (h *Handlers) beginRecovery(ctx context.Context, next backup.Config, in *backup.Setup) (*msg.BackupSetupResponse, error) {
	if in.Follow {
		return h.beginFollowing(ctx, next, in)
	}
	snap := h.cfg.Store.Snapshot()
	if !snap.SchedulerConfig().RestoreHold || snap.BackupConfig().Recovering() {
		return nil, conflict("only steppe init -restore, on a new machine, restores a whole cluster")
	}
	secret := credentials{Key: in.Key, Access: in.Access}
	s, err := h.openWith(ctx, next.Destination, secret, engine.OpenSite)
	if err != nil {
		return nil, invalid("%v", err)
	}
	runs, err := readableRuns(ctx, s)
	if err != nil {
		return nil, invalid("%s: %v", s.at, err)
	}
	run := seq.Find(slices.Values(runs), func(r *engine.Run) bool { return r.ID == in.RunID })
	if run == nil {
		return nil, model.Errorf(model.CodeNotFound, "%s has no backup %.64q", s.at, in.RunID)
	}
	if next.Sealed, err = h.seal(ctx, secret); err != nil {
		return nil, err
	}
	h.recoverFrom(&next, run)
	return h.install(ctx, next, runs, func(c backup.Config) fsm.Body {
		withLogs := run == runs[len(runs)-1] && !in.WithoutLogs
		begin := &fsm.BeginRecovery{Config: c, Points: h.pointsOf(run), Static: staticInUse(snap), WithLogs: withLogs}
		begin.Images = seq.Map(run.Images, func(i engine.RunImage) string { return i.Digest })
		return begin
	})
}

// recoverFrom records in a configuration that the cluster is restored from a run.
func (h *Handlers) recoverFrom(c *backup.Config, run *engine.Run) {
	c.Recovery = &backup.Recovery{RunID: run.ID, At: run.Started}
	c.Saving.Started, c.Saving.Ended = run.Started, run.Ended
	if h.summarize(run).Failed == 0 {
		c.Saving.Succeeded = cmp.Or(oldestOf(run), run.Ended)
	}
	reschedule(c, h.cfg.Now())
}

// pointsOf returns the backups that a run names, by volume ID.
func (h *Handlers) pointsOf(run *engine.Run) map[string]backup.Point {
	points := map[string]backup.Point{}
	for _, v := range run.Volumes {
		if v.BackupID != "" {
			points[v.ID] = h.pointOf(run, v)
		}
	}
	return points
}

// Release answers msg.BackupRelease, the request to resume scheduling after a cluster was restored. Scheduling resumes once the
// host paths have been restored.
func (h *Handlers) Release(ctx context.Context, r *msg.BackupReleaseRequest) (*msg.BackupReleaseResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	snap, err := h.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	c, held := snap.BackupConfig(), snap.SchedulerConfig().RestoreHold
	out := &msg.BackupReleaseResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Result: backup.ReleaseResult{Held: held}}
	switch {
	case held && !c.Recovering():
		return nil, conflict("this cluster was restored from a snapshot and not from a backup: run steppe operator snapshot resume")
	case !held || c.Recovery.ReleasedAt != 0:
		return out, nil
	}
	out.Result.Warnings = h.releaseWarnings(snap)
	if c.Follows() {
		out.Result.At, out.Result.Warnings = c.Recovery.At, append(h.standbyWarnings(snap), out.Result.Warnings...)
		if len(out.Result.Warnings) > 0 && !r.Release.DryRun && !r.Release.Force {
			return nil, conflict("%s The cluster is still on hold: steppe backup resume asks whether to go on", out.Result.Warnings[0])
		}
	} else {
		out.Result.Notes = olderVolumes(snap)
	}
	if names := restoredTokens(snap, h.cfg.Now()); len(names) > 0 {
		out.Result.Notes = append(out.Result.Notes, fmt.Sprintf("These tokens work here, even if they were deleted after the backup of %s: %s. "+
			"Delete those of people who have left: see steppe acl token list", day(c.Recovery.At), strings.Join(seq.Abridge(names, 30), ", ")))
	}
	if !c.Settings.Disabled {
		if err := h.takeOver(ctx, c, r.Release, &out.Result); err != nil {
			return nil, err
		}
	}
	if r.Release.DryRun {
		return out, nil
	}
	written, err := h.update(ctx, c, func(next *backup.Config) {
		next.Recovery = new(*next.Recovery)
		next.Recovery.ReleasedAt = h.cfg.Now().UnixNano()
		reschedule(next, h.cfg.Now())
		if c.Follows() {
			changeFollowing(next, func(f *backup.Following) { f.AsIs, f.Problem, f.ProblemSince = c.Settings.Disabled, "", 0 })
		}
	})
	if err != nil {
		return nil, err
	}
	out.Index = written.Index
	return out, nil
}

// takeOver makes a restored cluster the owner of its backup destination.
func (h *Handlers) takeOver(ctx context.Context, c *backup.Config, r backup.Release, result *backup.ReleaseResult) error {
	const instead = "To resume the cluster without taking the address over, run steppe backup disable first"
	s, err := h.open(ctx, c)
	var runs []*engine.Run
	if err == nil {
		runs, err = readableRuns(ctx, s)
	}
	if err != nil {
		return conflict("%v. %s", err, instead)
	}
	if n := len(runs); n > 0 && runs[n-1].ID > c.Recovery.RunID {
		result.Newer = runs[n-1].Started
	}
	switch {
	case r.DryRun:
		return nil
	case result.Newer != 0 && !r.Force:
		return conflict("%s has a backup of %s, which is newer than the restored one, so the original cluster may still run. "+
			"Nothing was changed: steppe backup resume asks whether to go on", s.at, day(result.Newer))
	}
	if err := h.claim(ctx, s); err != nil {
		return conflict("%s: %v. If the credentials are read-only, replace them with steppe backup set -credentials. %s", s.at, err, instead)
	}
	return nil
}

// olderVolumes names the volumes that come back with data from before the restored run.
func olderVolumes(snap *state.Snapshot) (out []string) {
	for v, r := range copiedVolumes(snap) {
		if r.Phase != backup.Skipped && r.Until == 0 && isBehind(r.Point.At, snap.BackupConfig().Recovery.At) {
			out = append(out, fmt.Sprintf("Volume %s of namespace %s has its data of %s, which is older than the jobs and variables.",
				v.Name, v.Namespace, day(r.Point.At)))
		}
	}
	slices.Sort(out)
	return out
}

// restoredTokens names the tokens that came with the backup. Only the operator knows which of them were revoked since.
func restoredTokens(snap *state.Snapshot, now time.Time) (names []string) {
	r := snap.BackupConfig().Recovery
	for row := range snap.ACLRows(acl.Tokens, state.Range{}) {
		t := row.Token
		own := t.CreateTime.After(time.Unix(0, r.At)) || r.Following != nil && slices.Contains(r.Following.Tokens, t.AccessorID)
		if !own && (t.ExpirationTime == nil || t.ExpirationTime.After(now)) {
			names = append(names, cmp.Or(t.Holder(), t.AccessorID))
		}
	}
	slices.Sort(names)
	return names
}

// releaseWarnings names the jobs that will not get their data.
func (h *Handlers) releaseWarnings(snap *state.Snapshot) (out []string) {
	var paths []*model.HostVolume
	for row := range snap.BackupVolumes() {
		v := snap.Volume(row.ID)
		switch {
		case v == nil || row.Restore == nil:
		case row.Restore.Phase == backup.Missing && row.Last() != nil:
			out = append(out, fmt.Sprintf("Volume %s is not in the restored backup, so its jobs wait. To get its backup of %s, run: %s",
				v.Name, day(row.Last().At), command("volume restore", v.Namespace, nameOf(snap, v))))
		case savedAsFormerPrimary(snap, row):
			out = append(out, fmt.Sprintf("Volume %s is not in the restored backup, so its jobs wait. "+
				"To get the backup and the log of its former primary, run: %s",
				v.Name, command("job restore", v.Namespace, snap.DatabaseOn(v).ID)))
		case row.Restore.Phase == backup.Missing:
			out = append(out, fmt.Sprintf("Volume %s is not in the backup, so its jobs wait. Put its data in place or do without, then run: %s",
				v.Name, skipCommand(snap, v)))
		case v.PluginID == "":
			paths = append(paths, v)
		}
	}
	for _, u := range uncovered(snap) {
		if u.Kind != kindPath {
			continue
		}
		text := fmt.Sprintf("The path %s:%s is not in the backup, so its job starts without that data.", u.NodeName, u.Name)
		if i := slices.IndexFunc(paths, func(v *model.HostVolume) bool { return subpath.Within(u.Name, v.HostPath) }); i >= 0 {
			text = fmt.Sprintf("The backup has %s of another node than %s, where its job last ran. "+
				"Make sure that a constraint ties the job to the node that gets volume %s.",
				u.Name, u.NodeName, paths[i].Name)
		}
		out = append(out, text)
	}
	several := len(h.presentNodes(snap)) > 1
	for a, g := range running(snap) {
		for _, v := range paths {
			if several && lostNodeOf(snap, v) == a.NodeID && mountsLoosely(a, g, v) {
				out = append(out, fmt.Sprintf("Job %s mounts %s, and no volume ties it to the node that has it. Make sure that a constraint does.",
					a.JobID, v.HostPath))
			}
		}
	}
	out = append(out, h.strandedJobs(snap)...)
	slices.Sort(out)
	return slices.Compact(out)
}

// savedAsFormerPrimary reports whether a restored cluster lacks a database's volume only because a replica had just taken over.
func savedAsFormerPrimary(snap *state.Snapshot, row *backup.Volume) bool {
	v := snap.Volume(row.ID)
	wasNeverSaved := row.Restore != nil && row.Restore.Phase == backup.Missing && row.Last() == nil
	if v == nil || !wasNeverSaved || snap.DatabaseOn(v) == nil {
		return false
	}
	return slices.ContainsFunc(snap.BackupsOfDatabase(v.Namespace, snap.DatabaseOn(v).ID), func(former *backup.Volume) bool { return former.Last() != nil })
}

// strandedJobs names the jobs that a constraint ties to a node which this cluster lacks.
func (h *Handlers) strandedJobs(snap *state.Snapshot) (out []string) {
	present := map[[2]string]bool{}
	for _, n := range h.presentNodes(snap) {
		present[[2]string{"${node.unique.name}", n.Name}] = true
		present[[2]string{"${node.unique.id}", n.ID}] = true
	}
	for a, g := range running(snap) {
		for _, c := range pins(a.Job, g) {
			if strings.HasPrefix(c.LTarget, "${node.unique.") && !present[[2]string{c.LTarget, c.RTarget}] {
				out = append(out, fmt.Sprintf("Job %s is tied to node %.64q, which this cluster lacks, so it waits. Join that node, or change the constraint.",
					a.JobID, c.RTarget))
			}
		}
	}
	return out
}

// delaysScheduling reports whether scheduling must wait for a volume's restore. That is so if jobs can mount its path without
// claiming the volume, because closing the volume then does not block them.
func delaysScheduling(snap *state.Snapshot, row *backup.Volume) bool {
	v := snap.Volume(row.ID)
	return v != nil && v.PluginID == "" && row.Restore.Pending() && row.Restore.Phase != backup.Missing
}

// resume ends the scheduling pause once the operator has released the cluster and the host paths are restored.
func (r *restorer) resume(ctx context.Context) error {
	snap := r.cfg.Store.Snapshot()
	if seq.Any(snap.BackupVolumes(), func(row *backup.Volume) bool { return delaysScheduling(snap, row) }) {
		return nil
	}
	members := seq.Map(r.cfg.Members(), func(m gossip.Member) string { return m.ID })
	end := &fsm.EndRecovery{}
	for n := range snap.Nodes(state.Range{}) {
		// Ignore join records from before this cluster was created: they came with the restored state. Check members too,
		// because the first server has no join record.
		joined := snap.Joined(n.ID)
		if (joined == nil || joined.JoinTime < snap.ClusterMetadata().CreateTime) && !slices.Contains(members, n.ID) {
			end.NodeIDs = append(end.NodeIDs, n.ID)
		}
	}
	jobs := map[model.NamespacedID]*model.Job{}
	for j := range snap.Jobs(state.Range{}) {
		if !j.Stop && !j.IsTemplate() && j.Status != model.JobStatusDead {
			jobs[model.NamespacedID{Namespace: j.Namespace, ID: j.ID}] = j
		}
	}
	for a := range running(snap) {
		jobs[model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}] = cmp.Or(snap.Job(a.Namespace, a.JobID), a.Job)
	}
	for id, job := range jobs {
		end.Evals = append(end.Evals, r.eval(id.Namespace, id.ID, job))
	}
	_, err := r.writer.Propose(ctx, "", end)
	return err
}
