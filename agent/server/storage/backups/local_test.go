package backups

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

func TestDatabasesAreCopiedDaily(t *testing.T) {
	const day = 24 * time.Hour
	w := newWorld(t, "cluster")
	w.node("n1", "one", "default")
	for _, name := range []string{"db", "cache"} {
		w.Must(&fsm.RegisterJob{Job: &model.Job{ID: name, Namespace: "default", Meta: map[string]string{apps.MetaDatabase: "valkey"}}})
	}
	w.volume("db-data", "n1")
	w.volume("cache-data", "n1", func(v *model.HostVolume) { v.Policy = &model.VolumePolicy{Backup: new(false)} })
	w.volume("uploads", "n1")
	wantAfter := func(pause time.Duration, want int) {
		t.Helper()
		w.clock.Add(int64(pause))
		must(0, w.tendLocal(t.Context(), w.Store.Snapshot()))
		listed := 0
		for row := range w.Store.Snapshot().BackupVolumes() {
			listed += len(row.LocalPoints())
		}
		if stored := must(filepath.Glob(filepath.Join(w.dir, "n1/local/*/*/volumes/*/backups/*"))); listed != want || len(stored) != want {
			t.Fatalf("%d copies are listed and %d stored, want %d", listed, len(stored), want)
		}
	}
	wantAfter(0, 1)
	wantAfter(day-time.Hour, 1)
	wantAfter(time.Hour, 2)
	for i := range 8 {
		wantAfter(day, min(3+i, localDays))
	}
	if w.HasBackup(w.ctx(), w.Store.Snapshot().Volume("db-data")) {
		t.Error("a local copy counts as a backup for the loss of its node")
	}

	w.setStatus("n1", model.NodeStatusDown)
	wantAfter(30*day, localDays)
	_, err := w.restore(backup.RestoreRequest{Volume: "db-data"})
	failsWith(t, err, "no local copy that can be read now")
	w.setStatus("n1", model.NodeStatusReady)
	wantAfter(0, 1)

	must(w.begin(backup.Setup{Address: filepath.Join(w.dir, "backups")}))
	w.after(time.Hour)
	wantAfter(day, 1)
	wantAfter(localDays*day, 0)
	must(w.change(w.ctx(), &msg.BackupChangeRequest{Change: backup.Change{Disabled: new(true)}}))
	wantAfter(0, 1)
	w.Must(&fsm.DeleteVolume{ID: "db-data"})
	wantAfter(0, 0)
}
