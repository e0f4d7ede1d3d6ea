//go:build linux

package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/drivers/storage/untar"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// describe returns a line for each entry of a tree.
func describe(t *testing.T, dir string) (lines []string) {
	t.Helper()
	for e, err := range tree.Dir(dir).Entries(t.Context()) {
		check(t, err)
		var data []byte
		if e.HasData() {
			data, err = os.ReadFile(filepath.Join(dir, e.Path))
			check(t, err)
		}
		lines = append(lines, fmt.Sprintf("%q %o %d:%d %d %d %q %q %q %q",
			e.Path, e.Mode, e.UID, e.GID, e.ModTime, e.Size, e.Target, e.LinkTo, e.Xattrs, bytes.Trim(data, "\x00")))
	}
	return lines
}

func importInto(t *testing.T, dir string, archive []byte, strip int) (Summary, error) {
	return Import(t.Context(), bytes.NewReader(archive), dir, Options{Strip: strip, Top: *untar.Own(".", tree.TypeDir|0o777)})
}

// tarOf makes an archive in which each regular file has its name as its content.
func tarOf(t *testing.T, headers ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		h.Mode |= 0o700
		if h.Typeflag == 0 && !strings.HasSuffix(h.Name, "/") {
			h.Size = int64(len(h.Name))
		}
		check(t, w.WriteHeader(&h))
		_, err := w.Write([]byte(h.Name)[:h.Size])
		check(t, err)
	}
	check(t, w.Close())
	return b.Bytes()
}

func gzipped(data []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(data)
	_ = w.Close()
	return b.Bytes()
}

func zstded(data []byte) []byte { return zstd.EncodeTo(nil, data) }

func variedTree(t *testing.T) string {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	long := "d/" + strings.Repeat("long\xff", 40)
	check(t, os.Mkdir(at("d"), 0o750), os.WriteFile(at("d/file"), []byte("data"), 0o640), os.WriteFile(at(long), nil, 0o600),
		os.Link(at("d/file"), at("link")), os.Symlink("/etc/passwd", at("out")), unix.Mkfifo(at("fifo"), 0o600))
	sparse, err := os.Create(at("sparse"))
	check(t, err)
	_, err = sparse.WriteAt([]byte("middle"), 1<<20)
	check(t, err, sparse.Truncate(3<<20), sparse.Close(), os.Chtimes(at("d"), time.Time{}, time.Unix(1000, 123)))
	if err := unix.Setxattr(at("d/file"), "user.a=%3D", []byte("\x00\xff"), 0); !errors.Is(err, unix.ENOTSUP) {
		check(t, err)
	}
	if os.Geteuid() == 0 {
		check(t, os.Chown(at("d/file"), 3_000_000, 70))
	}
	return dir
}

func TestRoundTrips(t *testing.T) {
	dir := variedTree(t)
	var own bytes.Buffer
	sum, err := Export(t.Context(), tree.Dir(dir), "", &own)
	check(t, err)
	archives := map[string][]byte{"own": own.Bytes(), "gzip": gzipped(own.Bytes()), "zstd": zstded(own.Bytes())}
	if version, _ := exec.Command("tar", "--version").Output(); bytes.Contains(version, []byte("GNU")) {
		unpacked := t.TempDir()
		unpack := exec.Command("tar", "-C", unpacked, "--xattrs", "--numeric-owner", "-xp")
		unpack.Stdin = bytes.NewReader(own.Bytes())
		check(t, unpack.Run())
		archives["through GNU tar"], err = exec.Command("tar", "-C", unpacked, "--xattrs", "--sparse", "--format=posix", "-c", ".").Output()
		check(t, err)
	}
	for name, archive := range archives {
		into := t.TempDir()
		got, err := importInto(t, into, archive, 0)
		check(t, err)
		if got, want := describe(t, into), describe(t, dir); !slices.Equal(got, want) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		var st unix.Stat_t
		check(t, unix.Stat(filepath.Join(into, "sparse"), &st))
		if st.Blocks*512 > 64<<10 || got.Files != sum.Files || got.Size != sum.Size || len(got.Warnings) > 0 {
			t.Errorf("%s: %+v, exported %+v, and the sparse file takes %d blocks", name, got, sum, st.Blocks)
		}
	}
}

func TestAnyOrderAndStripping(t *testing.T) {
	dir := t.TempDir()
	_, err := importInto(t, dir, tarOf(t,
		tar.Header{Name: "/var/data/a/b/file"},
		tar.Header{Name: "var/data/a/", Mode: 0o710, ModTime: time.Unix(5, 0)},
		tar.Header{Name: "var/"},
		tar.Header{Name: "var/data/twice", Typeflag: tar.TypeSymlink, Linkname: "a/b/file"},
		tar.Header{Name: "var/data//twice"},
		tar.Header{Name: "var/data/a/link", Typeflag: tar.TypeLink, Linkname: "var/data/twice"},
		tar.Header{Name: "var/data/", Mode: 0o750},
	), 2)
	check(t, err)
	for name, want := range map[string]string{"a/b/file": "/var/data/a/b/file", "twice": "var/data//twice", "a/link": "var/data//twice"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s has %q, %v", name, got, err)
		}
	}
	if got := describe(t, dir); !strings.HasPrefix(got[0], `"." 40750`) || !strings.HasPrefix(got[1], `"a" 40710`) ||
		!strings.Contains(got[1], " 5000000000 ") {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

func TestArchivesThatAreRefused(t *testing.T) {
	outside := t.TempDir()
	victim := filepath.Join(outside, "victim")
	check(t, os.WriteFile(victim, []byte("mine"), 0o600))
	before := describe(t, outside)
	out := tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside}
	file := tarOf(t, tar.Header{Name: "file"})
	badSum := gzipped(file)
	badSum[len(badSum)-6]++
	for _, c := range []struct {
		want    string
		archive []byte
		strip   int
	}{
		{"leads out", tarOf(t, tar.Header{Name: "a/../../victim"}), 0},
		{"leads out", tarOf(t, tar.Header{Name: "l", Typeflag: tar.TypeLink, Linkname: "../001/victim"}), 0},
		{"below a link", tarOf(t, out, tar.Header{Name: "out/victim"}), 0},
		{"below a link", tarOf(t, out, tar.Header{Name: "out/new/"}), 0},
		{"no file that came before", tarOf(t, out, tar.Header{Name: "l", Typeflag: tar.TypeLink, Linkname: "out/victim"}), 0},
		{"no file that came before", tarOf(t, tar.Header{Name: "l", Typeflag: tar.TypeLink, Linkname: victim}), 0},
		{"both as a directory", tarOf(t, tar.Header{Name: "out/"}, out), 0},
		{"nothing is left", tarOf(t, tar.Header{Name: ".", Typeflag: tar.TypeSymlink, Linkname: outside}), 0},
		{"strip fewer", file, 1},
		{"owner", tarOf(t, tar.Header{Name: "a", Uid: 1 << 32}), 0},
		{"levels", tarOf(t, tar.Header{Name: strings.Repeat("a/", 2000)}), 0},
		{"more data follows", slices.Concat(file, file), 0},
		{"checksum", badSum, 0},
		{"no entries", tarOf(t), 0},
		{"is empty", nil, 0},
		{"not a tar archive", bytes.Repeat([]byte("text\n"), 500), 0},
		{"xzcat", []byte("\xfd7zXZ\x00..."), 0},
	} {
		_, err := importInto(t, t.TempDir(), c.archive, c.strip)
		if !errors.As(err, new(InvalidError)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	// An entry in the place of a link replaces the link.
	toVictim := tar.Header{Name: "v", Typeflag: tar.TypeSymlink, Linkname: victim, Mode: 0o777}
	_, err := importInto(t, t.TempDir(), tarOf(t, toVictim, tar.Header{Name: "v"}, out, tar.Header{Name: "out/"}, tar.Header{Name: "out/victim"}), 0)
	check(t, err)
	if got := describe(t, outside); !slices.Equal(got, before) {
		t.Errorf("outside of the volume there is now %q", got)
	}
}

func TestNoCutArchiveIsTaken(t *testing.T) {
	plain := tarOf(t, tar.Header{Name: "d/"}, tar.Header{Name: "d/a"}, tar.Header{Name: "d/b"})
	for step, archive := range map[int][]byte{128: plain, 5: gzipped(plain), 3: zstded(plain)} {
		for size := len(archive) - step; size > 0; size -= step {
			if _, err := importInto(t, t.TempDir(), archive[:size], 0); !errors.As(err, new(InvalidError)) {
				t.Errorf("%d of %d bytes: %v", size, len(archive), err)
			}
		}
	}
	// A stream that breaks after the end mark may have had more to say.
	broken := io.MultiReader(bytes.NewReader(plain), wholeReader{strings.NewReader("")})
	if _, err := Import(t.Context(), broken, t.TempDir(), Options{}); err == nil {
		t.Error("a broken stream was taken")
	}
}

func TestPrivilegesAreLeftOut(t *testing.T) {
	dir := t.TempDir()
	sum, err := importInto(t, dir, tarOf(t,
		tar.Header{Name: "disk", Typeflag: tar.TypeBlock, Devmajor: 240},
		tar.Header{Name: "program", PAXRecords: map[string]string{
			xattrPrefix + "trusted.overlay.opaque": "y", xattrPrefix + "security.capability": "\x01\x00\x00\x02" + strings.Repeat("\x00", 16),
		}},
	), 0)
	check(t, err)
	got, warnings := describe(t, dir), strings.Join(sum.Warnings, "\n")
	if len(got) != 2 || !strings.Contains(got[1], " [] ") || !strings.HasPrefix(got[0], `"." 40777`) {
		t.Errorf("got %q", got)
	}
	if !strings.Contains(warnings, `devices were left out: 1, first at "disk"`) || !strings.Contains(warnings, `ACLs were left out: 2, first at "program"`) {
		t.Errorf("the warnings are %q", warnings)
	}
}
