package entry

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// applyFSGroup lets FSGroup read and write everything in GroupOwned, and makes it the group of new files there.
func (i *Image) applyFSGroup(users *Users) error {
	if i.FSGroup == nil {
		return nil
	}
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // the launcher has no collector, and a volume may have millions of files
	for _, s := range i.GroupOwned {
		f, err := s.find()
		if err == nil {
			err = cmp.Or(giveToGroup(int(f.Fd()), users.idIn(s.Base, *i.FSGroup), true), f.Close())
		}
		if err != nil {
			return fmt.Errorf("fs_group: %w", err)
		}
	}
	return nil
}

// giveToGroup changes the file or tree of an O_PATH descriptor. It works on descriptors, because a running task may replace
// any name with a link. The top changes last, so a tree whose top is right needs no walk.
func giveToGroup(fd, gid int, top bool) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	self := fmt.Sprint("/proc/self/fd/", fd)
	mode := st.Mode&0o777 | 0o660
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
	case unix.S_IFDIR:
		mode |= st.Mode&unix.S_ISVTX | 0o110 | unix.S_ISGID
		if top && int(st.Gid) == gid && st.Mode&mode == mode {
			return nil
		}
		if err := giveEntriesToGroup(self, gid); err != nil {
			return err
		}
	default:
		return nil
	}
	if err := unix.Chown(self, -1, gid); err != nil {
		return unlessSquashed(err)
	}
	return unlessSquashed(unix.Chmod(self, mode))
}

func giveEntriesToGroup(path string, gid int) error {
	dir, err := os.Open(path)
	if err != nil {
		return unlessSquashed(err)
	}
	defer dir.Close()
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_XDEV}
	for {
		names, err := dir.Readdirnames(1)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		fd, err := unix.Openat2(int(dir.Fd()), names[0], how)
		if err == nil {
			err = cmp.Or(giveToGroup(fd, gid, false), unix.Close(fd))
		}
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EXDEV) {
			return err
		}
	}
}
