package backups

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/routing"
)

// pair is a standby cluster with the nodes x (m1) and y (m2), which follows the cluster of newCluster.
type pair struct {
	*world
	old          *world
	address, key string
}

func newPair(t *testing.T) *pair {
	p := &pair{world: newWorld(t, "second")}
	p.old, p.address, p.key = newCluster(t)
	p.node("x", "m1", "")
	p.node("y", "m2", "")
	p.put(&acl.Settings{}, token("operator", 1))
	p.old.put(&acl.Settings{}, token("revoked", 1))
	p.old.after(aDay)
	p.clock.Store(p.old.clock.Load())
	must(p.begin(backup.Setup{Address: p.address, Key: p.key, Follow: true}))
	p.settle()
	return p
}

func token(name string, index uint64) *acl.Token {
	return &acl.Token{AccessorID: name, Digest: acl.Digest(name), CreateIndex: index}
}

func (w *world) put(rows ...any) {
	x := w.Store.Begin(w.Store.Snapshot().Index())
	for _, row := range rows {
		x.Put(row)
	}
	x.Publish()
}

// looks has the standby look at the address, and returns its problem.
func (p *pair) looks() string {
	p.clock.Store(max(p.clock.Load(), p.old.clock.Load()))
	snap := p.Store.Snapshot()
	must(0, p.look(p.t.Context(), snap, snap.BackupConfig()))
	return p.Store.Snapshot().BackupConfig().Recovery.Following.Problem
}

// nextDay has the original make a backup, and returns the volumes that the standby then fetches.
func (p *pair) nextDay() (fetched []string) {
	var mu sync.Mutex
	p.before = func(_ context.Context, start *msg.CopyStart) error {
		mu.Lock()
		defer mu.Unlock()
		fetched = append(fetched, start.Volume.ID+map[bool]string{true: " in place"}[start.Disposable])
		return nil
	}
	p.old.after(aDay)
	p.looks()
	p.settle()
	slices.Sort(fetched)
	return fetched
}

func (p *pair) release(r backup.Release) (warnings string, err error) {
	p.clock.Store(max(p.clock.Load(), p.old.clock.Load()))
	out, err := p.Release(p.ctx(), &msg.BackupReleaseRequest{Release: r})
	if err != nil {
		return "", err
	}
	return strings.Join(out.Result.Warnings, "\n"), nil
}

func (p *pair) disable() {
	must(p.change(p.ctx(), &msg.BackupChangeRequest{Change: backup.Change{Disabled: new(true)}}))
}

func has(t *testing.T, text, words string) {
	t.Helper()
	if !strings.Contains(text, words) {
		t.Fatalf("got %q, want %q in it", text, words)
	}
}

func TestStandbyFollowsVolumes(t *testing.T) {
	p := newPair(t)
	p.holds("db", "x", "db")
	p.holds("files", "y", "files")

	p.old.write("db", "second")
	p.old.volume("new", "b")
	if got, want := p.nextDay(), []string{"db in place", "new"}; !slices.Equal(got, want) {
		t.Fatalf("fetched %q, want %q", got, want)
	}
	p.holds("db", "x", "second")
	p.holds("files", "y", "files")
	p.holds("new", "y", "new")
	if snap := p.Store.Snapshot(); dataAt(snap) != snap.BackupConfig().Recovery.At || p.looks() != "" {
		t.Errorf("the data is of %s, with the problem %q", day(dataAt(snap)), p.looks())
	}

	t.Log("a moved volume joins the others of its node, and a deleted one is left to the collector")
	snap, outdated := p.old.Store.Snapshot(), p.file(p.Store.Snapshot().Volume("db"))
	p.old.Must(&fsm.PutVolume{Volume: snap.Volume("db").MovedTo(snap.Node("b"))})
	p.old.write("db", "moved")
	p.old.Must(&fsm.DeleteVolume{ID: "new"})
	p.nextDay()
	p.holds("db", "y", "moved")
	trashed := slices.Collect(p.Store.Snapshot().TrashedVolumes())
	if _, err := os.Stat(outdated); err == nil || len(trashed) != 1 || trashed[0].Volume.NodeID != "y" || p.Store.Snapshot().Volume("new") != nil {
		t.Errorf("the outdated copy gives %v, and the trash has %v", err, trashed)
	}
}

func TestStandbyKeepsWhatIsItsOwn(t *testing.T) {
	p := newPair(t)
	p.put(token("later", p.Store.Snapshot().Index()+1))
	p.put(&images.Image{Digest: "kept", Holders: []string{"x"}}, &images.Image{Digest: "gone", Holders: []string{"x"}})
	x := p.old.Store.Begin(p.old.Store.Snapshot().Index())
	x.Delete(token("revoked", 1))
	x.Put(token("granted", 2))
	x.Put(&images.Image{Digest: "kept", Holders: []string{"a"}})
	x.Publish()
	sealed := p.Store.Snapshot().BackupConfig().Sealed
	p.old.after(aDay)
	before := stored(p.address)
	p.looks()
	p.settle()
	if stored(p.address) != before {
		t.Error("the standby has written to the address")
	}
	p.nextDay()
	snap := p.Store.Snapshot()
	for name, want := range map[string]bool{"operator": true, "later": true, "granted": true, "revoked": false} {
		if got := snap.ACLToken(name) != nil; got != want {
			t.Errorf("token %s exists: %t", name, got)
		}
	}
	if snap.Count(state.TableNodes) != 2 || snap.Node("x") == nil || snap.ClusterMetadata().ClusterID != "second" || snap.BackupConfig().Sealed != sealed {
		t.Errorf("got %d nodes in the cluster %+v", snap.Count(state.TableNodes), snap.ClusterMetadata())
	}
	if kept, gone := snap.Image("kept"), snap.Image("gone"); !slices.Equal(kept.Holders, []string{"x"}) || !gone.Removed {
		t.Errorf("got the images %+v and %+v", kept, gone)
	}
}

func TestStandbyPlacesVolumesWithoutNamesakes(t *testing.T) {
	p := newPair(t)
	p.old.node("c", "m3", "")
	p.old.volume("third", "c")
	p.nextDay()
	if v := p.Store.Snapshot().Volume("third"); v.Closed != "" || p.Store.Snapshot().Node(v.NodeID) == nil {
		t.Errorf("got %+v", v)
	}
}

func TestStandbyIsReleasedOnTheNewestBackup(t *testing.T) {
	p := newPair(t)
	p.old.put(&routing.Settings{FloatingAddress: new("192.0.2.7")})
	p.old.write("db", "last")
	p.old.after(aDay)
	_, err := p.release(backup.Release{})
	failsWith(t, err, "may still run")
	if p.Store.Snapshot().Volume("db").Closed == "" {
		t.Fatal("the volume is open with the data of an older backup")
	}
	p.clock.Add(int64(2 * aDay))
	if warnings := must(p.release(backup.Release{})); warnings != "" {
		t.Errorf("got the warnings %q", warnings)
	}
	p.settle()
	p.holds("db", "x", "last")
	if snap := p.Store.Snapshot(); snap.SchedulerConfig().RestoreHold || snap.BackupConfig().Follows() {
		t.Error("the cluster is still on hold")
	}

	t.Log("the original learns it without a run, and gives the floating address up until it takes the backups back")
	must(0, p.old.checkOwner(t.Context()))
	c := p.old.Store.Snapshot().BackupConfig()
	has(t, c.Saving.Problem, "another cluster")
	if !c.Displaced || c.Yielded != "192.0.2.7" {
		t.Errorf("got %+v", c)
	}
	if out := must(p.old.change(p.ctx(), &msg.BackupChangeRequest{Change: backup.Change{TakeOver: true}})); out.Config.Yielded != "" {
		t.Errorf("got %+v", out.Config)
	}
}

func TestStandbyOutlivesTheAddress(t *testing.T) {
	p := newPair(t)
	p.old.write("db", "never fetched")
	p.old.volume("new", "b")
	p.old.after(aDay)
	p.looks()
	must(0, os.RemoveAll(p.address))
	p.settle()
	has(t, p.looks(), "no backups at this address")
	_, err := p.release(backup.Release{Force: true})
	failsWith(t, err, "steppe backup disable")
	p.disable()
	_, err = p.release(backup.Release{})
	failsWith(t, err, "still on hold")
	warnings := must(p.release(backup.Release{Force: true}))
	has(t, warnings, "Volume db starts with its data of 2026-01-06")
	has(t, warnings, "Volume new has no data here yet")
	p.settle()
	p.holds("db", "x", "db")
	if snap := p.Store.Snapshot(); snap.SchedulerConfig().RestoreHold || snap.Volume("new").Closed == "" {
		t.Errorf("the cluster is on hold, or has opened %+v", snap.Volume("new"))
	}
}

func TestStandbyFetchesASetWhole(t *testing.T) {
	p := newPair(t)
	p.old.volume("log", "a")
	p.nextDay()
	p.old.write("db", "new")
	p.old.write("log", "new")
	p.old.after(aDay)
	p.rewrite(func(run *engine.Run) {
		for i := range run.Volumes {
			run.Volumes[i].Set = run.Volumes[i].NodeID
		}
	})
	p.before = func(_ context.Context, start *msg.CopyStart) error {
		return map[string]error{"log": errors.New("no room")}[start.Volume.ID]
	}
	p.looks()
	p.settle()
	has(t, p.looks(), "no room")
	p.disable()
	must(p.release(backup.Release{Force: true}))
	p.settle()
	p.holds("db", "x", "db")
	p.holds("log", "x", "log")
}

// rewrite changes the record of the newest run.
func (p *pair) rewrite(change func(*engine.Run)) {
	s := must(engine.OpenSite(p.t.Context(), engine.Dir(p.address), must(engine.ParseKey(p.key))))
	runs := must(s.Runs(p.t.Context()))
	change(runs[len(runs)-1])
	must(0, s.PutRun(p.t.Context(), runs[len(runs)-1]))
}

func TestStandbyKeepsToItsOriginal(t *testing.T) {
	p := newPair(t)
	p.old.write("db", "other")
	p.old.after(aDay)
	p.rewrite(func(run *engine.Run) { run.ClusterID = "outdated" })
	has(t, p.looks(), "not of the original")
	p.settle()
	p.holds("db", "x", "db")
	failsWith(t, p.Store.Snapshot().BackupConfig().CheckOwnsVolumes(), "this is a standby")

	must(p.change(p.ctx(), &msg.BackupChangeRequest{Change: backup.Change{Disabled: new(false)}}))
	p.looks()
	p.settle()
	p.holds("db", "x", "other")
}

func TestStandbyRefuses(t *testing.T) {
	p := newPair(t)
	first := p.Store.Snapshot().BackupConfig().Recovery.RunID
	p.old.after(aDay)
	p.rewrite(func(run *engine.Run) { run.Unfinished = true })
	p.clock.Store(p.old.clock.Load() + int64(time.Hour))
	has(t, p.looks(), "a newer backup is overdue")

	p.old.put(&feature.Active{Level: feature.Newest + 1})
	p.old.after(aDay)
	has(t, p.looks(), "upgrade the standby")
	if got := p.Store.Snapshot().BackupConfig().Recovery.RunID; got != first {
		t.Errorf("the standby has taken the run %s", got)
	}

	used := newWorld(t, "third")
	used.node("z", "m1", "")
	used.volume("own", "z")
	_, err := used.begin(backup.Setup{Address: p.address, Key: p.key, Follow: true})
	failsWith(t, err, "only a new cluster")
}

func TestStandbyStopsFollowingAfterATheft(t *testing.T) {
	p := newPair(t)
	p.Must(&fsm.PutRotation{DeleteTokens: true})
	p.old.after(aDay)
	has(t, p.looks(), "stolen server")
	if p.Store.Snapshot().ACLToken("revoked") != nil {
		t.Error("a backup has brought a stolen token back")
	}
}

func TestResumeNamesTheTokensOfTheBackup(t *testing.T) {
	p := newPair(t)
	out := must(p.Release(p.ctx(), &msg.BackupReleaseRequest{Release: backup.Release{DryRun: true}}))
	has(t, strings.Join(out.Result.Notes, "\n"), ": revoked. Delete those")
}

func TestStandbyInheritsATheft(t *testing.T) {
	old, _, _ := newCluster(t)
	old.Must(&fsm.PutRotation{DeleteTokens: true})
	fresh := backup.Setup{Address: t.TempDir(), Replace: true}
	fresh.Key = must(old.begin(fresh))
	old.after(aDay)
	p := &pair{world: newWorld(t, "second"), old: old}
	p.node("x", "m1", "")
	p.node("y", "m2", "")
	must(p.begin(backup.Setup{Address: fresh.Address, Key: fresh.Key, Follow: true}))
	p.settle()
	old.write("db", "next")
	p.nextDay()
	p.holds("db", "x", "next")
	if got, want := p.Store.Snapshot().Rotation().TheftIndex, old.Store.Snapshot().Rotation().TheftIndex; got != want {
		t.Errorf("login methods are suspended up to index %d, want %d", got, want)
	}
	must(p.release(backup.Release{Force: true}))
	p.settle()
	if c := p.after(aDay); !c.Saving.OK() {
		t.Errorf("got %+v, want a backup with the key from after the theft", c.Saving)
	}
}

func TestAMistakenReleaseLeavesNoDataInTheOriginalsBackups(t *testing.T) {
	p := newPair(t)
	own := p.old.Store.Snapshot().BackupVolume("files").Last().ID
	must(p.release(backup.Release{Force: true}))
	p.settle()
	p.write("files", "of the rehearsal")
	p.after(aDay)
	p.old.clock.Store(p.clock.Load())
	must(p.old.change(p.ctx(), &msg.BackupChangeRequest{Change: backup.Change{TakeOver: true}}))
	p.old.setStatus("b", model.NodeStatusDown)
	p.old.after(aDay)
	p.rewrite(func(run *engine.Run) {
		if got := p.pointsOf(run)["files"].ID; run.ClusterID != "first" || got != own {
			t.Errorf("the run of cluster %s names the backup %s for the volume that it could not save, want %s", run.ClusterID, got, own)
		}
	})
}

func TestReleaseNamesJobsWithoutTheirNode(t *testing.T) {
	p := newPair(t)
	for _, node := range []string{"m1", "m9"} {
		job := &model.Job{ID: "on-" + node, Namespace: "default", TaskGroups: []*model.TaskGroup{{Name: "g"}}}
		job.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: node}}
		p.put(job, &model.Allocation{ID: node, Namespace: "default", JobID: job.ID, Job: job, TaskGroup: "g", ClientStatus: model.ClientRunning})
	}
	if got := must(p.release(backup.Release{DryRun: true})); !strings.Contains(got, `on-m9 is tied to node "m9"`) || strings.Contains(got, "on-m1") {
		t.Errorf("got the warnings %q, want one for on-m9", got)
	}
}

func TestATheftFailsBackupsAtOnce(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(aDay)
	w.Must(&fsm.PutRotation{DeleteTokens: true})
	has(t, w.after(time.Second).Saving.Problem, "stolen server")
}

func TestANewAddressNamesTheVolumesThatItCannotGet(t *testing.T) {
	w, _, _ := newCluster(t)
	w.after(aDay)
	w.setStatus("b", model.NodeStatusDown)
	out := must(w.setUp(w.ctx(), &msg.BackupSetupRequest{Setup: backup.Setup{Address: t.TempDir(), Machine: "server", Replace: true}}))
	has(t, strings.Join(out.Result.Warnings, "\n"), "default/files. Keep that address")
}
