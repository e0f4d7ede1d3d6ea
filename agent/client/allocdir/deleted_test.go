package allocdir

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestHeldCountsDeletedFilesOfItsDisk(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mount := func(kind, options string) string {
		dir := t.TempDir()
		if err := unix.Mount("steppe-test", dir, kind, 0, options); err != nil {
			t.Skipf("cannot mount: %v", err)
		}
		t.Cleanup(func() { check(unix.Unmount(dir, unix.MNT_DETACH)) })
		return dir
	}
	disk := mount("tmpfs", "size=32m")
	other := mount("tmpfs", "size=32m")
	check(os.Mkdir(disk+"/upper", 0o700))
	check(os.Mkdir(disk+"/work", 0o700))
	root := mount("overlay", fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%[2]s/work", t.TempDir(), disk))
	open := func(dir, name string, mb int) *os.File {
		f, err := os.Create(filepath.Join(dir, name))
		check(err)
		t.Cleanup(func() { f.Close() })
		_, err = f.Write(make([]byte, mb<<20))
		check(err)
		return f
	}
	check(os.Remove(open(disk, "plain", 1).Name()))
	check(os.Remove(open(root, "container", 2).Name()))
	mapped := open(disk, "mapped", 4)
	memory, err := unix.Mmap(int(mapped.Fd()), 0, 4096, unix.PROT_WRITE, unix.MAP_SHARED)
	check(err)
	defer func() { check(unix.Munmap(memory)) }()
	check(mapped.Close())
	check(os.Remove(mapped.Name()))
	open(disk, "named (deleted)", 8)
	check(os.Remove(open(other, "elsewhere", 16).Name()))

	d, err := New(disk, "a")
	check(err)
	held, err := d.Held(t.Context(), []int{os.Getpid(), os.Getpid()})
	if err != nil || held != (Usage{Bytes: 7 << 20, Inodes: 3}) {
		t.Errorf("%+v, want 7 MiB in three files: %v", held, err)
	}

	// A volume of the same disk is mounted into the directory.
	check(os.MkdirAll(disk+"/a/volume", 0o700))
	check(os.WriteFile(disk+"/a/own", make([]byte, 1<<20), 0o600))
	check(unix.Mount(disk, disk+"/a/volume", "", unix.MS_BIND, ""))
	if used, err := UsageOf(t.Context(), disk+"/a"); err != nil || used != (Usage{Bytes: 1 << 20, Inodes: 2}) {
		t.Errorf("%+v, want only the directory and its own file: %v", used, err)
	}
}
