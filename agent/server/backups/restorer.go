package backups

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

const (
	// restoreLook is the time between two looks at the nodes while a restore is pending.
	restoreLook = time.Second
	// A restore that has failed is tried again after firstRestoreRetry, which doubles up to lastRestoreRetry.
	firstRestoreRetry = 2 * time.Second
	lastRestoreRetry  = 5 * time.Minute
)

// restorer carries out the restores that the state has, during one term.
type restorer struct {
	*Handlers
	wake    chan struct{}
	running sync.WaitGroup
	// attempts has the newest attempt by volume ID. Only step uses the map.
	attempts map[string]*attempt
}

// attempt is one try at a restore.
type attempt struct {
	// setting is what the attempt depends on. If that changes, it is canceled and the next one need not wait.
	setting setting
	// config is the ModifyIndex of the configuration. New credentials and the release end the pause after a failure.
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

// step implements the type step.
func (r *restorer) step(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	var failed error
	if c.Recovery != nil {
		failed = r.place(ctx, c)
		snap = r.cfg.Store.Snapshot()
	}
	busy := r.tidy(snap)
	pending := slices.Collect(seq.Filter(snap.BackupVolumes(), func(v *backup.Volume) bool { return v.Restore.Pending() }))
	// Paths come first, because scheduling waits for them.
	slices.SortStableFunc(pending, func(a, b *backup.Volume) int { return cmp.Compare(urgency(snap, b), urgency(snap, a)) })
	for _, row := range pending {
		v, last := snap.Volume(row.ID), r.attempts[row.ID]
		switch {
		case last != nil && last.runs():
		case v == nil || v.State != model.VolumeReady:
			failed = cmp.Or(failed, r.advance(ctx, row, &model.HostVolume{ID: row.ID}, fsm.AdvanceRestore{Phase: backup.Failed, Problem: "the volume was deleted"}))
		case row.Restore.Unplaced || row.Restore.Phase == backup.Missing:
		case row.Restore.Phase == backup.Running && v.Closed != model.VolumeRestoring:
			why := whatIsLeft("the leader changed during the restore", row.Restore)
			failed = cmp.Or(failed, r.advance(ctx, row, v, fsm.AdvanceRestore{Phase: backup.Failed, Problem: why}))
		case last != nil && last.config == c.ModifyIndex && time.Since(last.ended) < backoff(last.count, firstRestoreRetry, lastRestoreRetry):
		case busy < parallelVolumes:
			busy++
			r.start(ctx, c, row, v)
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

// whatIsLeft adds to the cause of an interrupted restore in place which data the volume has now.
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
func (r *restorer) tidy(snap *state.Snapshot) (busy int) {
	for id, a := range r.attempts {
		row, v := snap.BackupVolume(id), snap.Volume(id)
		outdated := row == nil || v == nil || !row.Restore.Pending() || a.setting != setting{row.Restore.ID, fsm.EpochOf(v)}
		if outdated {
			a.cancel()
		}
		if a.runs() {
			busy++
		} else if outdated {
			delete(r.attempts, id)
		}
	}
	return busy
}

// advance proposes a change of the restore in row, unless it would change nothing. A restore that has ended or been
// replaced meanwhile is no error.
func (h *Handlers) advance(ctx context.Context, row *backup.Volume, v *model.HostVolume, c fsm.AdvanceRestore) error {
	if now := h.cfg.Store.Snapshot().BackupVolume(row.ID); now == nil || now.Restore == nil || now.Restore.ID != row.Restore.ID || !now.Restore.Pending() ||
		c.NodeID == "" && c.Phase == now.Restore.Phase && c.Problem == now.Restore.Problem {
		return nil
	}
	c.Volume, c.RestoreID = fsm.EpochOf(v), row.Restore.ID
	_, err := h.writer.Propose(ctx, "", &c)
	return err
}

func (r *restorer) start(ctx context.Context, c *backup.Config, row *backup.Volume, v *model.HostVolume) {
	own, cancel := context.WithCancel(ctx)
	a := &attempt{setting: setting{row.Restore.ID, fsm.EpochOf(v)}, config: c.ModifyIndex, count: 1, cancel: cancel, done: make(chan struct{})}
	if last := r.attempts[v.ID]; last != nil {
		a.count += last.count
	}
	r.attempts[v.ID] = a
	r.running.Go(func() {
		defer wake.Signal(r.wake)
		defer close(a.done)
		defer cancel()
		result, err := r.restore(own, c, row, v)
		end := fsm.AdvanceRestore{Phase: backup.Failed, Problem: problem(err)}
		if err == nil {
			end = fsm.AdvanceRestore{Phase: backup.Restored, HostPath: result.HostPath, SetAside: result.SetAside, Evals: r.systemEvals(r.cfg.Store.Snapshot(), v)}
		} else if v.Closed == model.VolumeRestoring {
			end.Phase = backup.Waiting
		} else if now := r.cfg.Store.Snapshot().BackupVolume(v.ID); model.CodeOf(err) == model.CodeUnavailable && now != nil && now.Restore != nil {
			end.Problem = whatIsLeft(end.Problem, now.Restore)
		}
		if err := r.advance(ctx, row, v, end); err != nil && ctx.Err() == nil {
			r.cfg.Logger.Warn("cannot record the outcome of a restore", "volume", v.Name, "error", err)
		}
		a.ended = time.Now()
	})
}

// restore has the volume's node fetch a backup.
func (r *restorer) restore(ctx context.Context, c *backup.Config, row *backup.Volume, v *model.HostVolume) (*msg.CopyResult, error) {
	r.reading.RLock()
	defer r.reading.RUnlock()
	snap := r.cfg.Store.Snapshot()
	if !r.presence(snap)(snap.Node(v.NodeID)) {
		return nil, model.Errorf(model.CodeUnavailable, "its node %s does not answer", v.NodeName)
	}
	target := withPresentPath(snap, *v)
	if drill := c.Recovering() && c.Recovery.ReleasedAt == 0; drill && row.Restore.ID == c.Recovery.RunID && !v.Managed() {
		if err := r.checkUnused(ctx, target); err != nil {
			return nil, err
		}
	}
	// Unlike advance, this fails if the restore has ended since the caller's look at the state.
	proceed := func(swapping bool) error {
		_, err := r.writer.Propose(ctx, "", &fsm.AdvanceRestore{Volume: fsm.EpochOf(v), RestoreID: row.Restore.ID, Phase: backup.Running, Swapping: swapping})
		return err
	}
	if err := proceed(false); err != nil {
		return nil, err
	}
	if v.External() && v.Closed == model.VolumeRestoring {
		made, err := r.callNode(ctx, &msg.ClientVolumeRequest{Volume: target})
		if err != nil {
			return nil, err
		}
		target.HostPath = made.Volume.HostPath
	}
	s, err := r.openToRead(ctx, c)
	if err != nil {
		return nil, err
	}
	start := &msg.CopyStart{Op: msg.CopyRestore, Volume: target, BackupID: row.Restore.Point.ID}
	return r.operate(ctx, s, engine.VolumeRepository(row.Restore.Source), start, "restoring", func() error { return proceed(true) })
}

var errAwaitsRelease = errors.New("its path may be in use, so it is only replaced after steppe backup release")

// checkUnused keeps a drill from replacing files that Steppe does not own. They may be the original cluster's, on a
// shared file system.
func (r *restorer) checkUnused(ctx context.Context, v model.HostVolume) error {
	if v.External() {
		return errAwaitsRelease
	}
	out, err := r.callNode(ctx, &msg.ClientVolumeRequest{Volume: v, Survey: true})
	switch {
	case model.CodeOf(err) == model.CodeInvalid && isMissing(err):
		return nil
	case err == nil && (out.Copy == nil || out.Copy.Files > 0):
		return errAwaitsRelease
	}
	return err
}

// systemEvals returns evaluations for the system jobs that may wait for a volume. Other jobs have a blocked one.
func (h *Handlers) systemEvals(snap *state.Snapshot, v *model.HostVolume) (out []*model.Evaluation) {
	for j := range snap.Jobs(state.Range{Namespace: v.Namespace}) {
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
