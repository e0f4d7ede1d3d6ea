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

// Writer builds a tree from untrusted entries. Until it is closed, only the process's user can enter the tree.
type Writer struct {
	root *Root
	// added holds each entry followed by its length, so that Close can go backwards, from files to their directories.
	added   *os.File
	buffer  *bufio.Writer
	size    int64
	resumed bool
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
	return newWriter(dir, dir, false)
}

// ResumeWriter continues the tree at path, to which an earlier Writer added some of the same entries. Regular files keep their
// content. The parent directory of path must be accessible only to the process's user.
func ResumeWriter(path string) (*Writer, error) {
	info, err := os.Lstat(path)
	switch {
	case err != nil:
		return NewWriter(path)
	case info.IsDir():
		return newWriter(path, path, true)
	}
	return newWriter(path, filepath.Dir(path), true)
}

func newWriter(path, scratch string, resumed bool) (*Writer, error) {
	added, err := TempFile(scratch)
	if err != nil {
		return nil, err
	}
	return &Writer{root: NewRoot(path), added: added, buffer: bufio.NewWriterSize(added, 64<<10), resumed: resumed}, nil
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

// Add creates an entry, whose parent directory must already have been added. A directory that is added twice keeps its first
// metadata. If the entry HasData, Add returns an open sparse file of the entry's size, which the caller must fill and close
// before calling Close.
func (w *Writer) Add(e *Entry) (*os.File, error) {
	if e.Path == "." && !e.IsDir() {
		if !e.HasData() || w.size > 0 {
			return nil, errors.New("the root of a volume must be a directory or a regular file")
		}
		if w.root.Type(".") == TypeDir {
			if err := os.Remove(w.root.path); err != nil {
				return nil, err
			}
		}
	}
	f, err := w.root.Create(e)
	if w.resumed && errors.Is(err, fs.ErrExist) {
		f, err = w.createAgain(e)
	}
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
	_, _ = w.buffer.Write(record) // Close reports any error
	return f, nil
}

// createAgain is like Root.Create, for an entry that an earlier Writer already created. It reuses a regular file, and recreates anything else.
func (w *Writer) createAgain(e *Entry) (*os.File, error) {
	if !e.HasData() || w.root.Type(e.Path) != TypeRegular {
		if err := w.root.Remove(e.Path); err != nil {
			return nil, err
		}
		return w.root.Create(e)
	}
	f, err := w.root.OpenFile(e.Path)
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(e.Size); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// WriteAt is WriteSparse for a file that has been added. It may be called concurrently.
func (w *Writer) WriteAt(path string, data []byte, offset int64) error {
	root := NewRoot(w.root.path)
	defer root.Close()
	f, err := root.OpenFile(path)
	if err != nil {
		return err
	}
	err = WriteSparse(f, data, offset)
	if len(data) >= chunkBytes { // start writeback while more data arrives; Close reports any error
		_ = unix.SyncFileRange(int(f.Fd()), offset, int64(len(data)), unix.SYNC_FILE_RANGE_WRITE)
	}
	return errors.Join(err, f.Close())
}

// Warnings returns messages about entries that could not be reproduced exactly. The list is complete after Close.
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
