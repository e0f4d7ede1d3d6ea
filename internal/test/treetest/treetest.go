// Package treetest makes and compares trees of files for the tests of volumes. It shares no code with what it checks.
package treetest

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const apartVar = "STEPPE_TEST_OWN_MOUNTS"

// Main runs a package's tests. For root it does so in a mount namespace of their own, which ends with them.
func Main(m *testing.M) {
	if os.Geteuid() != 0 || os.Getenv(apartVar) != "" {
		os.Exit(m.Run())
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), apartVar+"=1")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL}
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Must fails the test immediately if there is an error.
func Must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// NeedRoot skips the test unless it runs as root. It is for tests that create devices, mounts or cgroups.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
}

// Disk returns an empty file system in memory, such as one of size "8m". Syncing it costs nothing.
func Disk(t testing.TB, size string) string {
	t.Helper()
	NeedRoot(t)
	dir := t.TempDir()
	Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// Age sleeps until the file system clock has ticked, so that a later write changes a file's timestamps.
func Age() { time.Sleep(30 * time.Millisecond) }

// Describe returns a line for each file, with all that a copy must keep.
func Describe(t testing.TB, dir string) string {
	t.Helper()
	var out strings.Builder
	first := map[uint64]string{}
	Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(path, &st)); err != nil {
			return err
		}
		name := strings.TrimPrefix(path, dir)
		if first[st.Ino] == "" {
			first[st.Ino] = name
		}
		target, _ := os.Readlink(path)
		fmt.Fprintf(&out, "%q is %q %o %d:%d %d %d %q %q", name, first[st.Ino], st.Mode, st.Uid, st.Gid, st.Mtim.Nano(), st.Rdev, target, xattrs(path))
		if st.Mode&unix.S_IFMT == unix.S_IFREG {
			data, err := os.ReadFile(path)
			Must(t, err)
			fmt.Fprintf(&out, " %d %x", len(data), crc32.ChecksumIEEE(data))
		}
		out.WriteByte('\n')
		return nil
	}))
	return out.String()
}

func xattrs(path string) (out []string) {
	buf := make([]byte, 1<<10)
	n, _ := unix.Llistxattr(path, buf)
	for name := range strings.FieldsFuncSeq(string(buf[:max(n, 0)]), func(r rune) bool { return r == 0 }) {
		n, _ := unix.Lgetxattr(path, name, buf)
		out = append(out, name+"="+string(buf[:max(n, 0)]))
	}
	slices.Sort(out)
	return out
}

// Equal fails the test unless a directory matches the given output of Describe.
func Equal(t testing.TB, dir, want string) {
	t.Helper()
	if got := Describe(t, dir); got != want {
		t.Fatalf("%s holds\n%s\nand should hold\n%s", dir, got, want)
	}
}

// names is a short list, so that the same name is reused for different file types. The names sort differently as paths than as single names.
var names = []string{"a", "a.b", "a-", "b", "\xff\n", "c c"}

// Values of extended attributes that the kernel interprets: an ACL with user 1234, and CAP_NET_RAW.
const (
	acl = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x05\x00\xd2\x04\x00\x00\x04\x00\x05\x00\xff\xff\xff\xff" +
		"\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x04\x00\xff\xff\xff\xff"
	capability = "\x01\x00\x00\x02\x00\x20\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
)

// Change makes random changes below a directory. The links that it creates point only to siblings, so nothing outside the
// directory is touched.
func Change(r *rand.Rand, dir string, count int) {
	for range count {
		var dirs, files, all []string
		_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, _ error) error {
			if e.IsDir() {
				dirs = append(dirs, path)
			} else if e.Type().IsRegular() {
				files = append(files, path)
			}
			all = append(all, path)
			return nil
		})
		fresh := filepath.Join(pick(r, dirs), pick(r, names))
		if len(files) == 0 || r.IntN(2) == 0 {
			changeNames(r, fresh, pick(r, append(all[1:], fresh)))
		} else if r.IntN(2) == 0 {
			changeContent(r, pick(r, files))
		} else {
			changeMetadata(r, pick(r, append(files, dirs...)))
		}
	}
}

func pick(r *rand.Rand, from []string) string { return from[r.IntN(len(from))] }

// changeNames makes random changes to directory entries. It ignores failures, such as a name that already exists.
func changeNames(r *rand.Rand, fresh, present string) {
	if r.IntN(4) == 0 {
		_ = os.RemoveAll(fresh)
	}
	switch r.IntN(12) {
	case 0, 1:
		_ = os.Mkdir(fresh, 0o755)
	case 2:
		_ = os.Symlink(pick(r, names), fresh)
	case 3, 4:
		_ = os.Link(present, fresh)
	case 5:
		_ = unix.Rename(present, fresh)
	case 6:
		_ = os.RemoveAll(present)
	case 8:
		_ = unix.Rename(present, filepath.Join(filepath.Dir(present), pick(r, names)))
	case 7:
		_ = unix.Mknod(fresh, []uint32{unix.S_IFIFO, unix.S_IFCHR}[r.IntN(2)]|0o640, int(unix.Mkdev(1, 3)))
	default:
		if unix.Mknod(fresh, unix.S_IFREG|0o644, 0) == nil {
			changeContent(r, fresh)
		}
	}
}

func changeContent(r *rand.Rand, path string) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	offset := r.Int64N(5)*r.Int64N(5)*8192 + r.Int64N(2)*r.Int64N(9000)
	data := make([]byte, r.IntN(30_000))
	switch r.IntN(6) {
	case 0:
		_ = f.Truncate(offset)
	case 1:
		_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, int64(len(data)))
	case 2:
		_, _ = f.WriteAt(data, offset)
	default:
		for i := range data {
			data[i] = byte(r.Uint32())
		}
		_, _ = f.WriteAt(data, offset)
	}
}

func changeMetadata(r *rand.Rand, path string) {
	switch r.IntN(8) {
	case 0:
		_ = os.Chown(path, r.IntN(3), r.IntN(3))
	case 1:
		mode := r.Uint32N(0o10000)
		if os.Geteuid() != 0 {
			mode |= 0o700 // only root can read a file whatever its mode
		}
		_ = unix.Chmod(path, mode)
	case 2:
		_ = os.Chtimes(path, time.Time{}, time.Unix(r.Int64N(2e9)-1e8, r.Int64N(1e9)))
	case 3:
		_ = unix.Setxattr(path, "trusted."+pick(r, names[:2]), []byte(pick(r, names)), 0)
	case 4:
		_ = unix.Removexattr(path, "trusted."+pick(r, names[:2]))
	case 5:
		_ = unix.Setxattr(path, "system.posix_acl_access", []byte(acl), 0)
	case 6:
		_ = unix.Setxattr(path, "system.posix_acl_default", []byte(acl), 0)
	case 7:
		_ = unix.Setxattr(path, "security.capability", []byte(capability), 0)
	}
}
