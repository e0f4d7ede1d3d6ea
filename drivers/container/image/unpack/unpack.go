package unpack

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/drivers/storage/untar"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	bufferBytes   = 1 << 20
	maxNameBytes  = 4096
	maxSparse     = 256 << 30 // total apparent size of sparse files, since reading holes takes time too
	sparseBlock   = 64 << 10  // the unit in which a sparse file's data counts against the size limit
	maxEntries    = 10_000_000
	whiteout      = ".wh."
	whiteoutOther = ".wh..wh." // prefix of aufs metadata; only the opaque marker is used
	whiteoutAll   = ".wh..wh..opq"
)

// Limits bounds the size of a layer.
type Limits struct {
	// Entries is the maximum number of tar entries; 0 = ten million.
	Entries int
	// Take, if not nil, is called before bytes are written. If it returns an error, unpacking stops.
	Take func(bytes int64) error
}

// Rest is the result of Layer: statistics, and the work that remains for Finish.
type Rest struct {
	// Bytes is the size of all files.
	Bytes int64
	// Skipped counts the devices, and the kinds of metadata, that this user or file system could not create.
	Skipped int
	links   []link
	implied map[string]bool // directories without a tar entry of their own
}

// link is a hard link to a file of a layer below.
type link struct{ name, target string }

// Open reports whether Finish has something to do.
func (r *Rest) Open() bool { return len(r.links)+len(r.implied) > 0 }

// writer turns the entries of one layer into the files that overlayfs expects.
type writer struct {
	*untar.Writer
	Limits
	ctx     context.Context
	rest    *Rest
	entries int
	sparse  int64 // total apparent size of sparse files
}

// Layer extracts the tar read from in into dir, which must exist and be empty.
func Layer(ctx context.Context, dir string, in io.Reader, l Limits) (*Rest, error) {
	files, err := untar.New(dir)
	if err != nil {
		return nil, err
	}
	defer files.Close()
	files.Strict = os.Geteuid() == 0
	w := &writer{Writer: files, Limits: l, ctx: ctx, rest: &Rest{implied: map[string]bool{}}}
	err = w.put(untar.Own(".", tree.TypeDir|0o755), nil)
	if err == nil {
		err = untar.Each(ctx, bufio.NewReaderSize(in, bufferBytes), w.entry)
	}
	if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, fmt.Errorf("the layer is not a complete tar archive: %w", err)
	}
	if err == nil {
		err = w.Finish()
	}
	w.rest.Skipped += len(w.Warnings())
	return w.rest, err
}

// inside resolves a tar entry's name as if the layer were the root directory, so that the result cannot leave the layer.
func inside(name string) string { return cmp.Or(path.Clean("/" + name)[1:], ".") }

// entry checks one entry of the tar against the limits, and writes it.
func (w *writer) entry(h *tar.Header, data io.Reader) error {
	w.entries++
	if most := cmp.Or(w.Entries, maxEntries); w.entries > most {
		return fmt.Errorf("the layer has more than %d files", most)
	}
	if longest := max(len(h.Name), len(h.Linkname)); longest > maxNameBytes {
		return fmt.Errorf("the layer has a name of %d bytes, more than the %d of Linux: %.60q", longest, maxNameBytes, h.Name)
	}
	h.Name = inside(h.Name)
	if h.Typeflag == tar.TypeXGlobalHeader || h.Name == "." && h.Typeflag != tar.TypeDir {
		return nil
	}
	err := w.write(h, data)
	if errors.Is(err, unix.ENAMETOOLONG) {
		return fmt.Errorf("the layer has a name that is longer than the file system takes: %.60q", h.Name)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", h.Name, err)
	}
	return nil
}

func (w *writer) write(h *tar.Header, data io.Reader) error {
	e, err := untar.Entry(h)
	if err == nil {
		e.Path, err = w.Resolve(e.Path)
	}
	if err == nil {
		err = w.makeParents(e.Path)
	}
	if err != nil {
		return err
	}
	switch parent, base := path.Split(e.Path); {
	case base == whiteoutAll:
		return w.markOpaque(parent)
	case strings.HasPrefix(base, whiteoutOther):
		return nil
	case strings.HasPrefix(base, whiteout):
		return w.hide(parent, base[len(whiteout):])
	case e.LinkTo != "":
		return w.link(e)
	case e.HasData() && isSparse(h):
		if h.Size > maxSparse-w.sparse {
			return fmt.Errorf("the layer has sparse files of more than %d GB", maxSparse>>30)
		}
		w.sparse += h.Size
		e.Size = h.Size
		data = sparseReader{data, w}
	case e.HasData() && h.Size > 0:
		if err := w.charge(h.Size); err != nil {
			return err
		}
	}
	for key, value := range h.PAXRecords {
		// Drop overlayfs's own extended attributes: with them, an image could redirect its paths to files of other layers.
		name, ok := strings.CutPrefix(key, untar.XattrPrefix)
		if ok && !strings.HasPrefix(name, "trusted.overlay.") && !strings.HasPrefix(name, "user.overlay.") {
			e.Xattrs = append(e.Xattrs, tree.Xattr{Name: name, Value: []byte(value)})
		}
	}
	delete(w.rest.implied, e.Path)
	return w.put(e, data)
}

// put writes a tar entry, replacing any existing file or directory of the same name.
func (w *writer) put(e *tree.Entry, data io.Reader) error {
	// A directory that replaces a file or whiteout must be opaque, so that the lower layers' content at this path stays hidden.
	opaque := e.IsDir() && w.Type(e.Path) != 0 && w.Type(e.Path) != tree.TypeDir
	err := w.Add(w.ctx, e, data)
	if errors.Is(err, untar.ErrDirectory) {
		if err = w.Remove(e.Path); err == nil {
			err = w.Add(w.ctx, e, data)
		}
	}
	if errors.Is(err, unix.EPERM) && (e.Type() == tree.TypeChar || e.Type() == tree.TypeBlock) {
		w.rest.Skipped++ // safe to skip: a container's /dev is populated when it starts
		return nil
	}
	if err == nil && opaque {
		return w.markOpaque(e.Path)
	}
	return err
}

// makeParents creates the missing directories above a resolved path.
func (w *writer) makeParents(name string) error {
	if name == "." || w.Reaches(name) {
		return nil
	}
	parent := path.Dir(name)
	if err := tree.CheckPath(name); err != nil {
		return err
	}
	if err := w.makeParents(parent); err != nil {
		return err
	}
	var st unix.Stat_t
	if w.Type(parent) != 0 && (unix.Lstat(path.Join(w.Dir, parent), &st) != nil || !isWhiteout(&st)) {
		return fmt.Errorf("%s is a file, and a directory elsewhere in the layer", parent)
	}
	w.rest.implied[parent] = true
	return w.put(untar.Own(parent, tree.TypeDir|0o755), nil)
}

// link creates a hard link. If the target is not in this layer, the link is left for Finish.
func (w *writer) link(e *tree.Entry) (err error) {
	target := inside(e.LinkTo)
	e.LinkTo, err = w.Resolve(target)
	if err != nil || e.LinkTo == e.Path {
		return err
	}
	if w.Type(e.LinkTo) != 0 {
		return w.put(e, nil)
	}
	w.rest.links = append(w.rest.links, link{e.Path, target})
	return w.Remove(e.Path)
}

// hide hides a file of the lower layers. A file of this layer with that name stays.
func (w *writer) hide(parent, base string) (err error) {
	if base == "" || base == "." || base == ".." {
		return errors.New("the layer hides a file without a name")
	}
	switch name := parent + base; w.Type(name) {
	case 0:
		_, err = w.Create(&tree.Entry{Path: name, Mode: tree.TypeChar})
	case tree.TypeDir:
		err = w.markOpaque(name)
	}
	return err
}

func isWhiteout(st *unix.Stat_t) bool { return st.Mode&unix.S_IFMT == unix.S_IFCHR && st.Rdev == 0 }

// The extended attributes that mark an opaque directory. The second is for unprivileged mounts with userxattr.
const (
	opaqueRoot = "trusted.overlay.opaque"
	opaqueUser = "user.overlay.opaque"
)

// markOpaque marks a directory as opaque, which hides the lower layers' content in it. Its path must contain no symbolic link.
func (w *writer) markOpaque(name string) error {
	dir := path.Join(w.Dir, name)
	err := unix.Lsetxattr(dir, opaqueRoot, []byte("y"), 0)
	if errors.Is(err, unix.EPERM) {
		err = unix.Lsetxattr(dir, opaqueUser, []byte("y"), 0)
	}
	return os.NewSyscallError("mark a directory as opaque", err)
}

func (w *writer) charge(bytes int64) error {
	w.rest.Bytes += bytes
	if w.Take == nil {
		return nil
	}
	return w.Take(bytes)
}

// sparseReader counts a sparse file's data blocks, but not its holes, against the size limit.
type sparseReader struct {
	data io.Reader
	w    *writer
}

func (r sparseReader) Read(p []byte) (int, error) {
	n, err := r.data.Read(p[:min(len(p), sparseBlock)])
	if !tree.AllZero(p[:n]) {
		err = cmp.Or(r.w.charge(int64(n)), err)
	}
	return n, err
}

func isSparse(h *tar.Header) bool {
	if h.Typeflag == tar.TypeGNUSparse {
		return true
	}
	return seq.Any(maps.Keys(h.PAXRecords), func(k string) bool { return strings.HasPrefix(k, "GNU.sparse.") })
}
