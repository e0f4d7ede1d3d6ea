package dumps

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	pg "github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/transfer"
)

// An upgrade restores a dump of the old database into a new one. The old one is closed from before the dump, and is opened again only if
// no app has had the new URL. So at no time can both take writes.

// upgrade is one call of a step. The restore is that into the new database.
type upgrade struct {
	*restore
	old *restore
}

func (h *Handlers) upgradeKind() operations.Kind {
	step := func(do func(*upgrade, context.Context) error) func(context.Context, *operations.Run) error {
		return h.step(func(r *restore, ctx context.Context) error {
			old, err := h.restoreOf(r.op, r.op.Subject)
			if err != nil {
				return err
			}
			return do(&upgrade{r, old}, ctx)
		})
	}
	create := func(ctx context.Context, op *operations.Run, p *progress) error {
		return h.cfg.Settings.MakeSuccessor(ctx, op, p.Upgrade)
	}
	awaitApps := func(r *restore, ctx context.Context) error { return h.cfg.Settings.UpdateApps(ctx, r.op, r.job.ID) }
	// Until the apps are switched, the upgrade can still be undone, so they are never led to a server that is away.
	awaitNew, switchApps := patient(h.step((*restore).awaitServer)), step((*upgrade).switchApps)
	switchOnceUp := func(ctx context.Context, op *operations.Run) error {
		if !op.Final {
			if err := awaitNew(ctx, op); err != nil {
				return err
			}
		}
		return switchApps(ctx, op)
	}
	undo, left := operations.Decoded(h.undoUpgrade), operations.LeftoversOf(leftOfUpgrade)
	return operations.Kind{
		Name: transfer.KindUpgrade, Needs: msg.DatabaseUpgrade.Needs, Undo: undo, Leftovers: left,
		NoGoal: "it retires its subject, and releases bring the apps to the successor",
		Steps: []operations.Step{
			{Name: "create", Run: operations.Decoded(create), Limit: startLimit},
			{Name: "inspect", Run: step((*upgrade).inspect), Limit: startLimit},
			{Name: "close", Run: step((*upgrade).closeOld), Limit: prepareLimit},
			{Name: "dump", Run: patient(step((*upgrade).dump))},
			{Name: "load", Run: patient(h.step((*restore).load))},
			{Name: "check", Run: patient(h.step((*restore).check))},
			{Name: "swap", Run: patient(h.step((*restore).swap))},
			{Name: "compare", Run: patient(step((*upgrade).compareServers))},
			{Name: "switch", Run: switchOnceUp},
			{Name: "retire", Run: h.step((*restore).retire), Final: true},
			{Name: "apps", Run: h.step(awaitApps), Limit: startLimit},
		},
	}
}

// awayLimit is how long the old database stays closed for a server that is away.
const awayLimit = 3 * time.Minute

// patient fails a step of unknown length once a database has been away for too long. A step's Limit would count its work too.
func patient(run func(context.Context, *operations.Run) error) func(context.Context, *operations.Run) error {
	var since sync.Map // by the ID of an operation
	return func(ctx context.Context, op *operations.Run) error {
		err := run(ctx, op)
		if model.CodeOf(err) != model.CodeUnavailable || ctx.Err() != nil {
			since.Delete(op.ID)
			return err
		}
		if first, _ := since.LoadOrStore(op.ID, time.Now()); time.Since(first.(time.Time)) > awayLimit {
			since.Delete(op.ID)
			return fmt.Errorf("it gave up after %v: %s", awayLimit, err.Error())
		}
		return err
	}
}

// enter returns a PostgreSQL database for a plan, if the author of ctx may run commands in it.
func (h *Handlers) enter(ctx context.Context, snap *state.Snapshot, namespace, name string) (*restore, error) {
	c, err := h.containerOf(snap, namespace, name)
	switch {
	case err != nil:
		return nil, err
	case !c.isPostgres():
		return nil, model.Errorf(model.CodeInvalid, "%s is %s, and this is only for postgres: use steppe db dump and steppe db restore", name, c.engineName())
	case c.job.Meta[transfer.MetaSuccessor] != "":
		return nil, conflict("%s is closed, because %s has taken its place: see steppe db reopen -help", name, c.job.Meta[transfer.MetaSuccessor])
	}
	if err := c.checkEntry(ctx, snap, kindRestore); err != nil {
		return nil, err
	}
	r := &restore{container: c, handlers: h, engine: &postgres}
	return r, preparePostgres(ctx, r)
}

// serverSize is an expression for measure.
const serverSize = `(SELECT sum(pg_database_size(oid)) FROM pg_database WHERE ` + ownDatabases + `)`

// leftBehind is a query for what a dump does not carry. It leaves out the settings that are made for the log, the replica and a restore.
const leftBehind = `SELECT 'These settings of ALTER SYSTEM do not come along: ' || string_agg(name, ', ' ORDER BY name) || '.' FROM pg_file_settings
	WHERE sourcefile LIKE '%%/postgresql.auto.conf'
	AND name !~ '^(primary_|synchronous_standby_names|max_slot_wal_keep_size|hot_standby$|restore_command|steppe\.)' HAVING count(*) > 0;
SELECT 'These settings of ALTER ROLE ALL do not come along: ' || string_agg(split_part(s, '=', 1), ', ') || '.' FROM pg_db_role_setting, unnest(setconfig) s
	WHERE (setdatabase, setrole) = (0, 0) HAVING count(*) > 0;
SELECT 'These replication slots do not come along: ' || string_agg(slot_name, ', ' ORDER BY slot_name) || '.' FROM pg_replication_slots
	WHERE slot_type = 'physical' AND slot_name !~ '^steppe_' AND NOT temporary HAVING count(*) > 0;
SELECT 'Prepared transactions will fail the upgrade unless they have ended by then. There are ' || count(*) || '.' FROM pg_prepared_xacts HAVING count(*) > 0;
SELECT 'These databases admit no connections, and are not copied: ' || string_agg(datname, ', ' ORDER BY datname) || '.' FROM pg_database
	WHERE NOT datallowconn AND datname <> 'template0' HAVING count(*) > 0;
SELECT 'These roles have MD5 passwords, which you must set again: ' || string_agg(rolname, ', ' ORDER BY rolname) || '.' FROM pg_authid
	WHERE rolpassword LIKE 'md5%%' AND rolname <> 'postgres' HAVING count(*) > 0`

func (h *Handlers) startUpgrade(ctx context.Context, req *msg.UpgradeDatabaseRequest) (*transfer.Plan, error) {
	snap, want := h.cfg.Store.Snapshot(), req.Upgrade
	if first := operations.StartedBy(snap, req.RequestID); first != nil {
		return &transfer.Plan{Operation: first}, nil
	}
	old, err := h.enter(ctx, snap, req.RequestNamespace(), req.Name)
	if err != nil {
		return nil, err
	}
	namespace := old.job.Namespace
	if pair := snap.Pair(namespace, req.Name); apps.Replicated(old.job) && (pair == nil || pair.Mode != replica.InSync) {
		return nil, conflict("the replica of %s is not in sync, so it cannot be closed with its primary: wait for it, or run steppe set -no-replica %s",
			req.Name, old.here())
	}
	plan := &transfer.Plan{Apps: snap.UsersAndWaiting(namespace, req.Name)}
	start := operations.Request{
		Kind: transfer.KindUpgrade, Namespace: namespace, Subject: req.Name, RequestID: req.RequestID, DryRun: true,
		Holds: []string{operation.HoldJob(req.Name), operation.HoldVolume(old.volume.ID)}, Apps: append([]string{req.Name}, plan.Apps...),
	}
	if _, err := h.cfg.Driver.Start(ctx, start); err != nil { // an upgrade in progress is a better reason than its database's name
		return nil, err
	}
	if plan.Warnings, err = h.cfg.Settings.PlanSuccessor(ctx, old.job, &want); err != nil {
		return nil, err
	}
	login, err := old.planLogin(ctx, snap)
	if err != nil {
		return nil, err
	}
	major, bytes, err := measure(ctx, old.within("template1"), serverSize)
	if err != nil {
		return nil, err
	}
	left, err := old.sql(ctx, leftBehind)
	if err != nil {
		return nil, err
	}
	plan.Name, plan.FromVersion, plan.Version, plan.Image = want.Name, strconv.Itoa(major), want.Version, want.Image
	plan.Bytes, plan.Pause, plan.Warnings = bytes, pauseFor(bytes), slices.Concat(plan.Warnings, login, left)
	start.Holds, start.Apps = append(start.Holds, operation.HoldJob(want.Name)), append(start.Apps, want.Name)
	start.DryRun, start.Data = want.DryRun, progress{Upgrade: &want}
	plan.Operation, err = h.cfg.Driver.Start(ctx, start)
	return plan, err
}

// inspect refuses what would fail the copy, while the old database still serves.
func (u *upgrade) inspect(ctx context.Context) error {
	if err := u.prepare(ctx); err != nil {
		return err
	}
	has, _, err := measure(ctx, u.within("template1"), "0")
	if err != nil {
		return err
	}
	if asked, _, _ := strings.Cut(u.Upgrade.Version, "."); strconv.Itoa(has) != asked {
		return conflict("%s has PostgreSQL %d, and not %s, so nothing was changed", u.Upgrade.Image, has, asked)
	}
	needed, err := u.old.within("template1")(ctx, listExtensions) // that is loaded too, although it is thrown away
	if err != nil {
		return err
	}
	err = u.old.eachDatabase(ctx, func(name string) error {
		names, err := u.old.within(name)(ctx, listExtensions)
		needed = append(needed, names...)
		return err
	})
	if err != nil {
		return err
	}
	if err := u.checkExtensions(ctx, needed, "Name an image that has them with -image, or drop them first"); err != nil {
		return err
	}
	_, bytes, err := measure(ctx, u.old.within("template1"), serverSize)
	if err != nil {
		return err
	}
	if err := u.checkRoom(ctx, bytes); err != nil {
		return err
	}
	if err := u.copyLoginRules(ctx); err != nil {
		return err
	}
	if u.old.job.Meta[apps.MetaTuned] == "" { // without an init, it would take an interrupted dump for a crash, and empty its unlogged tables
		if err := u.handlers.cfg.Settings.AwaitLogin(ctx, u.op, u.old.job.ID); err != nil {
			return err
		}
	}
	return u.awaitReplica()
}

func (u *upgrade) checkRoom(ctx context.Context, bytes int64) error {
	room, err := u.room(ctx)
	if err != nil || room >= bytes {
		return err
	}
	remedy := "Free space on node " + u.volume.NodeName
	if u.volume.SizeMB > 0 {
		remedy = "It has the size of the old volume: raise that with steppe volume set -size SIZE " + hint.InNamespace(u.job.Namespace, u.old.volume.Name)
	}
	return conflict("the new volume has room for %s, and needs it for %s of data and for their dump, so nothing was changed. %s",
		humanize.IBytes(uint64(max(room, 0))), humanize.IBytes(uint64(bytes)), remedy)
}

func (u *upgrade) closeOld(ctx context.Context) error {
	if u.ClosedAt == 0 {
		if err := u.old.awaitReplica(); err != nil { // one that is away would miss the rules, and could take over later
			return err
		}
		u.ClosedAt = time.Now().UnixNano()
		if err := u.save(ctx); err != nil {
			return err
		}
	}
	if err := u.old.close(ctx); err != nil {
		return err
	}
	return u.op.Say(ctx, "%s is closed.", u.old.job.ID)
}

// dump passes the old server's dump through the leader, which rewrites it as it does an upload. With --clean, it has the settings and
// privileges of the database postgres too.
func (u *upgrade) dump(ctx context.Context) error {
	if u.Stored > 0 {
		return nil
	}
	before, err := u.old.countServer(ctx, u.restore)
	if err != nil {
		return err
	}
	u.Census = before.digest()
	err = u.withinRoom(ctx, "the dump", func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		in, out := io.Pipe()
		var dumping sync.WaitGroup
		defer dumping.Wait()
		defer in.Close()
		defer cancel()
		dumping.Go(func() {
			script := postgresLogin + pg.DumpEncoding + `exec pg_dumpall --clean --if-exists --exclude-database='` + loadPrefix + `*'`
			err := u.old.run(ctx, command{script: script, out: out})
			if err != nil && ctx.Err() == nil && u.old.awaitServer(ctx) != nil {
				err = u.old.away(err)
			}
			out.CloseWithError(err)
		})
		file, err := dumpfile.Open(in, "postgres")
		if err != nil {
			return err
		}
		return u.storeRewritten(ctx, u.successorRewriter(), file)
	})
	if err != nil {
		return err
	}
	return u.save(ctx)
}

// manageRoles keeps the apps' power over roles. Before version 16, whoever could create roles could manage all that are no superusers.
const manageRoles = `SELECT format('GRANT %%I TO %%I WITH ADMIN TRUE%%s', r.rolname, a.rolname,
		CASE WHEN NOT EXISTS (SELECT FROM pg_auth_members WHERE (roleid, member) = (r.oid, a.oid)) THEN ', INHERIT FALSE, SET FALSE' END)
	FROM pg_roles r, pg_roles a WHERE :SERVER_VERSION_NUM >= 160000 AND a.rolname = %s AND a.rolcreaterole AND NOT a.rolsuper
	AND r.rolname !~ '^(pg|steppe)_' AND NOT pg_has_role(r.oid, a.oid, 'MEMBER') AND NOT EXISTS (SELECT FROM pg_roles s
		WHERE (s.rolsuper OR s.rolreplication OR s.rolname IN ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files'))
		AND pg_has_role(r.oid, s.oid, 'MEMBER')) \gexec`

// compareServers first removes what the restore has left in the new server.
func (u *upgrade) compareServers(ctx context.Context) error {
	if err := reviewPostgres(ctx, u.restore); err != nil {
		return err
	}
	u.Plan = nil // its roles stay
	if err := u.clean(ctx); err != nil {
		return err
	}
	if err := u.dropDatabases(ctx, earlierPrefix); err != nil {
		return err
	}
	major, _, err := measure(ctx, u.old.within("template1"), "0")
	if err != nil {
		return err
	}
	if major < 16 {
		user, _ := apps.LoginOf(u.job)
		if _, err := u.sql(ctx, manageRoles, literal(user)); err != nil {
			return err
		}
	}
	copied, err := u.countServer(ctx, u.restore)
	if err != nil {
		return err
	}
	if err := u.old.close(ctx); err != nil { // a session may have been logging in when it was closed
		return err
	}
	original, err := u.old.countServer(ctx, u.restore)
	if err != nil {
		return err
	}
	return u.compare(ctx, original, copied, "A superuser's session, an extension or a failover can do that: try again")
}

func (u *upgrade) switchApps(ctx context.Context) error {
	snap := u.op.Snapshot()
	for _, app := range snap.UsersAndWaiting(u.job.Namespace, u.old.job.ID) {
		for _, r := range snap.Releases(u.job.Namespace, app) {
			if r.Status.Active() { // if it were taken back, its jobs would name the old database again
				return operations.Wait("waiting for v%d of %s to end: steppe rollback %s ends it", r.Number, app, hint.InNamespace(u.job.Namespace, app))
			}
		}
	}
	if !u.op.Final { // not in the step before, whose repetition would find the rows that these jobs have changed
		if err := u.startTimescaleJobs(ctx); err != nil {
			return err
		}
	}
	if err := u.op.MakeFinal(ctx); err != nil {
		return err
	}
	return u.handlers.cfg.Settings.SwitchApps(ctx, u.op, u.job.ID)
}

// retire is a step of an upgrade, whose restore r is.
func (r *restore) retire(ctx context.Context) error {
	if err := r.handlers.cfg.Settings.Retire(ctx, r.op, r.job.ID); err != nil {
		return fmt.Errorf("the apps use %s, and %s is closed, but it could not be stopped: %w", r.job.ID, r.op.Subject, err)
	}
	if err := r.backUp(ctx); err != nil {
		return err
	}
	closed := time.Duration(r.op.StepTime - r.ClosedAt).Round(time.Second)
	return r.op.SayAll(ctx,
		fmt.Sprintf("%s has taken the place of %s, %v after that was closed.", r.job.ID, r.op.Subject, closed),
		fmt.Sprintf("%s is stopped, and keeps its data. To be rid of it: steppe db delete %s", r.op.Subject, hint.InNamespace(r.job.Namespace, r.op.Subject)))
}

// hasSwitched reports whether an app may have written to an upgrade's new database.
func hasSwitched(snap *state.Snapshot, op *operation.Operation, p *progress) bool {
	return op.Final && (op.Step != "switch" || len(snap.UsersAndWaiting(op.Namespace, p.Upgrade.Name)) > 0)
}

func leftOfUpgrade(snap *state.Snapshot, op *operation.Operation, p *progress) (left []string) {
	if hasSwitched(snap, op, p) {
		return nil
	}
	if p.ClosedAt != 0 {
		left = append(left, op.Subject+" may still be closed for its upgrade. To open it: steppe db reopen "+hint.InNamespace(op.Namespace, op.Subject))
	}
	if job := snap.Job(op.Namespace, p.Upgrade.Name); job != nil && job.Meta[transfer.MetaMadeBy] == op.ID {
		left = append(left, fmt.Sprintf("the unfinished upgrade leaves %s, whose copy may be incomplete, but newer than any backup. "+
			"To be rid of it: steppe db delete %s", job.ID, hint.InNamespace(op.Namespace, job.ID)))
	}
	return left
}

// undoUpgrade opens the old database and erases the new one, unless an app may have written to that.
func (h *Handlers) undoUpgrade(ctx context.Context, op *operations.Run, p *progress) error {
	if hasSwitched(op.Snapshot(), &op.Operation, p) {
		return op.Say(ctx, "%s has the data, and %s stays closed.", p.Upgrade.Name, op.Subject)
	}
	if p.ClosedAt != 0 {
		old, err := h.restoreOf(op, op.Subject)
		if err != nil { // the copy may be all that is left
			return fmt.Errorf("%w. So %s is kept, although it may be incomplete", err, p.Upgrade.Name)
		}
		if err := old.open(ctx); err != nil {
			return err
		}
		p.ClosedAt = 0
		if err := op.Save(ctx, p); err != nil {
			return err
		}
	}
	return h.cfg.Settings.EraseSuccessor(ctx, op, p.Upgrade.Name)
}
