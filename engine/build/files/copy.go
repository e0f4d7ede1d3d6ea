//go:build linux

package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	securejoin "github.com/cyphar/filepath-securejoin"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/dockerfile"
)

const (
	// chunkBytes is how much is written between two checks for room and for cancellation.
	chunkBytes       = 4 << 20
	maxAccountsBytes = 4 << 20
)

// writer changes a stage's root. Its paths are relative to that root.
type writer struct {
	*tree.Root
	dir      string
	room     tree.Room
	copy     *dockerfile.Copy
	uid, gid uint32
}

func newWriter(root string, c *dockerfile.Copy) (w *writer, err error) {
	w = &writer{Root: tree.NewRoot(root), dir: root, room: tree.Room{Dir: root}, copy: c}
	w.Fresh = true
	w.Strict = os.Geteuid() == 0
	if c.Chown == "" {
		return w, nil
	}
	user, group, _ := strings.Cut(c.Chown, ":")
	w.uid, w.gid, err = lookUp(root, "/etc/passwd", cmp.Or(user, "0"))
	if err == nil && group != "" {
		w.gid, _, err = lookUp(root, "/etc/group", group)
	}
	return w, err
}

// lookUp returns the third and fourth fields of a name's line in an image's passwd or group file. A number stands for both.
func lookUp(root, file, name string) (id, group uint32, err error) {
	if n, err := strconv.ParseUint(name, 10, 31); err == nil || name == "root" {
		return uint32(n), uint32(n), nil
	}
	place, err := securejoin.SecureJoin(root, file)
	var text []byte
	if info, _ := os.Lstat(place); info != nil && info.Mode().IsRegular() && info.Size() <= maxAccountsBytes {
		text, err = os.ReadFile(place)
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(line, ":"); len(fields) >= 4 && fields[0] == name {
			id, err := strconv.ParseUint(fields[2], 10, 31)
			group, _ := strconv.ParseUint(fields[3], 10, 31) // in the group file, this field has the members
			return uint32(id), uint32(group), err
		}
	}
	return 0, 0, cmp.Or(err, fmt.Errorf("the image's %s has no %q: add it in an earlier step, or use a number", file, name))
}

// Mkdir makes the missing directories of a WORKDIR below root.
func Mkdir(m *dockerfile.Mkdir, root string) error {
	w, err := newWriter(root, &dockerfile.Copy{Chown: m.User})
	if err != nil {
		return err
	}
	defer w.Close()
	_, err = w.directory(m.Path)
	return err
}

// Copy carries out a COPY or ADD in root, which shows all files of the stage.
func Copy(ctx context.Context, s Source, c *dockerfile.Copy, root string) error {
	found, err := s.matches(c)
	if err != nil {
		return err
	}
	w, err := newWriter(root, c)
	if err != nil {
		return err
	}
	defer w.Close()
	dest, err := w.resolve(c.Dest)
	if err != nil {
		return err
	}
	several := len(found)+len(c.Inline) > 1
	for _, m := range found {
		err := s.walk(ctx, m, c.Exclude, func(place string, e *tree.Entry) error {
			var data *os.File
			if e.HasData() {
				if data, err = os.Open(place); err != nil {
					return err
				}
				defer data.Close()
			}
			switch {
			case m.isDir:
				return w.putBelow(ctx, dest, e, data)
			case c.Unpack && e.HasData() && isArchive(ctx, data):
				return w.unpack(ctx, dest, e.Path, data)
			}
			return w.putFile(ctx, dest, several, e, data)
		})
		if err != nil {
			return err
		}
	}
	for _, f := range c.Inline {
		e := &tree.Entry{Path: path.Base(f.Name), Mode: tree.TypeRegular | 0o644, ModTime: time.Now().UnixNano()}
		if err := w.putFile(ctx, dest, several, e, strings.NewReader(f.Data)); err != nil {
			return err
		}
	}
	return nil
}

// resolve follows all links in a path.
func (w *writer) resolve(name string) (string, error) {
	place, err := securejoin.SecureJoin(w.dir, name)
	if err != nil {
		return "", err
	}
	return filepath.Rel(w.dir, place)
}

// directory resolves a path, and makes the directories that are missing.
func (w *writer) directory(name string) (string, error) {
	name, err := w.resolve(name)
	if err != nil {
		return "", err
	}
	e := &tree.Entry{Mode: tree.TypeDir | 0o755, UID: w.uid, GID: w.gid, ModTime: time.Now().UnixNano()}
	for _, element := range elements(name) {
		e.Path = path.Join(e.Path, element)
		if kind := w.Type(e.Path); kind == tree.TypeDir {
			continue
		} else if kind != 0 {
			return "", fmt.Errorf("/%s is a file in the image, where a directory is needed", e.Path)
		}
		_, err := w.Create(e)
		if err != nil {
			return "", err
		}
		if err := w.SetMetadata(e); err != nil {
			return "", err
		}
		if err := w.room.Take(tree.EntryBytes); err != nil {
			return "", err
		}
	}
	return name, nil
}

// reach makes the parent of a path, and returns the path without links above it.
func (w *writer) reach(name string) (string, error) {
	if w.Reaches(name) {
		return name, nil
	}
	parent, err := w.directory(path.Dir(name))
	return path.Join(parent, path.Base(name)), err
}

// putFile writes a file that the instruction names: into dest if that is a directory, and otherwise as dest.
func (w *writer) putFile(ctx context.Context, dest string, several bool, e *tree.Entry, data io.Reader) error {
	if strings.HasSuffix(w.copy.Dest, "/") || w.Type(dest) == tree.TypeDir {
		return w.putBelow(ctx, dest, e, data)
	}
	if several {
		return fmt.Errorf("several files need a directory as their destination: write %s/", w.copy.Dest)
	}
	e.Path = dest
	return w.put(ctx, e, data)
}

// putBelow writes an entry whose paths are relative to dest. As in Docker, dest itself takes nothing from the source.
func (w *writer) putBelow(ctx context.Context, dest string, e *tree.Entry, data io.Reader) (err error) {
	e.Path = path.Join(dest, path.Join("/", e.Path))
	if e.Path == dest && e.IsDir() {
		if w.Type(dest) == tree.TypeDir {
			return nil
		}
		e = &tree.Entry{Path: dest, Mode: tree.TypeDir | 0o755, ModTime: e.ModTime}
	}
	if e.LinkTo != "" {
		if e.LinkTo, err = w.reach(path.Join(dest, path.Join("/", e.LinkTo))); err != nil {
			return err
		}
	}
	return w.put(ctx, e, data)
}

func (w *writer) put(ctx context.Context, e *tree.Entry, data io.Reader) error {
	if e.Type() == tree.TypeChar || e.Type() == tree.TypeBlock {
		if tree.Below(e.Path, "dev") { // each container gets its own
			return nil
		}
		return fmt.Errorf("/%s is a device, which a build cannot make", e.Path)
	}
	if strings.HasPrefix(path.Base(e.Path), ".wh.") {
		return fmt.Errorf("/%s cannot be in an image, where .wh. marks a deleted file: rename it", e.Path)
	}
	mode, err := w.copy.Mode(e.Mode&^tree.TypeMask, e.IsDir())
	if err != nil {
		return err
	}
	if err := w.room.Take(tree.EntryBytes); err != nil {
		return err
	}
	if err := w.makeWay(e); err != nil {
		return err
	}
	e.Mode = e.Type() | mode
	if w.copy.Chown != "" {
		e.UID, e.GID = w.uid, w.gid
	}
	f, err := w.Create(e)
	if f != nil {
		err = errors.Join(fill(ctx, f, data, &w.room), f.Close())
	}
	if err != nil || e.LinkTo != "" {
		return err
	}
	return w.SetMetadata(e)
}

// makeWay resolves an entry's path, and removes the file that it replaces.
func (w *writer) makeWay(e *tree.Entry) (err error) {
	if e.Path, err = w.reach(e.Path); err != nil {
		return err
	}
	switch kind := w.Type(e.Path); {
	case kind == 0:
	case e.IsDir(): // it may be a link to a directory, as /bin is in Debian
		e.Path, err = w.directory(e.Path)
	case kind == tree.TypeDir:
		err = fmt.Errorf("/%s is a directory in the image, and a file cannot replace it", e.Path)
	default:
		err = w.Remove(e.Path)
	}
	return err
}

func fill(ctx context.Context, to io.Writer, from io.Reader, room *tree.Room) error {
	for {
		n, err := io.Copy(to, io.LimitReader(from, chunkBytes))
		err = cmp.Or(err, context.Cause(ctx))
		if err == nil {
			err = room.Take(n)
		}
		if err != nil || n < chunkBytes {
			return err
		}
	}
}
