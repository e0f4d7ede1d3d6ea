package server_test

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/transfer"
)

// scenario is one use of a kind of operation.
type scenario struct {
	kind, variant string
	// steps are those to interrupt. The default is all that the kind has.
	steps []string
	// replicated gives db a replica. makesDatabase is set if the victim has a database that the operation makes.
	replicated, makesDatabase bool
	// keepsServer is set if the operation neither stops nor changes the database that apps use.
	keepsServer bool
	// prepare returns the request that starts the operation.
	prepare func(*site) (start func())
	// victim names the machine that a fault meets.
	victim func(*site) string
	// effect is what the operation changes. check, which has the lock, tests what else its "ok" claims.
	effect func(*picture)
	check  func(*interruption) error
	// mayFail has the steps at which a change of leader may end the operation.
	mayFail []string
	// cancellable has the steps at which it is also cancelled.
	cancellable []string
}

// request returns the preparation that calls first, and starts with one RPC.
func request[Req, Resp any](method rpc.Method[Req, Resp], r Req, first ...func(*site)) func(*site) func() {
	return func(s *site) func() {
		for _, do := range first {
			do(s)
		}
		return func() { ask(s, method, new(r)) }
	}
}

func called(name string) func(*site) string { return func(*site) string { return name } }

func ofThePrimary(s *site) string { return s.volume().NodeName }

// ofTheCopy names the machine of the volume that is not that of db, or else the one that is to get it.
func ofTheCopy(s *site) string {
	for v := range s.state().Volumes(state.Range{}) {
		if v.ID != s.volume().ID {
			return v.NodeName
		}
	}
	return "db3"
}

func newRows(p *picture)   { p.Rows = "new" }
func swapsRows(p *picture) { p.Rows, p.Aside = "new", "old" }
func upgraded(p *picture)  { p.Uses, p.Copy, p.Closed = "next", "old", true }

func expect(what string, got, want any) error {
	if got != want {
		return fmt.Errorf("%s is %v, want %v", what, got, want)
	}
	return nil
}

// backupFollows checks that the present data is saved, or is about to be. A later restore would otherwise take it back.
func backupFollows(in *interruption) error {
	snap, v := in.state(), in.volume()
	log := in.diskOf(v).Log
	saved := snap.BackupVolume(v.ID).Last().At > log[len(log)-1].At || snap.BackupConfig().WantedVolumes()[v.ID] != 0
	return expect("that the new data gets a backup", saved, true)
}

var (
	ofTheApp    = called("app1")
	switchOver  = request(msg.DatabaseSwitch, msg.SwitchRequest{Name: "db"}, (*site).awaitReplica, writeNew)
	importRows  = request(msg.DatabaseImport, msg.ImportDatabaseRequest{Name: "db", Import: transfer.Import{URL: "postgres://app:secret@source/app"}})
	theDatabase = msg.NameRequest{Name: "db"}
	upgrade     = request(msg.DatabaseUpgrade, msg.UpgradeDatabaseRequest{Name: "db", Upgrade: transfer.Upgrade{Version: "18", Name: "next"}})
)

var scenarios = []scenario{
	{
		kind: kindRelease, steps: []string{string(apps.BackingUp), string(apps.Migrating), string(apps.Starting)},
		prepare: migration("b"), victim: ofTheApp, effect: func(p *picture) { p.Code = "b" },
		check: func(in *interruption) error { return expect("the number of migrations", len(in.migrations), 1) },
	},
	{
		kind: kindRelease, variant: "without its database", steps: []string{string(apps.BackingUp)},
		prepare: migration("b"), victim: called("db1"), effect: func(p *picture) { p.Code = "b" },
	},
	{
		kind: kindRelease, variant: "that crashes", steps: []string{string(apps.Starting), string(apps.TakingBack)},
		prepare: migration(brokenCode), victim: ofTheApp, mayFail: []string{string(apps.Starting), string(apps.TakingBack)},
	},
	{
		kind: "db password", prepare: request(msg.DatabasePassword, theDatabase), victim: called("db1"),
		check: func(in *interruption) error {
			return expect("that the old password works", in.diskOf(in.volume()).Password == in.was.Password, false)
		},
	},
	{
		kind: "db delete", prepare: request(msg.DatabaseDelete, msg.DatabaseDeleteRequest{Name: "db", DetachApps: true}), victim: called("db1"),
		effect: func(p *picture) { p.Uses, p.Rows, p.Password = "", "", false },
	},
	{
		kind: "app delete", prepare: request(msg.AppDelete, msg.AppDeleteRequest{Name: "shop"}), victim: called("db1"),
		effect: func(p *picture) { *p = picture{} },
	},
	{kind: "db restore", prepare: func(s *site) func() { return s.sendDump }, victim: called("db1"), effect: swapsRows, check: backupFollows},
	{
		kind: "db restore -undo", victim: called("db1"), effect: func(p *picture) { p.Rows, p.Aside = p.Aside, p.Rows },
		prepare: request(msg.DatabaseRestore, msg.DatabaseRestoreRequest{Name: "db", Op: msg.RestoreUndo}, (*site).restoreDump),
	},
	{
		kind: "db restore -discard", keepsServer: true, victim: called("db1"), effect: func(p *picture) { p.Aside = "" },
		prepare: request(msg.DatabaseRestore, msg.DatabaseRestoreRequest{Name: "db", Op: msg.RestoreDiscard}, (*site).restoreDump),
	},
	{kind: "db import", prepare: importRows, victim: called("db1"), effect: swapsRows, check: backupFollows},
	{kind: "db import", variant: "into a pair", steps: []string{"dump"}, replicated: true, prepare: importRows, victim: ofThePrimary, effect: swapsRows},
	{
		kind: "db upgrade", prepare: upgrade, victim: called("db1"), effect: upgraded,
		cancellable: []string{"create", "inspect", "close", "dump", "load", "check", "swap", "compare"},
	},
	{
		kind: "db upgrade", variant: "without its copy", steps: []string{"inspect", "load", "switch"},
		prepare: upgrade, victim: ofTheCopy, makesDatabase: true, effect: upgraded,
	},
	{
		kind: "db reopen", victim: called("db1"), effect: func(p *picture) { p.Closed = false },
		prepare: request(msg.DatabaseReopen, theDatabase, func(s *site) {
			upgrade(s)()
			s.complete("db upgrade")
		}),
	},
	{
		kind: "db switch", replicated: true, victim: ofThePrimary,
		prepare: switchOver,
		check: func(in *interruption) error {
			return expect("that the primary has stayed", in.diskOf(in.volume()).inode == in.was.inode, false)
		},
	},
	{
		kind: "db switch", variant: "without its replica", steps: []string{"switch"}, replicated: true,
		victim: func(s *site) string {
			return s.state().Volume(s.state().Pair(model.DefaultNamespace, "db").Replica.VolumeID).NodeName
		},
		prepare: switchOver,
	},
	{
		kind: "db restore -at", victim: ofTheCopy, makesDatabase: true, effect: func(p *picture) { p.Copy = "new" },
		prepare: func(s *site) func() {
			want := apps.TimeRestore{Name: "past"}
			s.withNewRows(func() { want.At = time.Now().UnixNano() })
			return request(msg.DatabaseRestoreAt, msg.TimeRestoreRequest{Name: "db", Restore: want})(s)
		},
	},
	{
		kind: "db verify", prepare: request(msg.DatabaseVerify, theDatabase, writeNew), victim: ofTheCopy, makesDatabase: true,
		check: func(in *interruption) error { return expect("what it has checked", in.verified, "new") },
	},
	{
		kind: "job restore", victim: called("db1"), effect: newRows, mayFail: []string{"restore"},
		prepare: request(msg.BackupRestoreJob, msg.BackupRestoreJobRequest{Restore: backup.JobRestoreRequest{Job: "db"}}, (*site).saveNewRows),
	},
	{
		kind: "volume restore", victim: called("db1"), effect: newRows, mayFail: []string{"restore"},
		prepare: request(msg.BackupRestore, msg.BackupRestoreRequest{Restore: backup.RestoreRequest{Volume: "db-data"}}, (*site).saveNewRows),
	},
	{
		kind: "app restore", victim: called("db1"), effect: func(p *picture) { p.Code, p.Rows = "a", "new" }, mayFail: []string{"restore"},
		prepare: request(msg.AppRestore, msg.AppRestoreRequest{Name: "shop"}, (*site).saveNewRows, func(s *site) { s.release("b") }),
	},
	{
		kind: "volume promote", victim: called("db3"), effect: newRows,
		prepare: func(s *site) func() {
			s.withNewRows(s.makeStandby)
			return request(msg.VolumePromote, msg.VolumePromoteRequest{ID: s.volume().ID, Force: true, AcceptLoss: true})(s)
		},
	},
	{
		kind: "volume move", victim: called("db3"), mayFail: []string{"move"},
		prepare: func(s *site) func() { return request(msg.VolumeMove, msg.VolumeMoveRequest{ID: s.volume().ID})(s) },
	},
	{kind: "volume import", victim: called("db1"), prepare: func(s *site) func() { return func() { s.importInto(s.volume()) } }},
	{
		kind: "node lost", victim: called("db3"),
		prepare: request(msg.NodeLost, msg.NodeLostRequest{Machine: "db1"}, func(s *site) {
			s.addMachine("db4", "data", 8000)
			s.locked(s.machines["db1"].powerOff)
			time.Sleep(absence)
		}),
		check: func(in *interruption) error {
			return expect("that db passes its check", in.serving(in.state(), in.state().Job(model.DefaultNamespace, "db")).passes(), true)
		},
	},
	{
		kind: "node reboot", victim: called("db1"),
		prepare: func(s *site) func() {
			return request(msg.NodeReboot, msg.RebootRequest{Machines: []msg.RebootMachine{{ID: s.volume().NodeID, Name: "db1"}}, Timeout: 2 * absence})(s)
		},
		check: func(in *interruption) error {
			if in.fault != leaderEnds {
				return nil
			}
			return expect("the number of boots", in.machines["db1"].boots, 2)
		},
	},
	{
		kind: "job restart", prepare: request(msg.JobRestart, msg.RestartRequest{Name: "web"}), victim: ofTheApp,
		cancellable: []string{"restart"},
	},
	{
		kind: "job restart", variant: "in place", steps: []string{"restart", "await"}, victim: called("db1"),
		prepare: request(msg.JobRestart, msg.RestartRequest{Name: "db"}),
		check: func(in *interruption) error {
			return expect("that db passes its check", in.serving(in.state(), in.state().Job(model.DefaultNamespace, "db")).passes(), true)
		},
	},
	{kind: "fork", prepare: request(msg.ForkCreate, msg.ForkRequest{Name: "shop"}), victim: ofTheCopy, effect: func(p *picture) { p.Copy = "old" }},
	{
		kind: "rehearsal", victim: ofTheCopy,
		prepare: func(s *site) func() {
			return request(msg.ForkRehearse, msg.RehearseRequest{Write: *withCommand(shopWith("b"))})(s)
		},
		check: func(in *interruption) error {
			return expect("the number of migrations in production", len(in.migrations), 0)
		},
	},
}

// writeNew commits rows that no backup has yet.
func writeNew(s *site) { s.write("new") }

func migration(code string) func(*site) func() {
	return func(s *site) func() { return request(msg.ObjectsWrite, *withCommand(shopWith(code)))(s) }
}

// withNewRows has the database hold the rows "new" while a copy is made. It then gets another password than the copy has.
func (s *site) withNewRows(save func()) {
	s.write("new")
	save()
	s.write("old")
	ask(s, msg.DatabasePassword, new(theDatabase))
	s.complete("db password")
}

func (s *site) saveNewRows() { s.withNewRows(s.backUp) }

func (s *site) backUp() {
	asked := ask(s, msg.BackupRun, &msg.BackupStartRequest{}).Config.Saving.Requested
	s.until("the backup is made", func() bool { return s.state().BackupConfig().Saving.Served >= asked })
}

func (s *site) makeStandby() {
	ask(s, msg.VolumeSet, &msg.VolumeSetRequest{ID: s.volume().ID, Change: copies.Change{Standby: new(true), StandbyInterval: new(time.Hour)}})
	s.until("the standby is whole", func() bool {
		return cmp.Or(s.state().VolumeCopies(s.volume().ID).Standby, &model.VolumeStandby{}).At != 0
	})
}

func (s *site) awaitReplica() {
	s.until("the replica is in sync", func() bool { return s.state().Pair(model.DefaultNamespace, "db").Mode == replica.InSync })
}

// sendDump starts a restore. As the command does, it repeats an upload that was interrupted.
func (s *site) sendDump() {
	id := ask(s, msg.DatabaseRestore, &msg.DatabaseRestoreRequest{Name: "db"}).Operation.ID
	upload := func() error {
		stream, err := msg.DatabaseUpload.Open(s.ctx, s.call)
		if err != nil {
			return err
		}
		defer stream.Close()
		_ = stream.Send(&msg.ArchivePart{ID: id}) // if these fail, Recv returns the error
		_ = stream.Send(&msg.ArchivePart{Data: []byte(dumpOf("new")), End: true})
		_, err = stream.Recv()
		return err
	}
	s.running.Go(func() {
		for retry.Transient(upload()) && wake.Sleep(s.ctx, time.Second) {
		}
	})
}

func (s *site) restoreDump() {
	s.sendDump()
	s.complete("db restore")
	s.backUp()
}
