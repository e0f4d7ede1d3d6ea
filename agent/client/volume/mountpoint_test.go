package volume

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/test/treetest"
	"github.com/steppe-project/steppe/model"
)

// mountAt mounts an empty file system until the test ends.
func mountAt(t *testing.T, dir string) {
	must(t, os.MkdirAll(dir, 0o700), unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// onDisk returns a volume that is the whole of a new disk.
func onDisk(t *testing.T) model.HostVolume {
	v := model.HostVolume{ID: uuid.NewString(), Namespace: model.DefaultNamespace, Name: "photos", HostPath: t.TempDir()}
	mountAt(t, v.HostPath)
	must(t, os.Mkdir(filepath.Join(v.HostPath, lostFound), 0o700))
	return v
}

func (n *testNode) attach(v model.HostVolume) error {
	return n.Attacher.find(n.t.Context(), &model.VolumeClaim{ID: v.ID, HostPath: v.HostPath})
}

func TestAnEmptyMountPointIsFilled(t *testing.T) {
	n, v := newNode(t), onDisk(t)
	user := n.use(v)
	_, err := n.Replace(t.Context(), &v, "1", func(dir string) error { return errors.Join(fillWith("half")(dir), io.ErrUnexpectedEOF) })
	wantError(t, err, "unexpected EOF")
	if left, _ := os.ReadDir(v.HostPath); len(left) != 1 || user.Suspended() {
		t.Fatalf("a failure has left %v, or the task stopped", left)
	}

	var want string
	v.Closed = model.VolumeRestoring
	_, err = n.Replace(t.Context(), &v, "1", func(dir string) error {
		wantError(t, n.attach(v), "has not finished")
		if !user.Suspended() {
			t.Error("the task can see the draft")
		}
		treetest.Change(rand.New(rand.NewPCG(1, 2)), dir, 40)
		must(t, os.Mkdir(filepath.Join(dir, lostFound), 0o700), os.Chown(dir, 33, 33), os.Chmod(dir, 0o751))
		want = treetest.Describe(t, dir)
		return nil
	})
	must(t, err, n.attach(v))
	treetest.Equal(t, v.HostPath, want)

	t.Log("only a repetition of that restore accepts the data")
	_, err = n.Replace(t.Context(), &v, "1", nil)
	must(t, err)
	_, err = n.Replace(t.Context(), &v, "2", nil)
	wantError(t, err, "steppe volume restore -skip photos")
	v.Closed = ""
	_, err = n.Replace(t.Context(), &v, "1", nil)
	wantError(t, err, "move its files elsewhere")
	treetest.Equal(t, v.HostPath, want)
}

func TestAMountPointKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	n, v := newNode(t), onDisk(t)
	_, err := n.Replace(t.Context(), &v, "1", func(dir string) error { return errors.Join(fillWith("old")(dir), fillWith("live")(v.HostPath)) })
	wantError(t, err, "only be filled while it is empty")
	must(t, n.attach(v))
	wantFile(t, v.HostPath, "live")
}

func TestACrashWhileAMountPointIsFilled(t *testing.T) {
	crashed := func(t *testing.T) (*testNode, model.HostVolume) {
		n, v := newNode(t), onDisk(t)
		v.Closed = model.VolumeRestoring
		_, err := n.Replace(t.Context(), &v, "1", fillWith("data"))
		must(t, err, os.WriteFile(filepath.Join(n.Dir, v.ID, fillingName), []byte(v.HostPath), 0o600))
		return n, v
	}
	putBack := func(t *testing.T, v model.HostVolume, name string) {
		dir := filepath.Join(v.HostPath, name)
		must(t, os.Mkdir(dir, 0o700), os.Rename(filepath.Join(v.HostPath, "f"), filepath.Join(dir, "f")))
	}
	t.Run("before the commit", func(t *testing.T) {
		n, v := crashed(t)
		putBack(t, v, partialName)
		n.Recover()
		wantError(t, n.attach(v), "has not finished")
		if found, err := Survey(t.Context(), v.ID, v.HostPath); err != nil || found.Files != 0 {
			t.Errorf("the draft counts as data: %+v, %v", found, err)
		}
		must(t, n.sweep(t.Context(), time.Now()), n.attach(v), fillWith("live")(v.HostPath))
		_, err := n.Replace(t.Context(), &v, "1", nil)
		wantError(t, err, "-skip")
	})
	t.Run("after the commit", func(t *testing.T) {
		n, v := crashed(t)
		putBack(t, v, wholeName)
		n.Recover()
		must(t, n.attach(v))
		_, err := n.Replace(t.Context(), &v, "1", nil)
		must(t, err)
		wantFile(t, v.HostPath, "data")
	})
}

func TestAMountIsNeitherSetAsideNorRemoved(t *testing.T) {
	n := newNode(t)
	v := n.create(0)
	inner := filepath.Join(v.HostPath, "disk")
	_, err := n.Replace(t.Context(), &v, "", func(string) error {
		mountAt(t, inner)
		return nil
	})
	wantError(t, err, inner+" is a mount point")
	_, err = n.Replace(t.Context(), &v, "", nil)
	wantError(t, err, "unmount it")
	must(t, unix.Unmount(inner, 0))

	result, err := n.Replace(t.Context(), &v, "", fillWith("new"))
	must(t, err)
	inner = filepath.Join(result.SetAside, "disk")
	mountAt(t, inner)
	must(t, fillWith("precious")(inner))
	wantError(t, n.sweep(t.Context(), time.Now().Add(2*keepReplaced)), "unmount it")
	wantFile(t, inner, "precious")
}

func TestBackupsNoticeAMissingDisk(t *testing.T) {
	n, v := newNode(t), onDisk(t)
	backUp := func(files int64) (warned bool, err error) {
		from, err := n.checkSource(&v, v.HostPath)
		return err == nil && len(n.noteSource(&v, from, files)) > 0, err
	}
	for i, step := range []struct {
		files  int64
		warned bool
	}{{0, false}, {1, false}, {0, true}, {0, true}, {1, false}} {
		if warned, err := backUp(step.files); err != nil || warned != step.warned {
			t.Fatalf("backup %d: warned is %t, with the error %v", i, warned, err)
		}
	}
	must(t, unix.Unmount(v.HostPath, 0))
	_, err := backUp(1)
	wantError(t, err, "delete "+n.sourcePath(&v))
	must(t, os.Remove(n.sourcePath(&v)))
	if warned, err := backUp(0); err != nil || warned {
		t.Errorf("the new state is not accepted: %v", err)
	}
}

func TestDisposableDataIsNotKept(t *testing.T) {
	n, disk := newNode(t), onDisk(t)
	path := model.HostVolume{ID: uuid.NewString(), Name: "path", HostPath: filepath.Join(t.TempDir(), "path")}
	for _, v := range []model.HostVolume{disk, path} {
		v.Closed = model.VolumeRestoring
		refresh := func(id string, fill func(string) error) (*msg.CopyResult, error) {
			return (&replacement{Copier: n.Copier, volume: &v, backupID: id, fill: fill, disposable: true}).run(t.Context())
		}
		_, err := n.Replace(t.Context(), &v, "1", func(dir string) error {
			return errors.Join(fillWith("first")(dir), os.Mkdir(filepath.Join(dir, "deleted"), 0o700))
		})
		must(t, err)
		_, err = refresh("2", func(dir string) error { return errors.Join(fillWith("half")(dir), io.ErrUnexpectedEOF) })
		wantError(t, err, "unexpected EOF")
		wantFile(t, v.HostPath, "first")

		result, err := refresh("2", fillWith("second"))
		must(t, err, n.attach(v))
		wantFile(t, v.HostPath, "second")
		aside, _ := os.ReadDir(filepath.Join(v.HostPath+homeSuffix, asideName))
		if result.SetAside != "" || len(aside) > 0 || durable.Exists(filepath.Join(v.HostPath, "deleted")) {
			t.Errorf("volume %s keeps old data: %q, %v", v.Name, result.SetAside, aside)
		}
	}
}
