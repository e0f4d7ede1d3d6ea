package backups

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// job stores a job with one group that writes to some volumes.
func (w *world) job(id string, volumes ...string) {
	group := &model.TaskGroup{Name: "g", Count: 1, Volumes: map[string]*model.VolumeRequest{}}
	for _, name := range volumes {
		group.Volumes[name] = &model.VolumeRequest{Name: name, Type: "host", Source: name}
	}
	x := w.Store.Begin(w.Store.Snapshot().Index())
	x.Put(&model.Job{ID: id, Namespace: "default", TaskGroups: []*model.TaskGroup{group}})
	x.Publish()
}

// newDatabase is newCluster with a job pg that writes to db and wal, and with one backup.
func newDatabase(t *testing.T) (w *world, address, key string) {
	w, address, key = newCluster(t)
	w.volume("wal", "a")
	w.job("pg", "db", "wal")
	w.after(aDay)
	w.write("db", "later")
	w.write("wal", "later")
	return w, address, key
}

func (w *world) breakVolume(id string) {
	w.before = func(_ context.Context, start *msg.CopyStart) error {
		if start.Volume.ID == id {
			return errors.New("its disk is broken")
		}
		return nil
	}
}

func (w *world) restoreJob(r backup.JobRestoreRequest) (*backup.JobRestorePlan, error) {
	out, err := w.requestJobRestore(w.ctx(), &msg.BackupRestoreJobRequest{Restore: r})
	if err != nil {
		return nil, err
	}
	w.settle()
	return &out.Plan, nil
}

func (w *world) row(id string) *backup.Volume {
	return cmp.Or(w.Store.Snapshot().BackupVolume(id), &backup.Volume{})
}

func TestASetIsSavedWholeOrNotAtAll(t *testing.T) {
	w, address, key := newDatabase(t)
	if db, wal := w.row("db").Last(), w.row("wal").Last(); db.Set == "" || db.Set != wal.Set || db.Paused == 0 || w.row("files").Last().Set != "" {
		t.Fatalf("got %+v and %+v, want one set with its pause, and without files", db, wal)
	}
	w.breakVolume("wal")
	if c := w.after(aDay); c.Saving.Failed != 2 || len(w.row("db").Points) != 1 || len(w.row("files").Points) != 2 {
		t.Fatalf("got %+v with %+v, want a new backup of files only", c.Saving, w.row("db"))
	}
	next := recovered(w, address, key)
	next.node("x", "m1", "")
	next.settle()
	next.holds("db", "x", "db")
	next.holds("wal", "x", "wal")
}

func TestASlowVolumeHoldsUpNoOtherAndIsCanceled(t *testing.T) {
	w, _, _ := newCluster(t)
	_, err := w.cancelRun(w.ctx(), nil)
	failsWith(t, err, "no backup is under way")
	w.before = func(ctx context.Context, start *msg.CopyStart) error {
		if start.Volume.ID == "db" {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	changed := w.Store.Watch(state.TopicTable(state.TableBackupRuns))
	defer changed.Close()
	var leader sync.WaitGroup
	leader.Go(func() { w.after(aDay) })
	for days := 1; days <= 2; days++ { // also the next day's backup does not wait
		for len(w.row("files").Points) < days {
			must(0, changed.Wait(t.Context()))
		}
		if days == 1 {
			w.clock.Add(int64(aDay))
		}
	}
	must(w.cancelRun(w.ctx(), nil))
	leader.Wait()
	if c := w.after(time.Hour); !c.Saving.Canceled || w.runs() != 2 {
		t.Fatalf("got %+v and %d runs, want it canceled after 2 and not repeated", c.Saving, w.runs())
	}
	must(w.restore(backup.RestoreRequest{Volume: "files"}))
	w.before = nil
	if c := w.after(aDay); !c.Saving.OK() || c.Saving.Canceled {
		t.Errorf("the next run = %+v, want it ok", c.Saving)
	}
}

func TestNamespacesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := &turns{quick: semaphore.NewWeighted(parallelVolumes)}
		for range 100 { // none of them ever ends
			go turns.begin(t.Context(), "slow")
			wait, _ := turns.transfer(t.Context(), "slow")
			go wait()
		}
		synctest.Wait()
		begun := time.Now()
		wait, _ := turns.transfer(t.Context(), "other")
		must(0, wait())
		must(turns.begin(t.Context(), "other"))
		if got := time.Since(begun); got > slowAfter {
			t.Errorf("another namespace waited for %s, want at most %s", got, slowAfter)
		}
	})
}

func TestJobRestore(t *testing.T) {
	w, _, _ := newDatabase(t)
	first := w.row("wal").Last()
	w.after(aDay)
	if plan := must(w.restore(backup.RestoreRequest{Volume: "db", DryRun: true})); !slices.Equal(plan.Others, []string{"wal"}) || plan.Job != "pg" {
		t.Errorf("the plan for one volume names %q of job %q, want wal of pg", plan.Others, plan.Job)
	}
	for words, r := range map[string]backup.JobRestoreRequest{
		"no job": {Job: "other"}, "its oldest is": {Job: "pg", At: 1}, "have changed": {Job: "pg", Expect: []string{first.ID}},
	} {
		_, err := w.restoreJob(r)
		failsWith(t, err, words)
	}
	for _, r := range []backup.JobRestoreRequest{{At: first.At + int64(time.Hour)}, {PointID: first.ID}, {PointID: first.RunID}} {
		w.write("db", "unsaved")
		r.Job = "pg"
		if plan := must(w.restoreJob(r)); len(plan.Volumes) != 2 || len(plan.Warnings) > 0 {
			t.Errorf("got the plan %+v, want two volumes and no warning", plan)
		}
		w.holds("db", "a", "db")
		w.holds("wal", "a", "wal")
	}
	w.setStatus("a", model.NodeStatusDown)
	must(w.restoreJob(backup.JobRestoreRequest{Job: "pg", NodeID: "b"}))
	w.holds("db", "b", "later")
	w.holds("wal", "b", "later")
}

func TestJobRestoreReplacesAllOrNothing(t *testing.T) {
	w, _, _ := newDatabase(t)
	request := backup.JobRestoreRequest{Job: "pg"}
	w.breakVolume("wal")
	must(w.restoreJob(request))
	w.holds("db", "a", "later")

	t.Log("canceling one cancels all")
	w.breakVolume("")
	must(w.requestJobRestore(w.ctx(), &msg.BackupRestoreJobRequest{Restore: request}))
	must(w.restore(backup.RestoreRequest{Volume: "wal", Cancel: true}))
	w.holds("db", "a", "later")

	t.Log("a deleted volume does not open beside one that has failed")
	w.Must(&fsm.DeleteVolume{ID: "wal"})
	w.breakVolume("db")
	must(w.restoreJob(request))
	if got := w.row("wal").Restore.Phase; got != backup.Missing {
		t.Errorf("the restore of the deleted volume is %s, want it missing", got)
	}
	w.breakVolume("")
	must(w.restoreJob(request))
	w.holds("db", "a", "db")
	w.holds("wal", "a", "wal")
}

func TestJobRestoreWarnsOfBackupsThatWereMadeApart(t *testing.T) {
	w, _, _ := newDatabase(t)
	w.volume("index", "a")
	w.breakVolume("wal")
	w.after(aDay)
	w.job("indexer", "wal", "index")
	got := strings.Join(must(w.restoreJob(backup.JobRestoreRequest{Job: "pg", DryRun: true})).Warnings, " ")
	if !strings.Contains(got, "index is restored too") || !strings.Contains(got, "not of one instant") {
		t.Errorf("warnings = %q, want the other job's volume and the instants", got)
	}
}

func TestJobRestoreDoesNotGuessTheNode(t *testing.T) {
	w, _, _ := newDatabase(t)
	w.volume("db", "b", func(v *model.HostVolume) { v.ID = "unrelated" })
	_, err := w.restoreJob(backup.JobRestoreRequest{Job: "pg"})
	failsWith(t, err, "several nodes")
}
