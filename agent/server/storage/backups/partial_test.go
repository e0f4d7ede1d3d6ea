package backups

import (
	"fmt"
	"slices"
	"testing"
	"time"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// migrate has a release go live that has changed a volume.
func (w *world) migrate(number int, volume string) {
	w.write(volume, fmt.Sprint("migration ", number))
	release := apps.Release{Namespace: model.DefaultNamespace, App: "shop", Number: number, Status: apps.Live}
	w.Must(&fsm.PutRelease{Release: release, Backup: []string{volume}})
}

func TestBackupOfAReleaseIsPartial(t *testing.T) {
	w, _, _ := newCluster(t)
	night := *w.after(aDay)
	w.migrate(1, "db")
	c := w.after(time.Minute)
	snap := w.Store.Snapshot()
	runs, files := slices.Collect(snap.BackupRuns()), snap.BackupVolume("files")
	if len(runs) != 2 || len(files.Points) != 1 || len(snap.BackupVolume("db").Points) != 2 {
		t.Fatalf("the release's backup has displaced the night's, or saved other volumes: %+v", runs)
	}
	if whole, last := runs[0], runs[1]; whole.Partial || whole.Older != 0 || !last.Partial || last.Older != 1 || last.Oldest != files.Last().At {
		t.Errorf("the runs are described as %+v and %+v", whole, last)
	}
	if c.Wanted != nil || c.Saving.Succeeded >= c.Saving.Started || c.OverdueAt != night.OverdueAt {
		t.Errorf("it passes for a whole backup: %+v", c)
	}
}

func TestFailedBackupAfterAReleaseShowsAndIsRepeated(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(aDay)
	w.migrate(1, "db")
	w.setStatus("a", model.NodeStatusDown)
	if c := w.after(time.Minute); c.Saving.Failed != 1 || w.Store.Snapshot().BackupVolume("db").Problem == "" {
		t.Fatalf("the failure does not show: %+v", c.Saving)
	}
	w.setStatus("a", model.NodeStatusReady)
	w.after(time.Minute)
	w.write("db", "lost")
	must(w.restore(backup.RestoreRequest{Volume: "db"}))
	w.holds("db", "a", "migration 1")
}

func TestPartialRunsDisplaceOnlyTheirOwnKind(t *testing.T) {
	at := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	var runs []*engine.Run
	// add makes a run that saves one volume, or both. Without recorded, it is one of a version that did not mark partial runs.
	add := func(after time.Duration, only string, recorded bool) string {
		at = at.Add(after)
		run := &engine.Run{ID: engine.NewID(at), Started: at.UnixNano()}
		if recorded {
			run.Partial = new(only != "")
		}
		for i, id := range []string{"busy", "quiet"} {
			v := engine.RunVolume{ID: id, BackupID: run.ID, At: run.Started}
			if only != "" && only != id {
				v = runs[len(runs)-1].Volumes[i]
			}
			run.Volumes = append(run.Volumes, v)
		}
		runs = append(runs, run)
		return run.ID
	}
	wanted := []string{add(0, "", false)}
	add(time.Hour, "busy", false)
	wanted = append(wanted, add(aDay, "", true), add(time.Minute, "", true), add(time.Minute, "quiet", true))
	surplus := add(time.Minute, "busy", true)
	for range backup.MaxRecent {
		wanted = append(wanted, add(time.Minute, "busy", true))
	}
	keep := retained(runs, backup.DefaultSettings().Keep, time.UTC)
	for i, id := range wanted {
		if !keep[id] {
			t.Errorf("run %d, %s, is not kept", i, id)
		}
	}
	if keep[surplus] {
		t.Error("a volume keeps more than its share of recent runs")
	}
	if keep := retained(runs, backup.Retention{Daily: 1}, time.UTC); !keep[runs[len(runs)-2].ID] || keep[runs[len(runs)-3].ID] {
		t.Errorf("without recent runs, a volume must keep just those before and after its last release: %v", keep)
	}
}
