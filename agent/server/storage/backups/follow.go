package backups

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/savedstate"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/backup"
)

const (
	// followEvery is the pause between two looks of a standby cluster at the destination.
	followEvery = 30 * time.Second
	// answerTime bounds the wait for a destination's first answers, and refreshTime all the work on one run's state.
	answerTime  = 20 * time.Second
	refreshTime = 30 * time.Minute
	// joinTime is for how long a new standby cluster keeps volumes for nodes with the names of the original's.
	joinTime = 15 * time.Minute
)

// beginFollowing makes a new cluster a standby. Nothing is changed unless it gets the state of a backup.
func (h *Handlers) beginFollowing(ctx context.Context, next backup.Config, in *backup.Setup) (_ *msg.BackupSetupResponse, err error) {
	snap := h.cfg.Store.Snapshot()
	now := snap.BackupConfig()
	switch {
	case in.RunID != "":
		return nil, invalid("a standby cluster takes the newest backup, so none can be chosen")
	case now.Follows() && now.Destination.Address == next.Destination.Address: // the request is repeated
	case now != nil || snap.Count(state.TableJobs)+snap.Count(state.TableVolumes)+snap.Count(state.TableVariables) > 0:
		return nil, conflict("only a new cluster can become a standby, because all its jobs, variables and volumes would be replaced")
	}
	if next.Sealed, err = h.seal(ctx, credentials{Key: in.Key, Access: in.Access}); err != nil {
		return nil, err
	}
	next.Recovery = &backup.Recovery{Following: &backup.Following{Since: h.cfg.Now().UnixNano()}}
	err = h.refresh(ctx, cmp.Or(now, &next))
	snap = h.cfg.Store.Snapshot()
	if !snap.BackupConfig().Follows() { // otherwise the next look reports the error
		return nil, invalid("%v", cmp.Or(err, errOvertaken))
	}
	return &msg.BackupSetupResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Result: backup.SetupResult{Config: public(snap.BackupConfig())}}, nil
}

// follower returns the step that keeps a standby cluster current during one term. Its first pauses are short, because
// machines may still be starting.
func (h *Handlers) follower() step {
	var due time.Time
	looks := 0
	return func(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
		if !c.Follows() || c.Settings.Disabled {
			return 0, nil
		}
		if wait := time.Until(due); wait > 0 {
			return wait, nil
		}
		err := h.look(ctx, snap, c)
		looks++
		pause := retry.Delay(looks, time.Second, followEvery)
		due = time.Now().Add(pause)
		return pause, err
	}
}

// look takes a new run if there is one, and records what is wrong. It lets downloads finish first, or frequent backups would
// keep a large volume from ever arriving.
func (h *Handlers) look(ctx context.Context, snap *state.Snapshot, c *backup.Config) error {
	fetching := seq.Any(snap.BackupVolumes(), func(row *backup.Volume) bool {
		return row.Restore.Pending() && row.Restore.Phase != backup.Missing && row.Restore.Problem == ""
	})
	var failure error
	if !fetching {
		failure = h.refresh(ctx, c)
	}
	snap, c, err := h.configured(ctx)
	if err != nil || !c.Follows() {
		return err
	}
	trouble := h.trouble(snap)
	text := problem(cmp.Or(failure, trouble))
	if text == c.Recovery.Following.Problem {
		return nil
	}
	if c.Recovery.Following.Problem == "" {
		h.cfg.Logger.Warn("the standby cluster is not current: see steppe backup status", "error", text)
	}
	_, err = h.update(ctx, c, func(next *backup.Config) {
		changeFollowing(next, func(f *backup.Following) {
			f.Problem, f.ProblemSince = text, cmp.Or(f.ProblemSince, h.cfg.Now().UnixNano())
			if text == "" {
				f.ProblemSince = 0
			}
		})
	})
	return err
}

// changeFollowing changes a copy of a standby's record, because the original belongs to the state.
func changeFollowing(c *backup.Config, change func(*backup.Following)) {
	c.Recovery = new(*c.Recovery)
	c.Recovery.Following = new(*c.Recovery.Following)
	change(c.Recovery.Following)
}

// caughtUp is like current. In a standby cluster it first takes the newest run.
func (h *Handlers) caughtUp(ctx context.Context) (*state.Snapshot, error) {
	snap, err := h.current(ctx)
	c := snap.BackupConfig()
	if err != nil || !c.Follows() || c.Settings.Disabled {
		return snap, err
	}
	if err := h.refresh(ctx, c); err != nil {
		return nil, conflict("the newest backup cannot be taken: %v. To resume the cluster with its data of %s, run steppe backup disable first",
			err, day(dataAt(snap)))
	}
	return h.current(ctx)
}

// isNews reports whether a standby should take a run. It goes back only from a run that was dated in the future.
func (h *Handlers) isNews(runID string, c *backup.Config) bool {
	own := c.Recovery.RunID
	return runID > own || runID != own && own > engine.NewID(h.cfg.Now())
}

var errOvertaken = errors.New("the standby has changed meanwhile")

// refresh replaces a standby's state by that of the newest finished run, unless it has that. The restorer then fetches the volumes.
func (h *Handlers) refresh(ctx context.Context, c *backup.Config) error {
	if c.Recovery.RunID != "" && exposed(h.cfg.Store.Snapshot(), c) { // a backup would bring the stolen tokens back, or be the thief's own
		return errors.New("the key of the backups was on a stolen server: give the original a new address, and make a new standby from that")
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	s, runs, damage, err := h.news(ctx, cancel, c)
	if err != nil {
		return err
	}
	h.lookedAt.Store(h.cfg.Now().UnixNano())
	finished := seq.Select(runs, func(run *engine.Run) bool { return !run.Unfinished && run.State != "" })
	switch n := len(finished); {
	case n == 0 && c.Recovery.RunID == "":
		return fmt.Errorf("%s has no finished backup: run steppe backup run in the original cluster", s.at)
	case n == 0 || !h.isNews(finished[n-1].ID, c):
		return damage
	}
	run := finished[len(finished)-1]
	if original := c.Recovery.Following.ClusterID; original != "" && run.ClusterID != original {
		return fmt.Errorf("the backup of %s is of cluster %.8s, and not of the original, %.8s, so it may have older data. "+
			"To follow that cluster from now on, run steppe backup enable", day(run.Started), run.ClusterID, original)
	}
	switch err := h.take(ctx, s, c, run); {
	case errors.Is(err, errOvertaken):
		return damage
	case err != nil:
		return fmt.Errorf("the backup of %s: %w", day(run.Started), err)
	}
	h.cfg.Logger.Info("the standby cluster has taken the state of a backup", "backup", run.ID)
	if err := h.recordRuns(ctx, h.cfg.Store.Snapshot().BackupConfig(), runs, nil); err != nil {
		h.cfg.Logger.Warn("the backups at the address are not listed until the next one", "error", err)
	}
	return damage
}

// news opens the destination, and returns its runs if the last is new to the standby. damage is set if that one is unreadable.
// It calls cancel to end ctx if the destination does not answer.
func (h *Handlers) news(ctx context.Context, cancel func(), c *backup.Config) (s *site, runs []*engine.Run, damage, err error) {
	silence := time.AfterFunc(answerTime, cancel)
	var ids []string
	if s, err = h.openReadOnly(ctx, c); err == nil {
		ids, err = s.RunIDs(ctx)
	}
	switch answered := silence.Stop(); {
	case !answered:
		return nil, nil, nil, fmt.Errorf("%s does not answer", c.Destination)
	case err != nil || len(ids) == 0 || !h.isNews(ids[len(ids)-1], c):
		return s, nil, nil, err
	}
	runs, err = readableRuns(ctx, s)
	if last := ids[len(ids)-1]; len(runs) == 0 || runs[len(runs)-1].ID < last {
		damage = fmt.Errorf("the record of the backup %s is damaged", last)
	}
	return s, runs, damage, err
}

// take restores the state of a run.
func (h *Handlers) take(ctx context.Context, s *site, c *backup.Config, run *engine.Run) error {
	unlock, err := h.refreshing.Lock(ctx, struct{}{})
	if err != nil {
		return err
	}
	defer unlock()
	dir := filepath.Join(filepath.Dir(h.cfg.KeyDir), "standby")
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	saved, err := savedstate.Read(dir, func(dir string) error { return s.Repository(engine.StateRepository).Restore(ctx, run.State, dir, nil) })
	if err != nil {
		return err
	}
	defer saved.Snapshot.Close()
	if saved.Region != h.cfg.Region {
		return fmt.Errorf("it is of region %.64q, and this is region %q", saved.Region, h.cfg.Region)
	}
	points := h.pointsOf(run)
	for id, p := range points {
		// The restore of a damaged backup says so, and the other volumes need not wait for it.
		if p.Content, err = s.Repository(engine.VolumeRepository(id)).Content(ctx, p.ID); err != nil && !errors.Is(err, engine.ErrDamaged) {
			return err
		}
		points[id] = p
	}
	ctx = secrets.WithKey(ctx, string(bytes.Join(slices.Collect(maps.Values(saved.Keys)), []byte(" "))))
	_, err = h.cfg.Host.RestoreSnapshotWith(ctx, saved.Snapshot, func(ctx context.Context, r io.Reader) (io.WriterTo, error) {
		return h.merge(ctx, r, c, run, points)
	})
	return err
}

// merge reads the state of a run, and returns the standby's next one. Nothing is written to the log meanwhile, so a release comes
// wholly before or after it. first is the configuration of a cluster that has none yet.
func (h *Handlers) merge(ctx context.Context, r io.Reader, first *backup.Config, run *engine.Run, points map[string]backup.Point) (io.WriterTo, error) {
	live := h.cfg.Store.Snapshot()
	next := *cmp.Or(live.BackupConfig(), first)
	if !next.Follows() || next.Settings.Disabled || !h.isNews(run.ID, &next) {
		return nil, errOvertaken
	}
	scratch, err := migrate.Load(r, h.cfg.Store, h.cfg.Now())
	switch {
	case errors.Is(err, state.ErrSnapshotNewer):
		return nil, errors.New("a newer version of Steppe has made it: upgrade the standby cluster with steppe upgrade")
	case err != nil:
		return nil, err
	}
	saved := scratch.Snapshot()
	if _, err := h.cfg.Secrets.AdoptSnapshot(ctx, saved); err != nil {
		return nil, err
	}
	original := cmp.Or(saved.BackupConfig(), &next)
	next.Settings, next.FreshKeys = original.Settings, original.FreshKeys
	next.Settings.Disabled = false
	following := next.Recovery.Following
	h.recoverFrom(&next, run)
	next.Recovery.Following = new(*following)
	next.Recovery.Following.ClusterID = run.ClusterID
	if at, ok := engine.TimeOf(run.State); ok && isBehind(at.UnixNano(), run.Started) { // the run failed to save the state, and names an earlier one
		next.Recovery.At = at.UnixNano()
	}
	err = fsm.Follow{
		Live: live, Time: h.cfg.Now().UnixNano(), Begin: fsm.BeginRecovery{Config: next, Points: points, Static: staticInUse(saved)},
		Images: seq.Map(run.Images, func(i engine.RunImage) string { return i.Digest }),
	}.Merge(scratch)
	return scratch.Snapshot(), err
}
