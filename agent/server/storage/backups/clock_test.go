package backups

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/backup"
)

func TestAWrongClockNeitherPrunesNorStaysTheNewest(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(aDay)
	w.after(aDay)
	w.cfg.TimeInDoubt = func() bool { return true }
	w.after(400 * aDay)
	if got := w.runs(); got != 3 {
		t.Fatalf("%d runs are left while the time is in doubt, want 3", got)
	}

	w.cfg.TimeInDoubt = nil
	w.write("db", "after the repair")
	must(w.requestRun(w.ctx(), &msg.BackupStartRequest{}))
	w.after(time.Hour - 400*aDay)
	for run := range w.Store.Snapshot().BackupRuns() {
		if run.Started > w.clock.Load() {
			t.Errorf("run %s is still dated in the future", run.ID)
		}
	}
	w.write("db", "a mistake")
	must(w.restore(backup.RestoreRequest{Volume: "db"}))
	w.holds("db", "a", "after the repair")
}
