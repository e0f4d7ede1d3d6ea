package alloc

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

func TestEvictsOnlyWhatIsOverItsSize(t *testing.T) {
	a := newAgent(t)
	volume := filepath.Join(t.TempDir(), "rows")
	write := func(name string, mb int) {
		if err := os.WriteFile(name, make([]byte, mb<<20), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(volume, 8)
	var ids []string
	for i, c := range []struct{ size, used int }{{10, 8}, {1, 5}, {4, 6}} {
		name := fmt.Sprint("t", i)
		as := allocation(i, model.JobTypeService, plainTask(name))
		as.Job.TaskGroups[0].EphemeralDisk = &model.EphemeralDisk{SizeMB: c.size}
		a.assign(as, nil)
		a.await(as.Alloc.ID, model.ClientRunning)
		private := a.dir(as.Alloc.ID).PrivatePath(name) // where a container's root file system is
		write(filepath.Join(private, "data"), c.used)
		if err := os.Symlink(filepath.Dir(volume), filepath.Join(private, "volume")); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, as.Alloc.ID)
	}
	for _, id := range ids[1:] { // the furthest over first, not the largest
		a.set.EvictLargest(t.Context(), false)
		if u := a.await(id, model.ClientFailed); !strings.Contains(u.ClientDescription, "ephemeral_disk") || a.dir(id).Exists() {
			t.Errorf("%q; its directory is there: %t", u.ClientDescription, a.dir(id).Exists())
		}
	}
	a.set.EvictLargest(t.Context(), true)
	if _, err := os.Stat(volume); err != nil || a.m.running("t0") == nil {
		t.Errorf("the volume: %v; the task within its size: %s", err, words(a.status(ids[0])))
	}
}

func TestHoldForDiskStopsAtOnceAndKeepsFiles(t *testing.T) {
	a := newAgent(t)
	as := allocation(0, model.JobTypeService, plainTask("writer"))
	as.Job.TaskGroups[0].ShutdownDelay, as.Job.TaskGroups[0].Tasks[0].ShutdownDelay = time.Hour, time.Hour
	a.assign(as, nil)
	a.await(as.Alloc.ID, model.ClientRunning)
	r, err := a.set.Get(as.Alloc.ID)
	if err != nil {
		t.Fatal(err)
	}
	if !r.HoldForDisk("its volume fills the disk") {
		t.Fatal("it is not held")
	}
	if err := r.awaitHalt(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !r.HeldForDisk() || !r.Dir().Exists() || r.Status().TaskStates["writer"].State != model.TaskPending {
		t.Errorf("held: %t; its directory is there: %t; %s", r.HeldForDisk(), r.Dir().Exists(), words(r.Status()))
	}
	if err := r.Restart(t.Context(), "writer", false); err != nil || r.HeldForDisk() {
		t.Errorf("a restart gives %v; still held: %t", err, r.HeldForDisk())
	}
}
