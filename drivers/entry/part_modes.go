package entry

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// markSeen is the record of a directory, under its name and a slash, whose mark has been applied. A mode that a task sets later stays.
var markSeen = copied{Sum: "mark"}

type owner struct{ uid, gid int }

func ownerOf(info fs.FileInfo) owner {
	st := info.Sys().(*syscall.Stat_t)
	return owner{int(st.Uid), int(st.Gid)}
}

// closeOld applies a mark to a directory that makeDir has left writable for all users, as releases up to 0.4 did with all of them.
// It takes away only the right to write, so everything in the directory stays reachable. The directory goes to the user who
// has written to it, or else to user. It stays open if several have.
func (c *copier) closeOld(from *os.Root, source, name string, user owner, mark fs.FileMode) error {
	if c.copies[name+"/"].Sum == markSeen.Sum || name == "." {
		return nil
	}
	info, err := c.volume.Lstat(name)
	if err != nil || ownerOf(info) != (owner{c.uid, c.gid}) { // another task may have made it
		return err
	}
	c.copies[name+"/"] = markSeen
	if info.Mode() != fs.ModeDir|0o777 || mark&0o002 != 0 {
		return nil
	}
	dir, err := c.volume.OpenFile(name, unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(-1)
	if err != nil {
		return err
	}
	user, isSole := c.soleWriter(from, source, name, entries, user)
	if !isSole {
		fmt.Fprintf(os.Stderr, "steppe: %s in the volume stays writable for all users, because several may have written to it\n", name)
		return nil
	}
	if err := dir.Chown(user.uid, user.gid); err != nil {
		return unlessSquashed(err)
	}
	return dir.Chmod(0o755 | mark&0o020)
}

// soleWriter returns the only user who has written to a directory, or otherwise if nobody has. It reports false if there may be several.
func (c *copier) soleWriter(from *os.Root, source, name string, entries []fs.DirEntry, otherwise owner) (owner, bool) {
	writer, found := otherwise, false
	for _, entry := range entries {
		path := filepath.Join(name, entry.Name())
		info, err := c.volume.Lstat(path)
		if errors.Is(err, fs.ErrNotExist) { // another task is running
			continue
		} else if err != nil {
			return owner{}, false
		}
		if original, err := from.Lstat(filepath.Join(source, entry.Name())); err == nil && original.IsDir() && ownerOf(info).uid == c.uid {
			continue
		}
		if last, isCopy := c.copies[path]; isCopy {
			if sum, _ := sumOf(c.volume, path); sum == last.Sum {
				continue
			}
			if info.Mode().IsRegular() && info.Mode()&0o022 != 0 { // its owner need not be who has changed it
				return owner{}, false
			}
		}
		if found && ownerOf(info).uid != writer.uid {
			return owner{}, false
		}
		writer, found = ownerOf(info), true
	}
	return writer, true
}
