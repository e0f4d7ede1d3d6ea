package server_test

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

func siteWithLog(t *testing.T) *site {
	s := newSite(t, 1, func(*cluster, *operations.Kind) {})
	s.open(false)
	return s
}

func (s *site) openLog() *backup.Log { return s.state().OpenLog(model.DefaultNamespace, "db") }

// soon fails unless something happens within a time.
func (s *site) soon(what string, limit time.Duration, ok func() bool) {
	s.t.Helper()
	began := time.Now()
	s.until(what, ok)
	if took := time.Since(began); took > limit {
		s.fail("it took %v until %s, want at most %v", took, what, limit)
	}
}

func TestRestoredLogGetsABaseAlthoughItsServerRestarts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := siteWithLog(t)
		before := s.openLog().ID
		ask(s, msg.BackupRestoreJob, &msg.BackupRestoreJobRequest{Restore: backup.JobRestoreRequest{Job: "db"}})
		s.soon("a backup is asked for", 15*time.Second, func() bool { return s.openLog().ID != before && s.state().BackupConfig().Wanted != nil })
		s.locked(func() { clear(s.machines["db1"].processes) })
		s.until("that backup has ended", func() bool { return s.state().BackupConfig().Wanted == nil })
		if s.state().HasBase(s.openLog()) {
			t.Fatal("the restart has not met the backup")
		}
		s.soon("the log has a base", 15*time.Second, func() bool { return s.state().HasBase(s.openLog()) })
	})
}

func TestNewReplicaKeepsTheLogWhileShippingHangs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := siteWithLog(t)
		s.locked(func() { s.machines["app2"].frozen = true })
		s.write("new")
		ask(s, msg.AppChange, &msg.AppChangeRequest{Name: "db", Change: apps.Change{Replica: new(true)}})
		s.until("there is a pair", func() bool { return s.state().Pair(model.DefaultNamespace, "db") != nil })
		s.awaitReplica()
		spare := s.state().Volume(s.state().Pair(model.DefaultNamespace, "db").Replica.VolumeID)
		s.soon("the replica has its slot", 3*time.Second, func() (has bool) {
			s.locked(func() { has = s.diskOf(spare).hasSlot })
			return has
		})
	})
}
