package entry

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
)

// fillVolume seeds dir with the image's files at path, with owners, modes, times and extended
// attributes. A non-empty dir is left alone. The copy is made next to dir and moved in when complete, so a later
// start can finish an interrupted one.
func fillVolume(root int, path, dir string, finish func(draft string) error) error {
	// Do not recreate a lost volume directory: the new one would be mistaken for the volume, and be copied over its standby.
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s does not exist: mount its disk, or restore the directory", dir)
	}
	lock, err := LockVolume(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	beside := besideVolume(dir)
	draft, whole := beside+".draft", beside+".whole"
	if _, err := os.Lstat(whole); err == nil {
		return moveIn(whole, dir)
	}
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	if _, err := os.Lstat(beside + unseeded); err == nil {
		return completeVolume(root, path, dir, draft)
	}
	if empty, err := isNew(dir); !empty {
		return err
	}
	from, err := openInRoot(root, path, unix.O_RDONLY|unix.O_DIRECTORY)
	if errors.Is(err, fs.ErrNotExist) {
		return finishEmpty(dir, finish)
	}
	if err != nil {
		return err
	}
	defer from.Close()
	// Use the descriptor's path, so that symbolic links in the parents are not resolved again.
	base := fmt.Sprintf("/proc/self/fd/%d", from.Fd())
	if err := errors.Join(copyTree(base, draft), finish(draft)); err != nil {
		return errors.Join(err, os.RemoveAll(draft))
	}
	if err := os.Rename(draft, whole); err != nil {
		return err
	}
	return moveIn(whole, dir)
}

// unseeded is the suffix of a file beside a volume that has got files, but not yet those of the image. It lists those that are not
// wanted, each followed by a zero byte.
const unseeded = ".unseeded"

// besideVolume returns the common beginning of the names that lie next to a volume, out of its tasks' reach.
func besideVolume(dir string) string { return filepath.Join(filepath.Dir(dir), "."+filepath.Base(dir)) }

// LockVolume makes others wait who would fill a volume, until the result is closed. Tasks that share it may start at the same time.
func LockVolume(dir string) (*os.File, error) {
	return durable.LockDir(filepath.Dir(dir), unix.LOCK_EX)
}

// SeedLater reports whether a volume is new. If so, its first container adds the image's files to those that the caller is about to
// put there, except for the deleted ones. The caller holds the lock.
func SeedLater(dir string, deleted []string) (bool, error) {
	mark := besideVolume(dir) + unseeded
	empty, err := isNew(dir)
	if err != nil || !empty && !durable.Exists(mark) {
		return false, err
	}
	list, err := durable.ReadFile(mark)
	if err != nil {
		return false, err
	}
	for _, name := range deleted {
		list = append(list, name+"\x00"...)
	}
	return empty, os.WriteFile(mark, list, 0o600)
}

// completeVolume adds those of the image's files at path that the volume lacks, and that were not deleted.
func completeVolume(root int, path, dir, draft string) error {
	mark := besideVolume(dir) + unseeded
	from, err := openInRoot(root, path, unix.O_RDONLY|unix.O_DIRECTORY)
	if errors.Is(err, fs.ErrNotExist) {
		return os.Remove(mark)
	}
	if err != nil {
		return err
	}
	defer from.Close()
	err = copyTree(fmt.Sprintf("/proc/self/fd/%d", from.Fd()), draft)
	if err == nil {
		err = removeListed(draft, mark)
	}
	if err == nil {
		_, err = tree.AddMissing(draft, dir)
	}
	if err := errors.Join(err, os.RemoveAll(draft)); err != nil {
		return err
	}
	return os.Remove(mark)
}

func removeListed(dir, listFile string) error {
	list, err := os.ReadFile(listFile)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for name := range strings.SplitSeq(string(list), "\x00") {
		if _, err := root.Lstat(name); err != nil { // the list may be of another image
			continue
		}
		if err := root.RemoveAll(name); err != nil {
			return err
		}
	}
	return nil
}

// finishEmpty calls finish for a volume that gets no files from the image, unless it is already world-writable. This is needed
// because only root can write to the top directory of a new file system.
func finishEmpty(dir string, finish func(string) error) error {
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm()&0o002 != 0 {
		return err
	}
	return unlessSquashed(finish(dir))
}

// isNew reports whether a volume has no files. It removes the empty lost+found of a new file system, because programs such as
// initdb refuse a non-empty directory. fsck recreates it when needed.
func isNew(dir string) (bool, error) {
	d, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer d.Close()
	names, err := d.Readdirnames(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	if len(names) == 1 && names[0] == "lost+found" {
		return unix.Rmdir(filepath.Join(dir, names[0])) == nil, nil
	}
	return len(names) == 0, nil
}

// share makes a new volume writable for the last of groups, if the image's directory belongs to a user other than
// uid. This mirrors Kubernetes' fsGroup, which is converted to the last entry of group_add.
func share(dir string, uid int, groups []string) error {
	if uid == 0 || len(groups) == 0 {
		return nil
	}
	gid, notNumber := strconv.Atoi(groups[len(groups)-1])
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil || notNumber != nil || int(st.Uid) == uid {
		return err
	}
	return filepath.Walk(dir, func(at string, info fs.FileInfo, err error) error {
		if err != nil || !info.IsDir() && !info.Mode().IsRegular() {
			return err
		}
		mode := info.Mode().Perm() | 0o060
		if info.IsDir() {
			mode |= info.Mode() | 0o010 | fs.ModeSetgid
		}
		return errors.Join(os.Chown(at, -1, gid), os.Chmod(at, mode))
	})
}

// moveIn moves the entries of a finished copy, the directory named by whole, into dir. It also copies that
// directory's owner, mode and times to dir.
func moveIn(whole, dir string) error {
	var st unix.Stat_t
	if err := unix.Lstat(whole, &st); err != nil {
		return &os.PathError{Op: "lstat", Path: whole, Err: err}
	}
	err := moveEntries(whole, dir)
	if errors.Is(err, unix.EXDEV) { // a disk is mounted at dir
		return errors.Join(copyTree(whole, dir), os.RemoveAll(whole))
	}
	if err != nil {
		return err
	}
	if err := errors.Join(copyEntry(whole, dir), setTimes(dir, &st)); err != nil {
		return err
	}
	return os.RemoveAll(whole)
}

// moveEntries moves the entries of one directory to another, and replaces nothing there.
func moveEntries(from, dir string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		to := filepath.Join(dir, e.Name())
		if _, err := os.Lstat(to); err == nil {
			continue
		}
		if err := os.Rename(filepath.Join(from, e.Name()), to); err != nil {
			return err
		}
	}
	return nil
}

// copyTree copies a directory tree. It preserves hard links, and the mtimes by which programs validate their
// caches.
func copyTree(base, dir string) error {
	type inode struct{ dev, ino uint64 }
	copies := map[inode]string{}
	dirs := map[string]*unix.Stat_t{}
	err := filepath.WalkDir(base+"/.", func(at string, e fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err != nil {
			return err
		}
		if err := unix.Lstat(at, &st); err != nil {
			return err
		}
		to := filepath.Join(dir, strings.TrimPrefix(at, base))
		id := inode{uint64(st.Dev), st.Ino}
		switch {
		case e.IsDir():
			dirs[to] = &st
		case copies[id] != "":
			return os.Link(copies[id], to)
		case st.Nlink > 1:
			copies[id] = to
		}
		return copyEntry(at, to)
	})
	for to, st := range dirs { // restore the directories' mtimes, which adding entries has changed
		if err == nil {
			err = setTimes(to, st)
		}
	}
	return err
}

func setTimes(path string, st *unix.Stat_t) error {
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{st.Atim, st.Mtim}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &os.PathError{Op: "utimensat", Path: path, Err: err}
	}
	return nil
}

func copyEntry(from, to string) error {
	var st unix.Stat_t
	if err := unix.Lstat(from, &st); err != nil {
		return &os.PathError{Op: "lstat", Path: from, Err: err}
	}
	var err error
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		if err = os.Mkdir(to, 0o700); errors.Is(err, fs.ErrExist) {
			err = nil
		}
	case unix.S_IFREG:
		err = copyFile(from, to)
	case unix.S_IFLNK:
		var target string
		if target, err = os.Readlink(from); err == nil {
			err = os.Symlink(target, to)
		}
	default:
		err = unix.Mknod(to, st.Mode, int(st.Rdev))
	}
	if err != nil {
		return err
	}
	if err := os.Lchown(to, int(st.Uid), int(st.Gid)); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFLNK {
		return setTimes(to, &st)
	}
	if err := unix.Chmod(to, st.Mode&0o7777); err != nil {
		return &os.PathError{Op: "chmod", Path: to, Err: err}
	}
	copyAttributes(from, to)
	return setTimes(to, &st)
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		out.Close()
		return err
	}
	return out.Close()
}

// copyAttributes copies extended attributes, and ignores those that the volume's file system rejects.
func copyAttributes(from, to string) {
	var names [4096]byte
	n, err := unix.Llistxattr(from, names[:])
	if err != nil {
		return
	}
	value := make([]byte, 4096)
	for name := range strings.SplitSeq(string(names[:n]), "\x00") {
		if name == "" {
			continue
		}
		if size, err := unix.Lgetxattr(from, name, value); err == nil {
			_ = unix.Lsetxattr(to, name, value[:size], 0)
		}
	}
}
