package export

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/steppe-project/steppe/internal/compressed"
	"github.com/steppe-project/steppe/internal/seq"
)

// In a layer, these names delete a file of the layers below, and all files of a directory.
const whiteout, opaque = ".wh.", ".wh..wh..opq"

// rootfs merges the layers of an image into one archive, because ADD does not take a layer's deletions. Nothing is unpacked, so
// it keeps owners and modes without root's rights.
type rootfs struct {
	// spool has the contents of all files, in size bytes.
	spool  *os.File
	size   int64
	top    entry
	layers int
}

// entry is a name in a directory. Hard links share their file, and a directory that no layer lists has none.
type entry struct {
	file     *file
	children map[string]*entry
	// layer is the last one that has named it.
	layer int
}

type file struct {
	header *tar.Header
	offset int64
	// written is its first name in the merged archive.
	written string
}

// at returns the entry of a path, which it adds if necessary.
func (r *rootfs) at(name string) *entry {
	e := &r.top
	for part := range strings.FieldsFuncSeq(path.Clean("/"+name), func(c rune) bool { return c == '/' }) {
		seq.Put(&e.children, part, cmp.Or(e.children[part], &entry{}))
		e = e.children[part]
		e.layer = r.layers
	}
	return e
}

// drop deletes what the layers before the given one have at a name.
func (e *entry) drop(name string, layer int) {
	child := e.children[name]
	if child == nil || child.layer < layer {
		delete(e.children, name)
		return
	}
	for name := range child.children {
		child.drop(name, layer)
	}
}

// apply puts a layer on top.
func (r *rootfs) apply(layer io.Reader) error {
	plain, err := compressed.Open(bufio.NewReader(layer))
	if err != nil {
		return err
	}
	defer plain.Close()
	r.layers++
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = r.add(h, archive)
		}
		if err != nil {
			return err
		}
	}
}

func (r *rootfs) add(h *tar.Header, content io.Reader) error {
	switch dir, name := path.Split(path.Clean(h.Name)); {
	case h.Typeflag == tar.TypeXGlobalHeader:
	case name == opaque:
		for name := range r.at(dir).children {
			r.at(dir).drop(name, r.layers)
		}
	case strings.HasPrefix(name, whiteout):
		r.at(dir).drop(strings.TrimPrefix(name, whiteout), r.layers)
	case h.Typeflag == tar.TypeDir:
		r.at(h.Name).file = &file{header: h}
	case h.Typeflag == tar.TypeLink:
		*r.at(h.Name) = entry{file: r.at(h.Linkname).file, layer: r.layers}
	default:
		*r.at(h.Name) = entry{file: &file{header: h, offset: r.size}, layer: r.layers}
		n, err := io.Copy(r.spool, content)
		r.size += n
		return err
	}
	return nil
}

func (r *rootfs) write(w io.Writer) error {
	buffer := bufio.NewWriterSize(w, 256<<10)
	archive := tar.NewWriter(buffer)
	if err := cmp.Or(r.writeBelow(archive, "", &r.top), archive.Close()); err != nil {
		return err
	}
	return buffer.Flush()
}

func (r *rootfs) writeBelow(archive *tar.Writer, dir string, parent *entry) error {
	for _, name := range seq.SortedKeys(parent.children) {
		e := parent.children[name]
		if e.file != nil {
			if err := r.writeFile(archive, dir+name, e.file); err != nil {
				return fmt.Errorf("/%s%s: %w", dir, name, err)
			}
		}
		if err := r.writeBelow(archive, dir+name+"/", e); err != nil {
			return err
		}
	}
	return nil
}

func (r *rootfs) writeFile(archive *tar.Writer, name string, f *file) error {
	h := *f.header
	h.Name, h.Format = name, tar.FormatUnknown
	if f.written != "" {
		h.Typeflag, h.Linkname = tar.TypeLink, f.written
	} else if h.Typeflag == tar.TypeGNUSparse {
		h.Typeflag = tar.TypeReg
	}
	if h.Typeflag != tar.TypeReg {
		h.Size = 0
	}
	f.written = cmp.Or(f.written, name)
	if err := archive.WriteHeader(&h); err != nil {
		return err
	}
	_, err := io.Copy(archive, io.NewSectionReader(r.spool, f.offset, h.Size))
	return err
}
