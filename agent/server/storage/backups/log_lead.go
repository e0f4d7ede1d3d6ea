package backups

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// shipEvery keeps the log well within a minute of the database. An idle one is recorded every other time.
	shipEvery = 20 * time.Second
	// serverLook is how soon a server that has just started or taken over is noticed.
	serverLook = time.Second
	// While a log has no base, a backup is asked for again after baseRetry. The pause doubles up to baseEvery.
	baseRetry = 5 * time.Second
	baseEvery = 10 * time.Minute
	// parallelShipments bounds the memory of shipping.
	parallelShipments = 4
)

// shippingTask gives each database a goroutine that ships its log during one term.
func (h *Handlers) shippingTask() loop.Task {
	ship := func(ctx context.Context, id model.NamespacedID) { (&shipper{Handlers: h, id: id}).run(ctx) }
	return loop.Each(h.databasesWithLogs, ship, state.TableBackupConfig, state.TableVolumes, state.TableJobs)
}

// databasesWithLogs returns the databases that could have a log, and the deleted ones whose log is still open.
func (h *Handlers) databasesWithLogs() (ids []model.NamespacedID) {
	snap := h.cfg.Store.Snapshot()
	if snap.BackupConfig() == nil {
		return nil
	}
	for job := range snap.PostgresJobs() {
		if hasLog(snap, job) {
			ids = append(ids, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
		}
	}
	for l := range snap.BackupLogs() {
		if l.Source != nil {
			ids = append(ids, model.NamespacedID{Namespace: l.Namespace, ID: l.Name})
		}
	}
	return ids
}

// shipper looks after the log of one database.
type shipper struct {
	*Handlers
	id model.NamespacedID
	// servers describes the database's instances and settings as they were at the last round. A change starts the next at once.
	servers  string
	due      time.Time
	failures int
	// asked has the log and the volume for which a backup was last asked, with the time and the number of those requests.
	asked     string
	askedTime time.Time
	requests  int
}

// run returns when the database is gone, or the term has ended.
func (s *shipper) run(ctx context.Context) {
	for {
		snap := s.cfg.Store.Snapshot()
		job := snap.Job(s.id.Namespace, s.id.ID)
		if !hasLog(snap, job) && snap.OpenLog(s.id.Namespace, s.id.ID) == nil {
			return
		}
		volume := shippedVolume(snap, job)
		servers := describeServers(snap, s.id, volume != nil)
		if !snap.SchedulerConfig().RestoreHold && (servers != s.servers || !s.due.IsZero() && time.Now().After(s.due)) {
			s.servers = servers
			s.round(ctx, snap, job, volume)
		}
		if s.failures == 0 && !s.due.IsZero() { // the last round has shipped, so the server can make a base
			s.askForBase(ctx)
		}
		if !wake.Sleep(ctx, serverLook) {
			return
		}
	}
}

func describeServers(snap *state.Snapshot, id model.NamespacedID, shipped bool) string {
	text := fmt.Sprint(shipped, snap.Job(id.Namespace, id.ID) == nil)
	if p := snap.Pair(id.Namespace, id.ID); p != nil {
		text += fmt.Sprint(p.Mode, p.Promoting)
	}
	for a := range snap.AllocsByJob(id.Namespace, id.ID) {
		if task := runningServer(a); task != nil {
			text += fmt.Sprint(a.ID, task.StartedAt.UnixNano())
		}
	}
	return text
}

// runningServer returns the state of an instance's server if that has started, and else nil.
func runningServer(a *model.Allocation) *model.TaskState {
	if !apps.IsPostgres(a.Job) {
		return nil
	}
	return verdict.StartedTask(a, apps.MainTask(a.Job.TaskGroups[0]).Name)
}

func (s *shipper) round(ctx context.Context, snap *state.Snapshot, job *model.Job, volume *model.HostVolume) {
	var err error
	var pause time.Duration // none means that only a change starts the next round
	if volume == nil {
		err = s.stop(ctx, snap, job)
	} else if a := snap.DatabaseServer(s.id.Namespace, s.id.ID); a != nil && runningServer(a) != nil {
		pause, err = s.ship(ctx, a.ID)
	}
	s.failures++
	if err == nil {
		s.failures = 0
	} else {
		pause = retry.Delay(s.failures, time.Second, shipEvery)
		s.cfg.Logger.Debug("cannot ship a database's log", "database", s.id.ID, "namespace", s.id.Namespace, "error", err)
	}
	s.due = time.Time{}
	if pause > 0 {
		s.due = time.Now().Add(pause)
	}
}

// ship ships the log, and returns the time until the next round.
func (s *shipper) ship(ctx context.Context, primaryID string) (time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		s.watchServers(ctx, primaryID)
		cancel()
	})
	began := time.Now()
	var err error
	for more, goal := true, new(logGoal); more && err == nil; {
		more, err = s.shipSome(ctx, s.id, goal, shipEvery*3/2)
		s.tendReplica(ctx)
	}
	starting := errors.Is(err, errNotServing) && s.failures < 5
	switch l := s.cfg.Store.Snapshot().OpenLog(s.id.Namespace, s.id.ID); {
	case l == nil || starting || ctx.Err() != nil:
		return 0, errors.Join(err, errNotServing)
	case err != nil:
		return 0, errors.Join(err, s.updateLog(ctx, l.ID, func(l *backup.Log) { l.Problem = problem(err) }))
	}
	return max(shipEvery-time.Since(began), serverLook), nil
}

// watchServers runs beside a round, which can hang for minutes on a dead primary or on the backups' address. A new replica cannot wait
// that long for its slot, because its promotion removes the log that no slot keeps. It returns once the primary has changed.
func (s *shipper) watchServers(ctx context.Context, primaryID string) {
	for seen := ""; wake.Sleep(ctx, serverLook); {
		snap := s.cfg.Store.Snapshot()
		if servers := describeServers(snap, s.id, true); servers != seen {
			seen = servers
			s.tendReplica(ctx)
		}
		if a := snap.DatabaseServer(s.id.Namespace, s.id.ID); a == nil || a.ID != primaryID {
			return
		}
	}
}

// tendReplica has a replica keep the log that is not shipped yet, so that it can go on as the primary. A failure shows only then, as a gap.
func (s *shipper) tendReplica(ctx context.Context) {
	snap := s.cfg.Store.Snapshot()
	l := snap.OpenLog(s.id.Namespace, s.id.ID)
	if l == nil || snap.Pair(s.id.Namespace, s.id.ID) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	const onlyStandby = "SELECT NOT pg_is_in_recovery() AS leads \\gset\n\\if :leads\n\\quit\n\\endif\n"
	const dropLost = `SELECT pg_drop_replication_slot(slot_name)` + ownSlot + ` AND wal_status = 'lost';` + "\n"
	for a := range snap.AllocsByJob(s.id.Namespace, s.id.ID) {
		if runningServer(a) != nil && !snap.MayServe(a) {
			_, _ = logServer{node: s.cfg.Node(a.NodeID), alloc: a}.sql(ctx, onlyStandby+dropLost+makeSlot+advanceSlot+spareDisk, shippedUpTo(l), 0)
		}
	}
}

// askForBase has the primary's volume saved if the log continues no backup, or that volume has none. A backup during which the server
// was away succeeds without becoming a base, so the retries of failed backups do not cover this.
func (s *shipper) askForBase(ctx context.Context) {
	snap := s.cfg.Store.Snapshot()
	c, l, volume := snap.BackupConfig(), snap.OpenLog(s.id.Namespace, s.id.ID), shippedVolume(snap, snap.Job(s.id.Namespace, s.id.ID))
	if l == nil || volume == nil || snap.SchedulerConfig().RestoreHold {
		return
	}
	protected := snap.HasBase(l) && recordOf(snap, volume).Last() != nil
	if protected || s.asked != l.ID+volume.ID {
		s.asked, s.requests = l.ID+volume.ID, 0
	}
	running := s.saving.Load() || c.Wanted != nil || c.Saving.Requested > c.Saving.Served
	pause := retry.Delay(s.requests, baseRetry, baseEvery)
	if c.Saving.Canceled && s.requests > 0 { // somebody did not want that backup now
		pause = baseEvery
	}
	if protected || running || time.Since(s.askedTime) < pause {
		return
	}
	s.askedTime = time.Now()
	s.requests++
	if _, err := s.writer.Propose(ctx, "", &fsm.RecordLogs{ConfigIndex: c.CreateIndex, Wanted: []string{volume.ID}}); err != nil {
		s.cfg.Logger.Debug("cannot ask for a backup of a database", "database", s.id.ID, "namespace", s.id.Namespace, "error", err)
	}
}

// stop ends the log of a database that is no longer backed up, and frees its servers of the slot, which a restore may have brought.
func (s *shipper) stop(ctx context.Context, snap *state.Snapshot, job *model.Job) (err error) {
	if l := snap.OpenLog(s.id.Namespace, s.id.ID); l != nil {
		err = s.updateLog(ctx, l.ID, func(l *backup.Log) { l.Source, l.Problem = nil, "" })
	}
	for a := range snap.AllocsByJob(s.id.Namespace, s.id.ID) {
		if job != nil && runningServer(a) != nil {
			_, failed := logServer{node: s.cfg.Node(a.NodeID), alloc: a}.sql(ctx, dropSlot, 0, 0)
			err = errors.Join(err, failed)
		}
	}
	return err
}
