package volume

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/test/treetest"
	"github.com/steppe-project/steppe/model"
)

// database is a task that counts in the file a of one volume, and then in z of another.
type database struct {
	*testNode
	volumes [2]model.HostVolume
	site    *backup.Site
}

func newDatabase(t *testing.T, sizeMB int) *database {
	d := &database{testNode: newNode(t)}
	d.volumes = [2]model.HostVolume{d.create(sizeMB), d.create(0)}
	d.volumes[0].Policy = &model.VolumePolicy{MaxPause: time.Minute}
	var err error
	d.site, err = backup.Create(t.Context(), backup.Dir(t.TempDir()), backup.NewKey())
	must(t, err)
	return d
}

func (d *database) start() {
	first, second := d.volumes[0], d.volumes[1]
	a := d.place(&model.Task{Driver: "raw_exec"}, &model.VolumeClaim{ID: first.ID}, &model.VolumeClaim{ID: second.ID})
	runTask(d.t, cgroup.Detect(), a, second.HostPath, "while :; do echo >>"+first.HostPath+"/a; echo >>z; done")
	awaitWrite(d.t, second.HostPath)
}

// both runs do for the two volumes as one set.
func (d *database) both(do func(i int, start msg.CopyStart) error) error {
	var members errgroup.Group
	id := uuid.NewString()
	for i, v := range d.volumes {
		members.Go(func() error { return do(i, msg.CopyStart{Volume: v, Set: id, SetSize: 2}) })
	}
	return members.Wait()
}

// serve is the leader's part in a backup or a restore.
func (d *database) serve(op string, start msg.CopyStart) (*msg.CopyResult, error) {
	name := backup.VolumeRepository(start.Volume.ID)
	start.Op, start.Key = op, d.site.KeyOf(name).Bytes()
	conn := d.open(start)
	_ = backup.Serve(d.t.Context(), d.site.StoreOf(name), conn)
	_ = conn.CloseWrite()
	return conn.Result()
}

func (d *database) wantOneInstant(on *testNode) {
	d.t.Helper()
	a, z := sizeAt(d.volumes[0].PathIn(on.Dir)+"/a"), sizeAt(d.volumes[1].PathIn(on.Dir)+"/z")
	if z == 0 || a != z && a != z+1 {
		d.t.Errorf("the volumes have counted to %d and %d, want one instant", a, z)
	}
}

func TestASetIsSavedAndRestoredAsOfOneInstant(t *testing.T) {
	eachKind(t, func(t *testing.T, sizeMB int) {
		d := newDatabase(t, sizeMB)
		d.start()
		var saved [2]*msg.CopyResult
		must(t, d.both(func(i int, start msg.CopyStart) (err error) {
			saved[i], err = d.serve(msg.CopyBackup, start)
			return err
		}))
		if saved[0].At != saved[1].At || saved[0].Paused == 0 {
			t.Errorf("got %+v and %+v, want one instant with its pause", saved[0], saved[1])
		}
		d.testNode = newNode(t)
		ids := []string{saved[0].BackupID, backup.NewID(time.Now())}
		restore := func(i int, start msg.CopyStart) error {
			start.BackupID = ids[i]
			_, err := d.serve(msg.CopyRestore, start)
			return err
		}
		wantError(t, d.both(restore), "is missing")
		if durable.Exists(d.home(&d.volumes[0]).content()) {
			t.Fatal("one volume was restored without the other")
		}
		ids[1] = saved[1].BackupID
		must(t, d.both(restore))
		d.wantOneInstant(d.testNode)
	})
}

func TestStandbysOfASetHoldOneInstant(t *testing.T) {
	eachKind(t, func(t *testing.T, sizeMB int) {
		d, other := newDatabase(t, sizeMB), newNode(t)
		d.start()
		for range 2 {
			must(t, d.both(func(_ int, start msg.CopyStart) error {
				start.Mode = msg.SendInstant
				_, err := d.pass(other, start)
				return err
			}))
		}
		for _, v := range d.volumes {
			_, err := other.call(msg.CopyActivate, v, 1)
			must(t, err)
		}
		d.wantOneInstant(other)
	})
}

func TestSwapsAreAllOrNone(t *testing.T) {
	n := newNode(t)
	var swaps []*plannedSwap
	draftOf := func(s *plannedSwap) string { return filepath.Join(s.Home, draftName, dataName) }
	for range 3 {
		v := n.create(0)
		s := &plannedSwap{Home: n.home(&v).dir, Target: v.HostPath}
		must(t, os.MkdirAll(draftOf(s), 0o700), fillWith("new")(draftOf(s)), fillWith("old")(s.Target))
		s.Inode = inodeAt(draftOf(s))
		swaps = append(swaps, s)
	}
	obstacle := filepath.Join(swaps[2].Home, asideName)
	must(t, os.WriteFile(obstacle, nil, 0o600))
	wantError(t, n.swapAll(swaps), asideName)
	for _, s := range swaps {
		wantFile(t, s.Target, "old")
	}

	t.Log("the agent dies after the first swap, in the middle of the second")
	note, err := json.Marshal(swaps)
	must(t, err, os.Remove(obstacle), os.WriteFile(filepath.Join(n.Dir, swapsPrefix+"1"), note, 0o600))
	must(t, swaps[0].do(), os.Rename(draftOf(swaps[1]), filepath.Join(swaps[1].Home, asideName, "half")))
	n.Recover()
	for _, s := range swaps {
		wantFile(t, s.Target, "new")
	}
}

func TestTheDraftOfARestoreWaitsForTheNextTry(t *testing.T) {
	check := func(t *testing.T, n *testNode, v model.HostVolume) {
		try := func(backupID string, wantKept bool, outcome error) {
			t.Helper()
			r := &replacement{Copier: n.Copier, volume: &v, backupID: backupID, resumable: true}
			kept := false
			r.fill = func(dir string) error {
				kept = durable.Exists(dir + "/f")
				return errors.Join(fillWith("data")(dir), outcome)
			}
			if _, err := r.run(t.Context()); !errors.Is(err, outcome) || kept != wantKept {
				t.Fatalf("got %v with a kept draft: %t, want %v and %t", err, kept, outcome, wantKept)
			}
		}
		try("1", false, io.ErrClosedPipe)
		try("2", false, io.ErrClosedPipe)
		must(t, n.sweep(t.Context(), time.Now().Add(keepDraft+time.Minute)))
		try("2", false, unix.ENOSPC)
		try("2", false, io.ErrClosedPipe)
		_, err := n.call(msg.CopyDiscard, v, 0)
		try("2", false, io.ErrClosedPipe)
		n.Recover()
		must(t, err, n.sweep(t.Context(), time.Now()))
		try("2", true, nil)
		wantFile(t, v.HostPath, "data")
	}
	eachKind(t, func(t *testing.T, sizeMB int) {
		n := newNode(t)
		check(t, n, n.create(sizeMB))
	})
	t.Run("mount point", func(t *testing.T) {
		check(t, newNode(t), model.HostVolume{ID: "id", HostPath: treetest.Disk(t, "8m"), Closed: model.VolumeRestoring})
	})
}

func TestRestoresAndImportsKeepTheReserve(t *testing.T) {
	d := newDatabase(t, 0)
	data := strings.Repeat("x", 15<<20+512<<10) // it would fit, but for the reserve
	start := msg.CopyStart{Volume: d.volumes[0]}
	must(t, fillWith(data)(start.Volume.HostPath))
	saved, err := d.serve(msg.CopyBackup, start)
	must(t, err)
	d.testNode = newNode(t)
	d.Dir = filepath.Join(treetest.Disk(t, "16m"), "volumes")
	start.BackupID = saved.BackupID
	_, err = d.serve(msg.CopyRestore, start)
	wantError(t, err, "must stay free")

	conn := d.open(msg.CopyStart{Op: msg.CopyImport, Volume: start.Volume})
	w := tar.NewWriter(conn)
	must(t, w.WriteHeader(&tar.Header{Name: "f", Size: int64(len(data))}))
	_, _ = io.WriteString(w, data) // the result says why it fails
	_ = errors.Join(w.Close(), conn.CloseWrite())
	_, err = conn.Result()
	wantError(t, err, "must stay free")
	must(t, tree.CheckRoom(d.Dir, 14<<20))
}
