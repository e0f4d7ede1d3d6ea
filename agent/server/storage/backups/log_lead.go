package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

const (
	// shipEvery keeps the log well within a minute of the database. An idle one is recorded every other time.
	shipEvery = 20 * time.Second
	// serverLook is how soon a server that has just started or taken over is noticed.
	serverLook = time.Second
	// baseEvery is how often a backup is asked for while a log has none.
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
	// asked has the log and the volume for which a backup was last asked, and when.
	asked     string
	askedTime time.Time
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
	if a.Terminal() || a.ClientStatus != model.ClientRunning || !apps.IsPostgres(a.Job) {
		return nil
	}
	if task := a.TaskStates[apps.MainTask(a.Job.TaskGroups[0]).Name]; task != nil && task.State == model.TaskRunning && !task.Warming {
		return task
	}
	return nil
}

func (s *shipper) round(ctx context.Context, snap *state.Snapshot, job *model.Job, volume *model.HostVolume) {
	var err error
	var pause time.Duration // none means that only a change starts the next round
	if volume == nil {
		err = s.stop(ctx, snap, job)
	} else if a := snap.DatabaseServer(s.id.Namespace, s.id.ID); a != nil && runningServer(a) != nil {
		pause, err = s.ship(ctx, volume)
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
func (s *shipper) ship(ctx context.Context, volume *model.HostVolume) (time.Duration, error) {
	began := time.Now()
	var err error
	for more, goal := true, new(logGoal); more && err == nil; {
		more, err = s.shipSome(ctx, s.id, goal, shipEvery*3/2)
		s.tendReplica(ctx)
	}
	snap := s.cfg.Store.Snapshot()
	l := snap.OpenLog(s.id.Namespace, s.id.ID)
	switch {
	case l == nil || errors.Is(err, errNotServing) && s.failures < 5: // it is starting
		return 0, errors.Join(err, errNotServing)
	case err != nil:
		return 0, errors.Join(err, s.updateLog(ctx, l.ID, func(l *backup.Log) { l.Problem = problem(err) }))
	}
	return max(shipEvery-time.Since(began), serverLook), s.askForBase(ctx, snap, l, volume)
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

// askForBase has the primary's volume saved if the log continues no backup, or that volume has none.
func (s *shipper) askForBase(ctx context.Context, snap *state.Snapshot, l *backup.Log, volume *model.HostVolume) error {
	c := snap.BackupConfig()
	running := s.saving.Load() || c.Wanted != nil || c.Saving.Requested > c.Saving.Served
	askedLately := s.asked == l.ID+volume.ID && time.Since(s.askedTime) < baseEvery
	if running || askedLately || snap.HasBase(l) && recordOf(snap, volume).Last() != nil {
		return nil
	}
	s.asked, s.askedTime = l.ID+volume.ID, time.Now()
	_, err := s.writer.Propose(ctx, "", &fsm.RecordLogs{ConfigIndex: c.CreateIndex, Wanted: []string{volume.ID}})
	return err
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
