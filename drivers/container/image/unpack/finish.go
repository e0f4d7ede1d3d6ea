package unpack

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/seq"
)

// Finish completes the layer that Layer unpacked into dir. lowers are the directories of the layers below, the
// topmost first.
func (r *Rest) Finish(dir string, lowers []string) error {
	root := tree.NewRoot(dir)
	defer root.Close()
	root.Fresh = true // keep existing xattrs, which mark overlayfs's opaque directories
	root.Strict = os.Geteuid() == 0
	for _, l := range r.links {
		if !root.Reaches(l.name) {
			return fmt.Errorf("%s: the layer replaces the directory of this hard link", l.name)
		}
		if root.Type(l.name) != 0 { // a later entry has replaced the link
			continue
		}
		if err := l.create(dir, lowers); err != nil {
			return err
		}
	}
	// A directory without a tar entry inherits its owner and mode from the lower layers. Otherwise a layer that contains only
	// /tmp/x would make /tmp unwritable for users.
	for _, name := range slices.Backward(seq.SortedKeys(r.implied)) {
		var st unix.Stat_t
		if root.Type(name) != tree.TypeDir || unix.Lstat(find(lowers, name), &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR {
			continue
		}
		if err := root.SetMetadata(&tree.Entry{Path: name, Mode: st.Mode, UID: st.Uid, GID: st.Gid, ModTime: st.Mtim.Nano()}); err != nil {
			return err
		}
	}
	return nil
}

// create makes a hard link to a file of a lower layer, and preserves the mtime of the link's directory. That works because all
// layers are on one file system.
func (l link) create(dir string, lowers []string) error {
	from := find(lowers, l.target)
	if from == "" {
		return fmt.Errorf("%s is a link to %s, which neither the layer nor one below it has", l.name, l.target)
	}
	to := path.Join(dir, l.name)
	parent, err := os.Stat(path.Dir(to))
	if err != nil {
		return err
	}
	return errors.Join(os.Link(from, to), os.Chtimes(path.Dir(to), time.Time{}, parent.ModTime()))
}

// find returns the path of the file that overlayfs would show at name, or "". It does not follow symbolic links.
func find(lowers []string, name string) string {
	for _, lower := range lowers {
		at := lower
		only := false
		steps := strings.Split(name, "/")
		for i, step := range steps {
			at += "/" + step
			var st unix.Stat_t
			if err := unix.Lstat(at, &st); err != nil {
				if only {
					return ""
				}
				break
			}
			if isWhiteout(&st) {
				return ""
			}
			if i == len(steps)-1 {
				return at
			}
			if st.Mode&unix.S_IFMT != unix.S_IFDIR {
				return ""
			}
			only = only || isOpaque(at)
		}
	}
	return ""
}

func isOpaque(dir string) bool {
	value := make([]byte, 1)
	for _, name := range []string{opaqueRoot, opaqueUser} {
		if n, err := unix.Lgetxattr(dir, name, value); err == nil && n == 1 && value[0] == 'y' {
			return true
		}
	}
	return false
}

// Remove removes an unpacked layer, even if its directory modes deny access to a non-root owner.
func Remove(dir string) error {
	err := os.RemoveAll(dir)
	if !errors.Is(err, os.ErrPermission) {
		return err
	}
	if err := makeAccessible(dir); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// makeAccessible gives the owner full access to dir and all directories below it.
func makeAccessible(dir string) error {
	if err := os.Chmod(dir, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := makeAccessible(dir + "/" + e.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}
