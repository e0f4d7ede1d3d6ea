package tree

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Writer builds a tree from entries that nobody has vouched for. Until it is closed, only its user can enter the tree.
type Writer struct {
	root *Root
	// added holds each entry followed by its length, so that Close can go backwards, from files to their directories.
	added  *os.File
	buffer *bufio.Writer
	size   int64
}

// NewWriter begins a tree in dir, which must be empty or missing. If the tree is one regular file, that file takes
// the directory's place.
func NewWriter(dir string) (*Writer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	if err := checkEmpty(dir); err != nil {
		return nil, err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return nil, err
	}
	added, err := TempFile(dir)
	if err != nil {
		return nil, err
	}
	return &Writer{root: NewRoot(dir), added: added, buffer: bufio.NewWriterSize(added, 64<<10)}, nil
}

func checkEmpty(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	if err == nil {
		return fmt.Errorf("%s is not empty", dir)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Add makes an entry, whose directory must have been added. A directory may be added again, and keeps its first
// metadata. If the entry HasData, Add returns the file as one hole of the entry's size. The caller fills and closes
// it at any time before Close.
func (w *Writer) Add(e *Entry) (*os.File, error) {
	if e.Path == "." && !e.IsDir() {
		if !e.HasData() || w.size > 0 {
			return nil, errors.New("the root of a volume must be a directory or a regular file")
		}
		if err := os.Remove(w.root.path); err != nil {
			return nil, err
		}
	}
	f, err := w.root.Create(e)
	if errors.Is(err, unix.EPERM) && (e.Type() == TypeChar || e.Type() == TypeBlock) {
		w.root.warn("the device %q was left out, because only root can make it", e.Path)
		return nil, nil
	}
	if err != nil || e.LinkTo != "" {
		return nil, err
	}
	record := AppendEntry(w.buffer.AvailableBuffer(), e)
	record = binary.BigEndian.AppendUint32(record, uint32(len(record)))
	w.size += int64(len(record))
	_, _ = w.buffer.Write(record) // a failure shows in Close
	return f, nil
}

// Warnings names what could not be made as the entries describe it. It is complete after Close.
func (w *Writer) Warnings() []string { return w.root.Warnings() }

// Abort frees what the writer holds, and leaves the files as they are. It does nothing after Close.
func (w *Writer) Abort() {
	w.root.Close()
	_ = w.added.Close()
}

// Close sets the metadata of all entries, and makes the tree durable.
func (w *Writer) Close() error {
	defer w.Abort()
	if err := w.buffer.Flush(); err != nil {
		return err
	}
	for end := w.size; end > 0; {
		var length [4]byte
		if _, err := w.added.ReadAt(length[:], end-4); err != nil {
			return err
		}
		record := make([]byte, binary.BigEndian.Uint32(length[:]))
		end -= int64(len(record)) + 4
		if _, err := w.added.ReadAt(record, end); err != nil {
			return err
		}
		e, err := ReadEntry(bytes.NewReader(record))
		if err != nil {
			return err
		}
		if err := w.root.SetMetadata(e); err != nil {
			return err
		}
	}
	if err := unix.Syncfs(int(w.added.Fd())); err != nil {
		return &fs.PathError{Op: "sync", Path: w.root.path, Err: err}
	}
	return nil
}
