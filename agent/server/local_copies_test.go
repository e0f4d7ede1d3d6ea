package server_test

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/verdict"
)

func siteWithoutBackups(t *testing.T) *site {
	s := newSite(t, 1, func(*cluster, *operations.Kind) {})
	s.fill(false)
	return s
}

// migrate deploys some code with a release command, and returns the release once it has ended.
func (s *site) migrate(code string, noBackup bool) (r *apps.Record) {
	deploy := withCommand(shopWith(code))
	deploy.NoBackup = noBackup
	number := ask(s, msg.ObjectsWrite, deploy).Release.Number
	s.until("the release ends", func() bool {
		r = s.state().Release(model.DefaultNamespace, "shop", number)
		return !r.Status.Active()
	})
	return r
}

func (s *site) localCopies() []backup.Point {
	return s.state().BackupVolume(s.volume().ID).LocalOf(s.volume()).Points
}

// localBytes returns how much the local copies on a machine take.
func (s *site) localBytes(machine string) (sum int64) {
	files, _ := filepath.Glob(filepath.Join(s.dir, machine, "*/local-copies/volumes/*/*/*"))
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			sum += info.Size()
		}
	}
	return sum
}

func (s *site) want(what string, got, want any) {
	s.t.Helper()
	if !reflect.DeepEqual(got, want) {
		s.fail("%s: got %v, want %v", what, got, want)
	}
}

func TestFailedMigrationIsTakenBackWithoutBackups(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := siteWithoutBackups(t)
		r := s.migrate(droppingCode, false)
		s.want("the release and the rows", [2]string{string(r.Status), s.picture().Rows}, [2]string{string(apps.Failed), "nothing"})
		words := strings.Fields(strings.Join(r.Steps, " "))
		at := words[slices.Index(words, "-at")+1]
		s.want("the bytes on other machines", s.localBytes("app1")+s.localBytes("db3"), int64(0))

		ask(s, msg.BackupRestore, &msg.BackupRestoreRequest{Restore: backup.RestoreRequest{Volume: "db-data", PointID: at}})
		s.complete(restores.VolumeRestore)
		s.want("the rows after volume restore", s.picture().Rows, "old")

		s.write("new")
		ask(s, msg.AppRestore, &msg.AppRestoreRequest{Name: "shop"})
		s.complete(apps.OperationRestore)
		s.want("the rows after app restore", s.picture().Rows, "old")

		snap, v := s.state(), s.volume()
		s.want("that it has a backup", verdict.Best(snap, []*model.HostVolume{v}, func(string) bool { return true }).Exists(), false)
		s.want("its exposure", verdict.Exposure(snap, v, time.Now())[0].Code, verdict.NoBackups)
		_, err := msg.BackupRestore.Call(s.ctx, s.call, &msg.BackupRestoreRequest{
			Restore: backup.RestoreRequest{Volume: "db-data", As: "other", NodeID: s.machines["db3"].ID},
		})
		s.want("the code of a restore on another node", model.CodeOf(err), model.CodeConflict)

		s.write("new")
		s.setUpBackups()
		ask(s, msg.BackupRestoreJob, &msg.BackupRestoreJobRequest{Restore: backup.JobRestoreRequest{Job: "db", PointID: at}})
		s.complete(restores.JobRestore)
		s.want("the rows after backup init and job restore", s.picture().Rows, "old")
		s.migrate("b", false)
		s.want("the number of local copies beside backups", len(s.localCopies()), 1)
	})
}

func TestDatabaseWithAReplicaGoesBackToItsLocalCopy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newSite(t, 1, func(*cluster, *operations.Kind) {})
		s.fill(true)
		s.awaitReplica()
		s.migrate(droppingCode, false)
		ask(s, msg.BackupRestoreJob, &msg.BackupRestoreJobRequest{Restore: backup.JobRestoreRequest{Job: "db"}})
		s.complete(restores.JobRestore)
		s.want("the rows", s.picture().Rows, "old")
		s.awaitReplica()
	})
}

func TestLocalCopiesKeepToTheirRoom(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := siteWithoutBackups(t)
		limit := func(bytes int64) { s.locked(func() { s.machines["db1"].localLimit = bytes }) }
		s.migrate("b", false)
		room := s.localBytes("db1") * 29 / 10
		limit(room)
		s.write("c")
		s.migrate("c", false)
		second := s.localCopies()[0]
		s.write("d")
		s.want("the release that needs the oldest copy's room", s.migrate("d", false).Status, apps.Live)
		s.want("the copies that are left", s.localCopies()[1:], []backup.Point{second})
		s.want("that they fit", s.localBytes("db1") <= room, true)

		limit(1)
		third := s.localCopies()[0]
		r := s.migrate(droppingCode, false)
		for _, text := range []string{"nothing was changed", "no room", "steppe backup init", "-no-backup"} {
			if !strings.Contains(r.Failure, text) {
				t.Errorf("got the failure %q, want %q in it", r.Failure, text)
			}
		}
		s.want("the rows", s.picture().Rows, "d")
		s.want("the copies after a failure", s.localCopies(), []backup.Point{third})
		s.want("its exposure", verdict.Exposure(s.state(), s.volume(), time.Now())[1].Code, verdict.LocalFailed)
		s.want("the release without a backup", s.migrate("e", true).Status, apps.Live)

		back, err := migrate.Back(s.state())
		if err == nil {
			_, err = s.leader().host.Propose(s.ctx, back.Commands...)
		}
		s.want("the error of the way back", err, nil)
		s.want("that the previous release finds a record", s.state().BackupVolume(s.volume().ID) != nil, false)
	})
}
