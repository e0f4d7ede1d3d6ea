package suite

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

// suiteNode is the ID of the node that the test cases attach volumes to.
const suiteNode = "5b1f0a52-7c1e-4d0b-9a55-3f6e2c8d1a01"

// sharedEnv is the test environment for a storage plugin whose volumes are shared between machines.
type sharedEnv struct {
	plugins.Storage
	plugins.VolumeMounter
	attacher plugins.VolumeAttacher // nil if the plugin is not a VolumeAttacher
}

func sharedCases(t *testing.T, p plugins.Storage, attaches bool) {
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	e := &sharedEnv{Storage: p, VolumeMounter: p.(plugins.VolumeMounter)}
	if attaches {
		e.attacher = p.(plugins.VolumeAttacher)
	}
	t.Run("mount", e.caseMount)
	t.Run("two-targets", e.caseTwoTargets)
	t.Run("never-mounted", e.caseNeverMounted)
	t.Run("delete", e.caseDelete)
}

// create creates a volume and attaches it. Both are undone when the test ends.
func (e *sharedEnv) create(t *testing.T, name string) *plugins.SharedVolume {
	t.Helper()
	id, err := e.CreateVolume(deadline(t), name, nil)
	mustSucceed(t, "CreateVolume", err)
	if again, err := e.CreateVolume(deadline(t), name, nil); err != nil || again != id || id == "" {
		t.Fatalf("CreateVolume returns %q, and then %q: %v", id, again, err)
	}
	v := &plugins.SharedVolume{ID: id, AccessMode: "single-node-multi-writer"}
	t.Cleanup(func() { e.remove(t, name, v) })
	if e.attacher == nil {
		return v
	}
	var attachment map[string]string
	for range 2 {
		attachment, err = e.attacher.AttachVolume(deadline(t), v, suiteNode)
		mustSucceed(t, "AttachVolume", err)
	}
	v.Attachment = attachment
	return v
}

func (e *sharedEnv) remove(t *testing.T, name string, v *plugins.SharedVolume) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if e.attacher != nil {
		shouldSucceed(t, "DetachVolume", e.attacher.DetachVolume(ctx, v, suiteNode))
	}
	shouldSucceed(t, "DeleteVolume", e.DeleteVolume(ctx, name))
}

// target returns a new mount point, which is unmounted when the test ends.
func (e *sharedEnv) target(t *testing.T, id string) string {
	target := t.TempDir()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		shouldSucceed(t, "UnmountVolume", e.UnmountVolume(ctx, id, target))
	})
	return target
}

// mount mounts a volume at a new target, and returns the target and the path of a file in it.
func (e *sharedEnv) mount(t *testing.T, v *plugins.SharedVolume) (target, file string) {
	t.Helper()
	target = e.target(t, v.ID)
	for range 2 {
		mustSucceed(t, "MountVolume", e.MountVolume(deadline(t), v, target))
	}
	return target, filepath.Join(target, "f")
}

func wantContent(t *testing.T, what, file, want string) {
	t.Helper()
	if data, err := os.ReadFile(file); string(data) != want {
		t.Errorf("%s has %q, want %q: %v", what, data, want, err)
	}
}

func (e *sharedEnv) caseMount(t *testing.T) {
	v := e.create(t, "mounted")
	target, file := e.mount(t, v)
	must(t, os.WriteFile(file, []byte("data"), 0o600))
	mustSucceed(t, "UnmountVolume", e.UnmountVolume(deadline(t), v.ID, target))
	wantContent(t, "a target that was mounted twice and unmounted once", file, "")
	_, file = e.mount(t, v)
	wantContent(t, "a volume that is mounted again", file, "data")
	_, file = e.mount(t, e.create(t, "other"))
	wantContent(t, "another volume", file, "")
}

func (e *sharedEnv) caseTwoTargets(t *testing.T) {
	v := e.create(t, "twice")
	target, written := e.mount(t, v)
	readOnly := *v
	readOnly.ReadOnly = true
	_, read := e.mount(t, &readOnly)
	mustSucceed(t, "writing beside a read-only mount", os.WriteFile(written, []byte("data"), 0o600))
	if os.WriteFile(read, []byte("changed"), 0o600) == nil {
		t.Error("a read-only mount can be written")
	}
	mustSucceed(t, "UnmountVolume", e.UnmountVolume(deadline(t), v.ID, target))
	wantContent(t, "the target that is still mounted", read, "data")
}

func (e *sharedEnv) caseNeverMounted(t *testing.T) {
	v := e.create(t, "unused")
	shouldSucceed(t, "UnmountVolume of an empty directory", e.UnmountVolume(deadline(t), v.ID, t.TempDir()))
	shouldSucceed(t, "UnmountVolume of a directory that is gone", e.UnmountVolume(deadline(t), v.ID, filepath.Join(t.TempDir(), "gone")))
	if e.attacher != nil {
		const stranger = "5b1f0a52-7c1e-4d0b-9a55-3f6e2c8d1a02"
		shouldSucceed(t, "DetachVolume from a node that was never attached", e.attacher.DetachVolume(deadline(t), v, stranger))
	}
}

func (e *sharedEnv) caseDelete(t *testing.T) {
	v := e.create(t, "deleted")
	target, file := e.mount(t, v)
	must(t, os.WriteFile(file, []byte("data"), 0o600))
	mustSucceed(t, "UnmountVolume", e.UnmountVolume(deadline(t), v.ID, target))
	for range 2 {
		e.remove(t, "deleted", v)
	}
	if e.DeleteVolume(deadline(t), "") == nil {
		t.Error("an empty id is accepted")
	}
	if e.MountVolume(deadline(t), v, target) == nil {
		t.Error("a deleted volume can be mounted")
	}
	_, file = e.mount(t, e.create(t, "deleted"))
	wantContent(t, "a volume that was deleted and created again", file, "")
}
