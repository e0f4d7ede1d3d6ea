package backups

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/tenancy"
)

const aDay = 24 * time.Hour

// newCluster has the volumes db on node a and files on node b, and keeps the backups of two days.
func newCluster(t *testing.T) (w *world, address, key string) {
	w, address = newWorld(t, "first"), filepath.Join(t.TempDir(), "backups")
	w.node("a", "m1", "")
	w.node("b", "m2", "")
	w.volume("db", "a")
	w.volume("files", "b")
	key = must(w.begin(backup.Setup{Address: address}))
	must(w.change(w.ctx(), &msg.BackupChangeRequest{Change: backup.Change{KeepHours: new(0), KeepDaily: new(2), KeepWeekly: new(0), KeepMonthly: new(0)}}))
	return w, address, key
}

func (w *world) runs() int { return w.Store.Snapshot().Count(state.TableBackupRuns) }

func TestLastGoodBackupOutlivesTheRetention(t *testing.T) {
	w, address, _ := newCluster(t)
	w.volume("gone", "a")
	w.after(aDay)
	w.Must(&fsm.DeleteVolume{ID: "gone"})
	w.setStatus("b", model.NodeStatusDown)
	for range 4 {
		w.write("db", "new")
		if c := w.after(aDay); c.Saving.Failed != 1 || c.Saving.Problem != "" || c.Unpruned != "" {
			t.Fatalf("with one node down: %+v", c)
		}
	}
	snap := w.Store.Snapshot()
	if db, files := snap.BackupVolume("db"), snap.BackupVolume("files"); w.runs() != 2 || len(db.Points) != 2 || len(files.Points) != 1 || files.Problem == "" {
		t.Fatalf("%d runs with %+v and %+v", w.runs(), db, files)
	}
	if snap.BackupVolume("gone") != nil || strings.Contains(stored(address), engine.VolumeRepository("gone")) {
		t.Error("the backups of a deleted volume have not aged out")
	}
	_, err := w.restore(backup.RestoreRequest{Volume: "files"})
	failsWith(t, err, "name another one with -node")
	must(w.restore(backup.RestoreRequest{Volume: "files", NodeID: "a"}))
	w.holds("files", "a", "files")

	points := w.Store.Snapshot().BackupVolume("db").Points
	if c := w.after(time.Hour); !c.Saving.OK() || w.Store.Snapshot().BackupVolume("db").Points[0] != points[0] {
		t.Errorf("the retry must save what was owed, and nothing else: %+v", c.Saving)
	}
}

func TestMissedSlotsAreMadeUpOnce(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(time.Second)
	if w.runs() != 0 {
		t.Fatal("a run before its time")
	}
	w.after(10 * aDay)
	entries := len(w.Entries())
	w.Handlers = New(w.cfg)
	if c := w.after(time.Minute); w.runs() != 1 || len(w.Entries()) != entries || c.OverdueAt < c.Saving.Next {
		t.Errorf("%d runs and %d more entries under a new leader: %+v", w.runs(), len(w.Entries())-entries, c)
	}
}

func TestFirstBackupDoesNotWaitForTheSchedule(t *testing.T) {
	w, address, key := newCluster(t)
	must(w.change(w.ctx(), &msg.BackupChangeRequest{Change: backup.Change{Schedule: new("0 4 * * 0")}}))
	if c := w.after(time.Minute); w.runs() != 1 || !c.Saving.OK() || w.Store.Snapshot().BackupVolume("files").Last() == nil {
		t.Fatalf("%d runs after a minute: %+v", w.runs(), c.Saving)
	}
	must(w.begin(backup.Setup{Address: address, Key: key, Replace: true}))
	w.after(time.Hour)
	if w.runs() != 1 {
		t.Errorf("%d runs after the return to an address that has a backup, want that one", w.runs())
	}
}

func TestARunThatADatabaseAsksForCountsAsTheFirst(t *testing.T) {
	w, _, _ := newCluster(t)
	must(0, w.Want(w.ctx(), []string{"db"}))
	w.after(time.Second)
	w.after(time.Hour)
	if w.runs() != 1 || w.Store.Snapshot().BackupVolume("files").Last() == nil {
		t.Errorf("%d runs, want one with all volumes", w.runs())
	}
}

func TestOnlyTheOwnerWrites(t *testing.T) {
	w, address, key := newCluster(t)
	w.after(aDay)
	other := newWorld(t, "second")
	for words, in := range map[string]backup.Setup{"-key-file": {}, "not the one": {Key: engine.NewKey().String()}, "-take-over": {Key: key}} {
		in.Address = address
		_, err := other.begin(in)
		failsWith(t, err, words)
	}
	if other.Store.Snapshot().BackupConfig() != nil {
		t.Fatal("a refused address was stored")
	}
	must(other.begin(backup.Setup{Address: address, Key: key, TakeOver: true}))
	before := stored(address)
	if c := w.after(5 * aDay); !c.Displaced || !strings.Contains(c.Saving.Problem, "backup set -take-over") || stored(address) != before {
		t.Fatalf("the displaced cluster has written, or does not say what to do: %+v", c)
	}
	must(w.change(w.ctx(), &msg.BackupChangeRequest{Change: backup.Change{TakeOver: true}}))
	if c := w.after(time.Second); c.Displaced || !c.Saving.OK() || !other.after(aDay).Displaced {
		t.Errorf("after the address was taken back: %+v", c)
	}
}

func TestNothingIsSavedWithAStolenKey(t *testing.T) {
	w, address, key := newCluster(t)
	before := stored(address)
	w.Must(&fsm.PutRotation{DeleteTokens: true})
	if got := w.after(24 * time.Hour).Saving; got.OK() || stored(address) != before {
		t.Errorf("got %+v, want a failure that writes nothing", got)
	}
	fresh := backup.Setup{Address: t.TempDir(), Replace: true}
	fresh.Key = must(w.begin(fresh))
	must(w.begin(backup.Setup{Address: address, Key: key, Replace: true}))
	if got := w.after(24 * time.Hour).Saving; got.OK() {
		t.Errorf("got %+v, want a failure also when the old key is given again", got)
	}
	must(w.begin(fresh))
	if got := w.after(24 * time.Hour).Saving; !got.OK() {
		t.Errorf("got %+v, want a backup with the new key", got)
	}
}

func TestRestoreObeysTheQuota(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(aDay)
	w.Must(&fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "team", Limits: []*tenancy.Limit{{RegionLimit: &tenancy.Resources{Volumes: 1}}}}})
	w.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Quota: "team"}})
	for _, dry := range []bool{true, false} {
		_, err := w.restore(backup.RestoreRequest{Volume: "db", As: "extra", DryRun: dry})
		failsWith(t, err, "allows volumes = 1")
	}
	must(w.restore(backup.RestoreRequest{Volume: "db"})) // in place, which takes no more
}

func TestRestores(t *testing.T) {
	w, _, _ := newCluster(t)
	first := w.after(aDay).Saving.Ended
	w.write("db", "second")
	w.after(aDay)
	w.write("db", "unsaved")

	copied := must(w.restore(backup.RestoreRequest{Volume: "db", At: first, As: "old"}))
	w.holds(copied.Volume.ID, "a", "db")
	if plan := must(w.restore(backup.RestoreRequest{Volume: "db", DryRun: true})); !plan.Replaces {
		t.Error("the plan does not say that data is replaced")
	}
	w.holds("db", "a", "unsaved")
	must(w.restore(backup.RestoreRequest{Volume: "db"}))
	w.holds("db", "a", "second")
	for words, r := range map[string]backup.RestoreRequest{
		"its oldest is":  {Volume: "db", At: 1},
		"volume move":    {Volume: "db", NodeID: "b"},
		"another name":   {Volume: "db", As: "files"},
		"no backup of":   {Volume: "d"},
		"does not wait":  {Volume: "db", Skip: true},
		"has no backup:": {Volume: "old"},
	} {
		_, err := w.restore(r)
		failsWith(t, err, words)
	}

	t.Log("a deleted volume comes back, also into the empty one that its job has made since")
	w.Must(&fsm.DeleteVolume{ID: "files"})
	must(w.restore(backup.RestoreRequest{Volume: "files"}))
	w.holds("files", "b", "files")
	w.Must(&fsm.DeleteVolume{ID: "db"})
	w.volume("db", "b", func(v *model.HostVolume) { v.ID = "db2" })
	if plan := must(w.restore(backup.RestoreRequest{Volume: "db"})); len(plan.Warnings) != 1 {
		t.Errorf("the plan must say that the backup is of another volume: %q", plan.Warnings)
	}
	w.holds("db2", "b", "second")
}

func TestNewLeaderRepeatsOnlyRestoresOfClosedVolumes(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(aDay)
	w.Must(&fsm.DeleteVolume{ID: "files"})
	for _, name := range []string{"db", "files"} {
		plan := must(w.requestRestore(w.ctx(), &msg.BackupRestoreRequest{Restore: backup.RestoreRequest{Volume: name}})).Plan
		w.Must(&fsm.AdvanceRestore{Volume: fsm.EpochOf(plan.Volume), RestoreID: plan.Restore.ID, Phase: backup.Running})
		w.write(name, "written since")
	}
	w.settle()
	w.holds("files", "b", "files")
	w.holds("db", "a", "written since")
	if r := w.Store.Snapshot().BackupVolume("db").Restore; r.Phase != backup.Failed {
		t.Errorf("the interrupted restore is %s", r.Phase)
	}
}

func TestBackupsStayInTheirNamespace(t *testing.T) {
	w, _, _ := newCluster(t)
	w.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team"}})
	w.volume("own", "a", func(v *model.HostVolume) { v.Namespace, v.ID = "team", "0123456789" })
	w.after(aDay)
	root := &acl.Principal{Management: true}
	for _, text := range []string{"own", "01234567"} {
		if len(matching(root, w.Store.Snapshot(), "team", text)) != 1 {
			t.Errorf("%s is not found in its namespace", text)
		}
		_, err := w.restore(backup.RestoreRequest{Volume: text, As: "stolen"})
		failsWith(t, err, "no backup of one")
	}
	point := w.Store.Snapshot().BackupVolume("0123456789").Points[0]
	_, err := w.restore(backup.RestoreRequest{Volume: "db", PointID: point.ID})
	failsWith(t, err, "has no backup")
}

func TestVerificationFindsDamage(t *testing.T) {
	w, address, _ := newCluster(t)
	w.after(aDay)
	w.clock.Add(int64(backup.DefaultVerifyEvery))
	if c := w.do(w.verifyIfDue); c.Verifying.Succeeded == 0 {
		t.Fatalf("no verification at its time: %+v", c.Verifying)
	}
	for _, pack := range must(filepath.Glob(filepath.Join(address, "*", "db", "packs", "*"))) {
		must(0, os.RemoveAll(pack))
	}
	must(w.requestVerification(w.ctx(), nil))
	c, snap := w.do(w.verifyIfDue), w.Store.Snapshot()
	if c.Verifying.Failed != 1 || snap.BackupVolume("db").Damage == "" || snap.BackupVolume("files").Damage != "" {
		t.Errorf("%+v with\n%s", c.Verifying, stored(address))
	}

	t.Log("the next run makes up for it and is verified at once, and the older backup stays marked")
	w.after(aDay)
	c, db := w.do(w.verifyIfDue), w.Store.Snapshot().BackupVolume("db")
	if !c.Verifying.OK() || db.Damage != "" || len(db.Points) != 2 || db.Points[0].Damaged || !db.Points[1].Damaged {
		t.Errorf("after the repair: %+v with %+v", c.Verifying, db)
	}
}

// recovered returns a new cluster, without nodes, that has the state of the newest backup of w.
func recovered(w *world, address, key string) *world {
	next := newWorld(w.t, "second")
	next.clock.Store(w.clock.Load())
	var saved bytes.Buffer
	scratch := state.New()
	must(w.Store.Snapshot().WriteTo(&saved))
	must(0, scratch.Restore(&saved))
	must(fsm.OnHold(scratch, &model.ClusterMetadata{ClusterID: "second"}).WriteTo(&saved))
	must(0, next.Restore(&saved))
	runs := slices.Collect(w.Store.Snapshot().BackupRuns())
	must(next.begin(backup.Setup{Address: address, Key: key, RunID: runs[len(runs)-1].ID}))
	return next
}

func TestRecoveryOnFewerMachines(t *testing.T) {
	old, address, key := newCluster(t)
	old.node("c", "m3", "gpu")
	old.volume("models", "c")
	old.volume("cache", "b", func(v *model.HostVolume) { v.Policy = &model.VolumePolicy{Backup: new(false)} })
	old.volume("path", "a", func(v *model.HostVolume) {
		v.PluginID, v.HostPath, v.Policy = "", "/srv", &model.VolumePolicy{Backup: new(true)}
	})
	old.after(aDay)
	x := old.Store.Begin(old.Store.Snapshot().Index())
	x.Put(&alert.Alert{ID: "stale", Key: "backup/", Kind: alert.BackupFailed})
	x.Publish()
	w := recovered(old, address, key)
	snap := w.Store.Snapshot()
	if c := snap.BackupConfig(); c.Saving.Started != c.Recovery.At || snap.Count(state.TableAlerts) != 0 ||
		snap.BackupVolume("db").Last().OtherCluster != "first" {
		t.Errorf("the restored cluster has %d alerts, %+v and %+v", snap.Count(state.TableAlerts), c.Saving, snap.BackupVolume("db").Last())
	}
	_, err := w.requestRun(w.ctx(), nil)
	failsWith(t, err, "steppe backup resume")
	old.after(aDay)
	before := stored(address)
	closed := func(ids ...string) {
		t.Helper()
		for _, id := range ids {
			if w.Store.Snapshot().Volume(id).Closed != model.VolumeRestoring {
				t.Fatalf("volume %s is open", id)
			}
		}
	}

	t.Log("a drill gets the volumes of namesakes, but replaces no files that Steppe does not own, and writes nothing")
	inUse := w.file(&model.HostVolume{NodeID: "x", ID: "path"})
	must(0, errors.Join(os.MkdirAll(filepath.Dir(inUse), 0o700), os.WriteFile(inUse, nil, 0o600)))
	w.node("x", "m1", "")
	w.settle()
	w.holds("db", "x", "db")
	closed("files", "models", "cache", "path")
	w.after(9 * aDay)
	must(w.requestVerification(w.ctx(), nil))
	if c := w.do(w.verifyIfDue); c.Verifying.Succeeded == 0 || stored(address) != before {
		t.Fatalf("the drill has written to the address, or cannot verify: %+v", c.Verifying)
	}

	_, err = w.Release(w.ctx(), &msg.BackupReleaseRequest{})
	failsWith(t, err, "newer than the restored one")
	if out := must(w.Release(w.ctx(), &msg.BackupReleaseRequest{Release: backup.Release{Force: true}})); !strings.Contains(
		strings.Join(out.Result.Warnings, ""), "-skip cache") {
		t.Errorf("the release does not name the volume without a backup: %q", out.Result.Warnings)
	}
	if _, err = w.requestRun(w.ctx(), nil); err == nil || strings.Contains(err.Error(), "backup resume") {
		t.Errorf("a run between the release and the start: %v", err)
	}
	if !old.after(aDay).Displaced {
		t.Error("the original still writes")
	}
	w.reading.Lock() // holds the restores up
	w.do(w.restorer.step)
	held := w.Store.Snapshot().SchedulerConfig().RestoreHold
	w.reading.Unlock()
	w.settle()
	if snap := w.Store.Snapshot(); !held || snap.SchedulerConfig().RestoreHold || snap.Count(state.TableNodes) != 1 {
		t.Fatalf("held for the path: %t; afterwards %t, with %d nodes", held, snap.SchedulerConfig().RestoreHold, snap.Count(state.TableNodes))
	}
	w.holds("path", "x", "path")
	w.holds("files", "x", "files")
	closed("models", "cache")

	w.node("y", "other", "gpu")
	must(w.restore(backup.RestoreRequest{Volume: "cache", Skip: true}))
	w.holds("models", "y", "models")
	if v := w.Store.Snapshot().Volume("cache"); v.Closed != "" || !v.OnFirstUse || v.NodeID != "x" {
		t.Errorf("the skipped volume is %+v", v)
	}
}

func TestSurvivorKeepsItsData(t *testing.T) {
	old, address, key := newCluster(t)
	old.after(aDay)
	w := recovered(old, address, key)
	w.node("a", "m1", "")
	w.write("db", "newer")
	w.settle()
	w.holds("db", "a", "newer")
}

func TestCoverage(t *testing.T) {
	w, address, _ := newCluster(t)
	group := &model.TaskGroup{Name: "g",
		Tasks: []*model.Task{{Driver: "docker", Config: map[string]any{"volumes": []any{"/srv/my data:/d", "/etc/localtime:/t"}}}}}
	x := w.Store.Begin(w.Store.Snapshot().Index())
	x.Put(&model.Allocation{ID: "1", Namespace: "default", NodeID: "a", NodeName: "m1", TaskGroup: "g",
		ClientStatus: model.ClientRunning, Job: &model.Job{TaskGroups: []*model.TaskGroup{group}}})
	x.Publish()
	include := func(in backup.Inclusion) error {
		_, err := w.include(w.ctx(), &msg.BackupIncludeRequest{Inclusion: in})
		return err
	}
	remedies := func(want ...string) {
		t.Helper()
		var got []string
		for _, u := range uncovered(w.Store.Snapshot()) {
			got = append(got, u.Remedy)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("not covered: %q, want %q", got, want)
		}
	}
	must(0, include(backup.Inclusion{Volume: "files", Exclude: true}))
	remedies("steppe backup include files", "steppe backup include 'm1:/srv/my data'")

	path := backup.Inclusion{NodeID: "a", Path: "/srv/my data/"}
	failsWith(t, include(path), "no such file")
	record := newRecord("default", pathName("/srv/my data"), "", w.Store.Snapshot().Node("a"))
	must(0, os.MkdirAll(w.file(&record), 0o700))
	must(0, errors.Join(include(path), include(path), include(backup.Inclusion{Volume: "files"})))
	remedies()
	untied := func() []string {
		return must(w.listVolumes(w.ctx(), &msg.BackupVolumeQuery{Volume: "m1:/srv/my data"})).Volumes[0].UntiedJobs
	}
	loose := untied()
	group.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: "m1"}}
	if len(loose) != 1 || len(untied()) != 0 {
		t.Errorf("untied jobs: %q, and with a constraint %q", loose, untied())
	}
	for words, dir := range map[string]string{"overlaps": "/srv", "belongs to the system": "/etc", "absolute": "srv"} {
		failsWith(t, include(backup.Inclusion{NodeID: "a", Path: dir}), words)
	}
	if _, err := w.begin(backup.Setup{Address: address + "2"}); !model.IsVolumeName(record.Name) || model.CodeOf(err) != model.CodeConflict {
		t.Errorf("the name is %q, and a second address gives %v", record.Name, err)
	}
}
