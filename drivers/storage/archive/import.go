//go:build linux

package archive

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// Types of GNU tar's entries that archive/tar has no name for.
const (
	typeDumpDir = 'D'
	typeLabel   = 'V'
)

// InvalidError is a fault of the archive rather than of this machine.
type InvalidError string

// Error implements error.
func (e InvalidError) Error() string { return string(e) }

func invalid(format string, args ...any) error { return InvalidError(fmt.Sprintf(format, args...)) }

// Options are the settings of Import.
type Options struct {
	// Strip is how many leading elements each name loses, counted as by tar's --strip-components.
	Strip int
	// Top has the owner and mode of the top directory, if the archive has no entry for that.
	Top tree.Entry
	// Room is called before so many bytes are written, and may refuse them with ENOSPC. It may be nil.
	Room func(size int64) error
}

// Import unpacks a tar archive, which may be compressed with gzip or zstd, into an empty directory to which nobody else
// writes. It returns nil only if the archive was whole and the files are durable.
//
// It writes nothing outside of dir, and leaves out with a warning what would give privileges: devices, and extended
// attributes other than users' and ACLs.
func Import(ctx context.Context, r io.Reader, dir string, options Options) (Summary, error) {
	directories, err := tree.NewList(dir)
	if err != nil {
		return Summary{}, err
	}
	defer directories.Close()
	if options.Room == nil {
		options.Room = func(int64) error { return nil }
	}
	im := &importer{Options: options, root: tree.NewRoot(dir), directories: directories, buffer: make([]byte, bufferBytes), omitted: map[string]*omission{}}
	defer im.root.Close()
	if err := directories.Add(&options.Top); err != nil {
		return Summary{}, err
	}
	err = im.read(ctx, bufio.NewReaderSize(r, bufferBytes))
	switch {
	case errors.Is(err, tar.ErrHeader) && im.last == "":
		err = invalid("this is not a tar archive")
	case errors.Is(err, io.ErrUnexpectedEOF) && im.last == "":
		err = invalid("this is not a tar archive, or only the beginning of one")
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = invalid("the archive is cut off, in or after %q", im.last)
	case errors.Is(err, unix.ENOSPC):
	case err != nil && !errors.As(err, new(InvalidError)) && !errors.As(err, new(*fs.PathError)) && ctx.Err() == nil:
		err = invalid("the archive cannot be read, in or after %q: %v", im.last, err)
	case err == nil:
		err = im.finish(dir)
	}
	return im.sum, err
}

type importer struct {
	Options
	root *tree.Root
	// directories get their metadata last, because each new entry changes their times and would inherit their ACLs.
	directories *tree.List
	buffer      []byte
	last        string // the name of the newest entry
	omitted     map[string]*omission
	sum         Summary
}

// omission counts what was left out for one reason.
type omission struct {
	first string
	count int
}

func (im *importer) omit(what, name string) {
	if im.omitted[what] == nil {
		im.omitted[what] = &omission{first: name}
	}
	im.omitted[what].count++
}

func (im *importer) read(ctx context.Context, r *bufio.Reader) error {
	plain, free, err := decompress(r)
	if err != nil {
		return err
	}
	defer free()
	archive := tar.NewReader(wholeReader{plain})
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == typeLabel {
			continue
		}
		im.last = h.Name[:min(len(h.Name), unix.PathMax)]
		if err := im.add(ctx, h, archive); err != nil {
			return err
		}
	}
	if im.last == "" {
		return invalid("the archive has no entries")
	}
	return readTrailer(plain, im.buffer)
}

// pathOf returns the path in the volume for a name in the archive, or "" if that is above the top.
func (im *importer) pathOf(name string) (string, error) {
	parts := strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
	if slices.Contains(parts, "..") {
		return "", invalid("the name %.200q in the archive leads out of the volume", name)
	}
	if len(parts) < im.Strip {
		return "", nil
	}
	result := path.Clean(strings.Join(parts[im.Strip:], "/"))
	if err := tree.CheckPath(result); err != nil {
		return "", invalid("%v", err)
	}
	return result, nil
}

// entryOf returns nil for an entry that is to be passed over.
func (im *importer) entryOf(h *tar.Header) (e *tree.Entry, err error) {
	if h.Uid < 0 || h.Gid < 0 || int64(max(h.Uid, h.Gid)) >= math.MaxUint32 {
		return nil, invalid("%q in the archive has the owner %d:%d, which Linux does not allow", im.last, h.Uid, h.Gid)
	}
	e = &tree.Entry{Mode: uint32(h.Mode & 0o7777), UID: uint32(h.Uid), GID: uint32(h.Gid)}
	e.ModTime = tree.Nanoseconds(h.ModTime.Unix(), int64(h.ModTime.Nanosecond()))
	e.Path, err = im.pathOf(h.Name)
	if err != nil {
		return nil, err
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
		e.Mode |= tree.TypeRegular
		e.Size = h.Size
	case tar.TypeDir, typeDumpDir:
		e.Mode |= tree.TypeDir
	case tar.TypeSymlink:
		e.Mode |= tree.TypeSymlink
		e.Target = h.Linkname
	case tar.TypeFifo:
		e.Mode |= tree.TypeFIFO
	case tar.TypeLink:
		e.LinkTo, err = im.pathOf(h.Linkname)
		if err == nil && (e.LinkTo == "" || im.root.Type(e.LinkTo) == 0 || im.root.Type(e.LinkTo) == tree.TypeDir) {
			err = invalid("%q in the archive is a hard link to %.200q, which is no file that came before it", im.last, h.Linkname)
		}
	case tar.TypeChar, tar.TypeBlock:
		im.omit("devices", im.last)
		return nil, nil
	default:
		err = invalid("%q in the archive is of the unknown type %q", im.last, h.Typeflag)
	}
	switch {
	case err != nil:
		return nil, err
	case (e.Path == "" || e.Path == ".") && !e.IsDir():
		return nil, invalid("nothing is left of the name %q in the archive, which is no directory; strip fewer than %d elements", im.last, im.Strip)
	case e.Path == "" || e.Path == e.LinkTo: // GNU tar links a file to itself if it was named twice
		return nil, nil
	}
	e.Xattrs = im.xattrsOf(h)
	return e, nil
}

func (im *importer) xattrsOf(h *tar.Header) (xattrs []tree.Xattr) {
	for _, key := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		if kind, ok := strings.CutPrefix(key, "SCHILY.acl."); ok && h.PAXRecords[xattrPrefix+"system.posix_acl_"+kind] == "" {
			if strings.Contains(h.PAXRecords[key], "mask:") { // others say no more than the mode
				im.omit("ACLs in the form of text (make the archive with --xattrs and without --acls)", im.last)
			}
		}
		name, ok := strings.CutPrefix(key, xattrPrefix)
		switch {
		case !ok:
		case strings.HasPrefix(name, "user."), name == "system.posix_acl_access", name == "system.posix_acl_default":
			name = strings.ReplaceAll(strings.ReplaceAll(name, "%3D", "="), "%25", "%")
			xattrs = append(xattrs, tree.Xattr{Name: name, Value: []byte(h.PAXRecords[key])})
		default:
			im.omit("extended attributes other than user.* and ACLs", im.last)
		}
	}
	return xattrs
}

func (im *importer) add(ctx context.Context, h *tar.Header, data io.Reader) error {
	e, err := im.entryOf(h)
	if e == nil {
		return err
	}
	f, err := im.create(e)
	if err != nil {
		return err
	}
	if f != nil {
		if err := errors.Join(im.fill(ctx, f, e.Size, data), f.Close()); err != nil {
			return err
		}
	}
	if e.IsDir() {
		return im.directories.Add(e)
	}
	im.sum.count(h)
	if e.LinkTo != "" {
		return nil
	}
	return im.root.SetMetadata(e)
}

// create makes an entry with the directories above it. As with tar, it replaces a file of the same name.
func (im *importer) create(e *tree.Entry) (*os.File, error) {
	if err := im.Room(tree.EntryBytes); err != nil {
		return nil, err
	}
	f, err := im.root.Create(e)
	switch {
	case errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP):
		return nil, invalid("%q in the archive lies below a link or a file, and could lead out of the volume", im.last)
	case errors.Is(err, fs.ErrExist) && im.root.Type(e.Path) == tree.TypeDir:
		return nil, invalid("%q is in the archive both as a directory and as a file", im.last)
	case errors.Is(err, fs.ErrExist):
		err = im.root.Remove(e.Path)
	case errors.Is(err, fs.ErrNotExist) && e.Path != ".":
		parent := &tree.Entry{Path: path.Dir(e.Path), Mode: tree.TypeDir | 0o755, UID: e.UID, GID: e.GID, ModTime: e.ModTime}
		if im.root.Type(parent.Path) != 0 {
			return nil, err
		}
		_, err = im.create(parent)
		if err == nil {
			err = im.directories.Add(parent) // its own entry may still come, and then wins
		}
	default:
		return f, err
	}
	if err != nil {
		return nil, err
	}
	return im.root.Create(e)
}

func (im *importer) fill(ctx context.Context, f *os.File, size int64, data io.Reader) error {
	for offset := int64(0); offset < size; offset += bufferBytes {
		part := im.buffer[:min(bufferBytes, size-offset)]
		if _, err := io.ReadFull(data, part); err != nil {
			return err
		}
		if err := im.Room(int64(len(part))); err != nil {
			return err
		}
		if err := errors.Join(tree.WriteSparse(f, part, offset), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (im *importer) finish(dir string) error {
	for e, err := range im.directories.All {
		if err == nil {
			err = im.root.SetMetadata(e)
		}
		if err != nil {
			return err
		}
	}
	im.sum.Warnings = im.root.Warnings()
	for _, what := range slices.Sorted(maps.Keys(im.omitted)) {
		o := im.omitted[what]
		im.sum.Warnings = append(im.sum.Warnings, fmt.Sprintf("%s were left out: %d, first at %.200q", what, o.count, o.first))
	}
	top, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer top.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(top.Fd())))
}
