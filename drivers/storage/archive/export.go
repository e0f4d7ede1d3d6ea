//go:build linux

// Package archive exports the files of a volume as a tar archive, and safely unpacks untrusted archives.
package archive

import (
	"archive/tar"
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/drivers/storage/untar"
)

const (
	bufferBytes = 256 << 10
	// xattrPrefix begins the PAX record of an extended attribute.
	xattrPrefix = untar.XattrPrefix
)

// Summary describes the content of an archive. Files counts all entries but directories.
type Summary struct {
	Files, Size int64
	Warnings    []string
}

// typeFlags has tar's name for each type of file.
var typeFlags = map[uint32]byte{
	tree.TypeRegular: tar.TypeReg, tree.TypeDir: tar.TypeDir, tree.TypeSymlink: tar.TypeSymlink,
	tree.TypeFIFO: tar.TypeFifo, tree.TypeChar: tar.TypeChar, tree.TypeBlock: tar.TypeBlock,
}

// Export writes a tar archive of a file tree, which must not change meanwhile. A tree that is a single file gets the given
// name. Holes are written as zeros, because some programs silently corrupt tar's sparse files. The end-of-archive marker is
// written only on success.
func Export(ctx context.Context, source tree.Source, fileName string, w io.Writer) (Summary, error) {
	var sum Summary
	buffered := bufio.NewWriterSize(w, bufferBytes)
	archive := tar.NewWriter(buffered)
	buffer := make([]byte, bufferBytes)
	for e, err := range source.Entries(ctx) {
		if err != nil {
			return sum, err
		}
		h := headerOf(e)
		if e.Path == "." && !e.IsDir() {
			h.Name = "./" + fileName
		}
		err := archive.WriteHeader(h)
		if err == nil && h.Size > 0 {
			err = exportData(archive, source, e, buffer)
		}
		if err != nil {
			return sum, fmt.Errorf("%q: %w", e.Path, err)
		}
		sum.count(h)
	}
	if err := archive.Close(); err != nil {
		return sum, err
	}
	return sum, buffered.Flush()
}

func (s *Summary) count(h *tar.Header) {
	if h.Typeflag != tar.TypeDir {
		s.Files++
		s.Size += h.Size
	}
}

func headerOf(e *tree.Entry) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: typeFlags[e.Type()], Name: "./" + e.Path, Linkname: e.Target,
		Mode: int64(e.Mode &^ tree.TypeMask), Uid: int(e.UID), Gid: int(e.GID), ModTime: time.Unix(0, e.ModTime),
		Devmajor: int64(unix.Major(e.Rdev)), Devminor: int64(unix.Minor(e.Rdev)), PAXRecords: map[string]string{},
	}
	switch {
	case e.LinkTo != "":
		h.Typeflag, h.Linkname = tar.TypeLink, "./"+e.LinkTo
		return h
	case e.HasData():
		h.Size = e.Size
	case e.Path == ".":
		h.Name = "./"
	case e.IsDir():
		h.Name += "/"
	}
	for _, x := range e.Xattrs {
		name := strings.ReplaceAll(strings.ReplaceAll(x.Name, "%", "%25"), "=", "%3D") // escape the name as GNU tar does
		h.PAXRecords[xattrPrefix+name] = string(x.Value)
	}
	return h
}

func exportData(w io.Writer, source tree.Source, e *tree.Entry, buffer []byte) error {
	f, err := source.Open(e)
	if err != nil {
		return err
	}
	defer f.Close()
	n, err := io.CopyBuffer(w, io.NewSectionReader(f, 0, e.Size), buffer)
	if err == nil && n < e.Size {
		return io.ErrUnexpectedEOF
	}
	return err
}
