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
	"math"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/drivers/storage/untar"
	"github.com/steppe-project/steppe/internal/seq"
)

// typeLabel is the entry with which GNU tar names an archive.
const typeLabel = 'V'

// InvalidError is an error caused by the archive's content, rather than by a problem on this machine.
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
	// Room, if not nil, is called before size bytes are written, and may refuse the write with ENOSPC.
	Room func(size int64) error
}

// Import unpacks a tar archive, which may be compressed with gzip or zstd, into an empty directory to which nobody else
// writes. It returns nil only if the archive was whole and the files are durable.
//
// It writes nothing outside dir. It skips, with a warning, anything that could grant privileges: devices, and extended
// attributes other than user.* and ACLs.
func Import(ctx context.Context, r io.Reader, dir string, options Options) (Summary, error) {
	w, err := untar.New(dir)
	if err != nil {
		return Summary{}, err
	}
	defer w.Close()
	if options.Room != nil {
		w.Room = options.Room
	}
	im := &importer{Options: options, root: w, omitted: map[string]*omission{}}
	options.Top.Path = "."
	options.Top.Mode |= tree.TypeDir
	if err := w.Add(ctx, &options.Top, nil); err != nil {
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
	case errors.Is(err, untar.ErrBelowFile), errors.Is(err, untar.ErrDirectory):
		err = invalid("%v", err)
	case errors.Is(err, unix.ENOSPC):
	case err != nil && !errors.As(err, new(InvalidError)) && !errors.As(err, new(*fs.PathError)) && ctx.Err() == nil:
		err = invalid("the archive cannot be read, in or after %q: %v", im.last, err)
	case err == nil:
		err = im.finish()
	}
	return im.sum, err
}

type importer struct {
	Options
	root    *untar.Writer
	last    string // the name of the newest entry
	omitted map[string]*omission
	sum     Summary
}

// omission counts the entries or attributes that were skipped for one reason.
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
	plain, err := decompress(r)
	if err != nil {
		return err
	}
	defer plain.Close()
	err = untar.Each(ctx, wholeReader{plain}, func(h *tar.Header, data io.Reader) error {
		if h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == typeLabel {
			return nil
		}
		im.last = h.Name[:min(len(h.Name), unix.PathMax)]
		e, err := im.entryOf(h)
		if e == nil {
			return err
		}
		if !e.IsDir() {
			im.sum.count(h)
		}
		return im.root.Add(ctx, e, data)
	})
	if err != nil {
		return err
	}
	if im.last == "" {
		return invalid("the archive has no entries")
	}
	return readTrailer(plain, make([]byte, bufferBytes))
}

// pathOf returns the path in the volume for a name in the archive, or "" if the name has fewer elements than Strip removes.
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

// entryOf converts a tar header to an entry, or returns nil if the entry is to be skipped.
func (im *importer) entryOf(h *tar.Header) (e *tree.Entry, err error) {
	if h.Uid < 0 || h.Gid < 0 || int64(max(h.Uid, h.Gid)) >= math.MaxUint32 {
		return nil, invalid("%q in the archive has the owner %d:%d, which Linux does not allow", im.last, h.Uid, h.Gid)
	}
	e, err = untar.Entry(h)
	if err != nil {
		return nil, invalid("%v", err)
	}
	if e.HasData() {
		e.Size = h.Size
	}
	e.Path, err = im.pathOf(h.Name)
	if err != nil {
		return nil, err
	}
	switch h.Typeflag {
	case tar.TypeLink:
		e.LinkTo, err = im.pathOf(h.Linkname)
		if err == nil && (e.LinkTo == "" || im.root.Type(e.LinkTo) == 0 || im.root.Type(e.LinkTo) == tree.TypeDir) {
			err = invalid("%q in the archive is a hard link to %.200q, which is no file that came before it", im.last, h.Linkname)
		}
	case tar.TypeChar, tar.TypeBlock:
		im.omit("devices", im.last)
		return nil, nil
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
	for _, key := range seq.SortedKeys(h.PAXRecords) {
		if kind, ok := strings.CutPrefix(key, "SCHILY.acl."); ok && h.PAXRecords[xattrPrefix+"system.posix_acl_"+kind] == "" {
			if strings.Contains(h.PAXRecords[key], "mask:") { // an ACL without a mask adds nothing to the file mode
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

func (im *importer) finish() error {
	im.root.Fresh = false // a later entry of a directory replaces the attributes of an earlier one
	err := im.root.Commit()
	im.sum.Warnings = im.root.Warnings()
	for _, what := range seq.SortedKeys(im.omitted) {
		o := im.omitted[what]
		im.sum.Warnings = append(im.sum.Warnings, fmt.Sprintf("%s were left out: %d, first at %.200q", what, o.count, o.first))
	}
	return err
}
