package volume

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/model"
)

var group = &model.TaskGroup{Tasks: []*model.Task{{Name: "t"}}}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func disk(t *testing.T) string {
	d := t.TempDir()
	must(t, os.MkdirAll(d+"/alloc/data", 0o777), os.MkdirAll(d+"/t/local", 0o777), os.WriteFile(d+"/t/secrets", []byte("hush"), 0o600),
		os.WriteFile(d+"/t/local/f", []byte("content"), 0o640), os.Link(d+"/t/local/f", d+"/alloc/data/hard"), os.Symlink("../secrets", d+"/t/local/link"))
	if os.Geteuid() == 0 {
		must(t, os.Chown(d+"/t/local/f", 7, 8))
	}
	return d
}

func TestCopy(t *testing.T) {
	from, to := disk(t), t.TempDir()
	var b bytes.Buffer
	must(t, WriteDisk(&b, from, group))
	whole := b.Bytes()
	for _, broken := range [][]byte{nil, whole[:len(whole)/2], whole[:len(whole)-1], bytes.Replace(whole, []byte("content"), []byte("corrupt"), 1)} {
		if ReadDisk(bytes.NewReader(broken), to, group) == nil || hasPart(to, "t/local") {
			t.Fatalf("a broken copy of %d bytes is taken", len(broken))
		}
	}
	var was, is syscall.Stat_t
	must(t, ReadDisk(&b, to, group), syscall.Stat(from+"/t/local/f", &was), syscall.Stat(to+"/alloc/data/hard", &is))
	if is.Mode != was.Mode || is.Uid != was.Uid || is.Gid != was.Gid || is.Nlink != 2 || is.Mtim != was.Mtim || is.Size != was.Size {
		t.Errorf("%+v became %+v", was, is)
	}
	if target, _ := os.Readlink(to + "/t/local/link"); target != "../secrets" || bytes.Contains(whole, []byte("hush")) {
		t.Errorf("the link was followed, or leads to %q", target)
	}
}

func TestCopyIsConfined(t *testing.T) {
	outside := t.TempDir()
	for _, name := range []string{"../../../f", outside + "/f", "link/f"} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		must(t, w.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: outside}), w.WriteHeader(&tar.Header{Name: name}), w.Close())
		err := ReadDisk(&b, outside+"/new", group)
		if _, absent := os.Lstat(outside + "/f"); err == nil || absent == nil {
			t.Errorf("%s was written: %v", name, err)
		}
	}
}

func TestMoveGoesOnAfterACrash(t *testing.T) {
	from, to := disk(t), t.TempDir()
	must(t, os.Mkdir(to+"/t", 0o700), os.Rename(from+"/t/local", to+"/t/local"), MoveDisk(from, to, group))
	if HasDisk(from) || !HasDisk(to) || !hasPart(to, "t/local") {
		t.Error("the disk has not moved as a whole")
	}
}
