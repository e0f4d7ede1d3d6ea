package written

import (
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// Overlayfs records that a file of the image was deleted by a device 0:0 of its name, and that a directory was deleted and made
// anew by this attribute.
const opaqueAttribute = "trusted.overlay.opaque"

// deletedIn returns the paths of the image that a container has deleted in a directory of its layer.
func deletedIn(dir *os.Root, wanted func(name string) bool) (deleted []string, err error) {
	err = fs.WalkDir(dir.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
		case !wanted(name) && e.IsDir():
			return fs.SkipDir
		case !wanted(name):
		case e.Type()&fs.ModeCharDevice != 0, e.IsDir() && isOpaque(dir, name):
			deleted = append(deleted, name)
		}
		return err
	})
	return deleted, err
}

func isOpaque(root *os.Root, name string) bool {
	f, err := root.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	value := make([]byte, 1)
	_, err = unix.Fgetxattr(int(f.Fd()), opaqueAttribute, value)
	return err == nil && value[0] == 'y'
}

// markDeleted is the reverse of deletedIn.
func markDeleted(layer string, deleted []string) error {
	root, err := os.OpenRoot(layer)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range deleted {
		if err := markOne(root, name); err != nil {
			return &fs.PathError{Op: "mark as deleted", Path: name, Err: err}
		}
	}
	return nil
}

func markOne(root *os.Root, name string) error {
	if dir, err := root.Open(name); err == nil {
		defer dir.Close()
		return unix.Fsetxattr(int(dir.Fd()), opaqueAttribute, []byte("y"), 0)
	}
	parent, err := root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	return unix.Mknodat(int(parent.Fd()), path.Base(name), unix.S_IFCHR, 0)
}
