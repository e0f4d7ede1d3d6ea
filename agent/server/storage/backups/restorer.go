package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

const (
	// restoreLook is the interval for checking the nodes while a restore is pending.
	restoreLook = time.Second
	// A restore that has failed is tried again after firstRestoreRetry, which doubles up to lastRestoreRetry.
	firstRestoreRetry = 2 * time.Second
	lastRestoreRetry  = 5 * time.Minute
)

// restorer carries out the restores recorded in the state, during one leadership term.
type restorer struct {
	*Handlers
	wake    chan struct{}
	running sync.WaitGroup
	// attempts has the newest attempt by volume ID. Only step uses the map.
	attempts map[string]*attempt
}

// attempt is one try at a restore, or at several that were begun together.
type attempt struct {
	// settings holds the inputs that the attempt depends on, by volume ID. If they change, the attempt is canceled and the next
	// one starts without a backoff.
	settings map[string]setting
	// config is the ModifyIndex of the backup configuration. A change, such as new credentials or the cluster's release, ends
	// the retry backoff.
	config uint64
	count  int
	cancel context.CancelFunc
	done   chan struct{}
	ended  time.Time // set before done is closed
}

type setting struct {
	restoreID string
	volume    fsm.VolumeEpoch
}

func (a *attempt) runs() bool {
	select {
	case <-a.done:
		return false
	default:
		return true
	}
}

func newRestorer(h *Handlers) *restorer {
	return &restorer{Handlers: h, wake: make(chan struct{}, 1), attempts: map[string]*attempt{}}
}

// step advances the pending restores. Its signature is that of the function type step.
func (r *restorer) step(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	var failed error
	if c.Recovery != nil {
		failed = r.place(ctx, c)
		snap = r.cfg.Store.Snapshot()
	}
	busy := r.tidy(snap)
	pending := slices.Collect(seq.Filter(snap.BackupVolumes(), func(v *backup.Volume) bool { return v.Restore.Pending() }))
	// Restore host paths first, because scheduling stays paused until they are back.
	slices.SortStableFunc(pending, func(a, b *backup.Volume) int { return cmp.Compare(urgency(snap, b), urgency(snap, a)) })
	for _, row := range pending {
		v, last := snap.Volume(row.ID), r.attempts[row.ID]
		all := together(snap, row)
		lost := seq.Find(slices.Values(all), func(o *backup.Volume) bool { return o.Restore.Phase == backup.Failed })
		all = seq.Select(all, func(o *backup.Volume) bool { return o.Restore.Pending() })
		switch {
		case v != nil && opensAsIs(snap, row):
			err := r.openAsIs(ctx, snap, row)
			failed = cmp.Or(failed, err)
		case last != nil && last.runs():
		case v == nil || v.State != model.VolumeReady:
			err := r.advance(ctx, row, &model.HostVolume{ID: row.ID}, fsm.AdvanceRestore{Phase: backup.Failed, Problem: "the volume was deleted"})
			failed = cmp.Or(failed, err)
		case row.Restore.Unplaced || row.Restore.Phase == backup.Missing:
		case row.Restore.Phase == backup.Running && v.Closed != model.VolumeRestoring:
			why := whatIsLeft("the leader changed during the restore", row.Restore)
			err := r.advance(ctx, row, v, fsm.AdvanceRestore{Phase: backup.Failed, Problem: why})
			failed = cmp.Or(failed, err)
		case lost != nil:
			end := fsm.AdvanceRestore{Phase: backup.Failed, Problem: fmt.Sprintf("the restore of volume %q has failed: %s", lost.Name, lost.Restore.Problem)}
			if v.Closed == model.VolumeRestoring {
				end.Phase = backup.Missing // restoring only this volume would mix data from two points in time
			}
			err := r.advance(ctx, row, v, end)
			failed = cmp.Or(failed, err)
		case slices.ContainsFunc(all, func(o *backup.Volume) bool { return !r.mayStart(snap, o) }):
		case last != nil && last.config == c.ModifyIndex && time.Since(last.ended) < retry.Delay(last.count, firstRestoreRetry, lastRestoreRetry):
		case busy < parallelVolumes:
			busy++
			r.start(ctx, c, snap, all)
		}
	}
	if failed == nil && c.Recovering() && c.Recovery.ReleasedAt != 0 {
		failed = r.resume(ctx)
	}
	if slices.ContainsFunc(pending, func(v *backup.Volume) bool { return v.Restore.Unplaced || v.Restore.Phase != backup.Missing }) {
		return restoreLook, failed
	}
	return 0, failed
}

// mayStart reports whether a volume is ready for an attempt at its pending restore.
func (r *restorer) mayStart(snap *state.Snapshot, row *backup.Volume) bool {
	v, last := snap.Volume(row.ID), r.attempts[row.ID]
	if v == nil || v.State != model.VolumeReady || last != nil && last.runs() {
		return false
	}
	return row.Restore.Phase == backup.Waiting || row.Restore.Phase == backup.Running && v.Closed == model.VolumeRestoring
}

// whatIsLeft extends the error of an interrupted in-place restore to say which data the volume now contains.
func whatIsLeft(cause string, r *backup.Restore) string {
	if r.Swapping {
		return cause + ". The volume has either its old data or the backup: check it, or restore it again"
	}
	return cause + ". Nothing was replaced"
}

func urgency(snap *state.Snapshot, row *backup.Volume) int {
	if delaysScheduling(snap, row) {
		return 1
	}
	return 0
}

// tidy cancels and forgets the attempts that are outdated, and returns how many run.
func (r *restorer) tidy(snap *state.Snapshot) int {
	busy := map[*attempt]bool{}
	for id, a := range r.attempts {
		row, v := snap.BackupVolume(id), snap.Volume(id)
		outdated := row == nil || v == nil || !row.Restore.Pending() || a.settings[id] != setting{row.Restore.ID, fsm.EpochOf(v)}
		if outdated {
			a.cancel()
		}
		if a.runs() {
			busy[a] = true
		} else if outdated {
			delete(r.attempts, id)
		}
	}
	return len(busy)
}

// advance proposes a change of the restore in row, unless it would change nothing. A restore that has ended or been
// replaced meanwhile is no error.
func (h *Handlers) advance(ctx context.Context, row *backup.Volume, v *model.HostVolume, c fsm.AdvanceRestore) error {
	now := h.cfg.Store.Snapshot().BackupVolume(row.ID)
	if now == nil || !now.Restore.Pending() || now.Restore.ID != row.Restore.ID {
		return nil
	}
	if changesNothing := c.NodeID == "" && c.Phase == now.Restore.Phase && c.Problem == now.Restore.Problem; changesNothing {
		return nil
	}
	c.Volume, c.RestoreID = fsm.EpochOf(v), row.Restore.ID
	_, err := h.writer.Propose(ctx, "", &c)
	return err
}

// target is a volume that an attempt restores.
type target struct {
	part
	row    *backup.Volume
	volume *model.HostVolume
}

func (r *restorer) start(ctx context.Context, c *backup.Config, snap *state.Snapshot, rows []*backup.Volume) {
	own, cancel := context.WithCancel(ctx)
	a := &attempt{settings: map[string]setting{}, config: c.ModifyIndex, count: 1, cancel: cancel, done: make(chan struct{})}
	if last := r.attempts[rows[0].ID]; last != nil {
		a.count += last.count
	}
	targets := seq.Map(rows, func(row *backup.Volume) *target { return &target{row: row, volume: snap.Volume(row.ID)} })
	for _, t := range targets {
		a.settings[t.row.ID] = setting{t.row.Restore.ID, fsm.EpochOf(t.volume)}
		r.attempts[t.row.ID] = a
	}
	r.running.Go(func() {
		defer wake.Signal(r.wake)
		defer close(a.done)
		defer cancel()
		failure := r.restore(own, c, targets)
		if failure != nil && own.Err() != nil {
			failure = model.Errorf(model.CodeUnavailable, "it was canceled")
		}
		for _, t := range targets {
			if err := r.advance(ctx, t.row, t.volume, r.ending(t, failure)); err != nil && ctx.Err() == nil {
				r.cfg.Logger.Warn("cannot record the outcome of a restore", "volume", t.volume.Name, "error", err)
			}
		}
		if failure == nil {
			r.dropMoved(ctx, targets)
		}
		a.ended = time.Now()
	})
}

// ending returns the new state of a volume's restore after an attempt. A closed volume is reopened only if all volumes in the
// attempt were restored.
func (r *restorer) ending(t *target, failure error) fsm.AdvanceRestore {
	snap := r.cfg.Store.Snapshot()
	end := fsm.AdvanceRestore{Phase: backup.Failed, Problem: problem(failure)}
	switch now := snap.BackupVolume(t.row.ID); {
	case failure != nil && t.volume.Closed == model.VolumeRestoring:
		end.Phase = backup.Waiting
	case t.result != nil:
		end = fsm.AdvanceRestore{Phase: backup.Restored, HostPath: t.result.HostPath, SetAside: t.result.SetAside, Evals: r.systemEvals(snap, t.volume)}
		if t.logID != "" {
			end.Reaches = t.result.At
		}
	case model.CodeOf(failure) == model.CodeUnavailable && now != nil && now.Restore != nil:
		end.Problem = whatIsLeft(end.Problem, now.Restore)
	}
	return end
}

// restore has the volumes' nodes fetch their backups. No node replaces a volume's data until all nodes have finished fetching.
func (r *restorer) restore(ctx context.Context, c *backup.Config, targets []*target) (err error) {
	r.reading.RLock()
	defer r.reading.RUnlock()
	op := &operation{Handlers: r.Handlers, doing: "restoring"}
	op.consent = func() error {
		r.catchUp(ctx, func(l *backup.Log) bool { // so that the data that is replaced can be restored as well
			return slices.ContainsFunc(targets, func(t *target) bool {
				return t.volume.Closed == "" && t.volume.Namespace == l.Namespace && t.volume.Name == l.Name+apps.DataSuffix
			})
		})
		return r.proceed(ctx, true, targets...)
	}
	inUse := map[string][]*part{} // by node
	for _, t := range targets {
		if err := r.prepare(ctx, c, t); err != nil {
			return err
		}
		op.parts = append(op.parts, &t.part)
		if t.volume.Closed != model.VolumeRestoring || t.row.Restore.Earlier != nil {
			inUse[t.volume.NodeID] = append(inUse[t.volume.NodeID], &t.part)
		}
	}
	for _, parts := range inUse {
		join(parts)
	}
	if slices.ContainsFunc(op.parts, func(p *part) bool { return p.repository != "" }) {
		if op.site, err = r.openToRead(ctx, c); err != nil {
			return err
		}
	}
	for _, t := range seq.Select(targets, func(t *target) bool { return t.row.Restore.Until != 0 }) {
		t.logID, t.start.Log = t.row.Restore.Point.Base.LogID, logRequest(r.cfg.Store.Snapshot(), op.site, t.row.Restore)
	}
	return op.run(ctx)
}

// proceed marks restores as running. Unlike advance, it fails if one of them has ended since the caller read the state.
func (r *restorer) proceed(ctx context.Context, swapping bool, targets ...*target) error {
	for _, t := range targets {
		next := &fsm.AdvanceRestore{Volume: fsm.EpochOf(t.volume), RestoreID: t.row.Restore.ID, Phase: backup.Running, Swapping: swapping}
		if _, err := r.writer.Propose(ctx, "", next); err != nil {
			return err
		}
	}
	return nil
}

// prepare fills in the details of the transfer (the part) that restores one volume.
func (r *restorer) prepare(ctx context.Context, c *backup.Config, t *target) error {
	snap, v, restore := r.cfg.Store.Snapshot(), t.volume, t.row.Restore
	if !r.presence(snap)(snap.Node(v.NodeID)) {
		return model.Errorf(model.CodeUnavailable, "its node %s does not answer", v.NodeName)
	}
	t.start = &msg.CopyStart{Op: msg.CopyRestore, Volume: withPresentPath(snap, *v), BackupID: restore.Point.ID}
	if restore.Point.Local {
		t.start.Op, t.start.Source = msg.CopyLocalRestore, restore.Source
	} else {
		t.repository = engine.VolumeRepository(restore.Source)
	}
	// A path that was empty and then got files from a backup is not on storage that the original uses.
	t.start.Disposable = restore.EarlierNodeID == v.NodeID && (v.Managed() || restore.Earlier.Size > 0)
	_, ofRun := engine.TimeOf(restore.ID) // a restore that an operator has asked for has a random ID
	drill := c.Recovering() && c.Recovery.ReleasedAt == 0
	if drill && ofRun && !v.Managed() && !t.start.Disposable {
		if err := r.checkUnused(ctx, t.start.Volume); err != nil {
			return err
		}
	}
	if err := r.proceed(ctx, false, t); err != nil {
		return err
	}
	if v.External() && v.Closed == model.VolumeRestoring {
		made, err := r.callNode(ctx, &msg.ClientVolumeRequest{Volume: t.start.Volume})
		if err != nil {
			return err
		}
		t.start.Volume.HostPath = made.Volume.HostPath
	}
	return nil
}

var errAwaitsRelease = errors.New("its path may be in use, so it is only replaced after steppe backup resume")

// checkUnused keeps a restore drill from overwriting files that Steppe does not own. On a shared file system they may belong to
// the original cluster.
func (r *restorer) checkUnused(ctx context.Context, v model.HostVolume) error {
	if v.External() {
		return errAwaitsRelease
	}
	out, err := r.callNode(ctx, &msg.ClientVolumeRequest{Volume: v, Survey: true})
	switch {
	case model.CodeOf(err) == model.CodeInvalid && errtext.NoSuchFile.Ends(err):
		return nil
	case err == nil && (out.Copy == nil || out.Copy.Files > 0):
		return errAwaitsRelease
	}
	return err
}

// systemEvals returns evaluations for the system jobs that may be waiting for a volume. Other jobs already have a blocked evaluation.
func (h *Handlers) systemEvals(snap *state.Snapshot, v *model.HostVolume) (out []*model.Evaluation) {
	for j := range snap.JobsMounting(v.Namespace, v.Name) {
		uses := func(g *model.TaskGroup) bool {
			return slices.ContainsFunc(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return r.SourceFor(0) == v.Name })
		}
		if j.OnEveryNode() && !j.Stop && !j.IsTemplate() && slices.ContainsFunc(j.TaskGroups, uses) {
			out = append(out, h.eval(j.Namespace, j.ID, j))
		}
	}
	return out
}

func (h *Handlers) eval(namespace, id string, job *model.Job) *model.Evaluation {
	return proposal.Eval(proposal.RandomID(), model.TriggerNodeUpdate, model.NamespacedID{Namespace: namespace, ID: id}, job, h.cfg.Now())
}
