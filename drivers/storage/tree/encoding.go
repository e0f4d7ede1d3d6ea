package tree

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
)

// maxEntryBytes bounds an encoded Entry, most of which can be extended attributes.
const maxEntryBytes = 4 << 20

var errDamaged = errors.New("a listing of files is damaged")

// AppendEntry appends the encoding of e that ReadEntry reads. Nodes send it to each other and keep it in journals.
func AppendEntry(b []byte, e *Entry) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0)
	for _, n := range [...]uint64{
		uint64(e.Mode), uint64(e.UID), uint64(e.GID), uint64(e.ModTime), uint64(e.Size), e.Rdev, e.Version.Inode, uint64(e.Version.Changed),
	} {
		b = binary.AppendUvarint(b, n)
	}
	b = appendText(b, e.Path)
	b = appendText(b, e.Target)
	b = appendText(b, e.LinkTo)
	for _, x := range e.Xattrs {
		b = appendText(b, x.Name)
		b = appendText(b, x.Value)
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

func appendText[T string | []byte](b []byte, text T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// ReadEntry reads what AppendEntry wrote. It returns io.EOF if r ends before the entry.
func ReadEntry(r io.Reader) (*Entry, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxEntryBytes {
		return nil, errDamaged
	}
	d := decoder{rest: make([]byte, size)}
	if _, err := io.ReadFull(r, d.rest); errors.Is(err, io.EOF) {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	e := &Entry{
		Mode: uint32(d.number()), UID: uint32(d.number()), GID: uint32(d.number()), ModTime: int64(d.number()),
		Size: int64(d.number()), Rdev: d.number(), Version: Version{Inode: d.number(), Changed: int64(d.number())},
		Path: string(d.text()), Target: string(d.text()), LinkTo: string(d.text()),
	}
	for len(d.rest) > 0 {
		e.Xattrs = append(e.Xattrs, Xattr{Name: string(d.text()), Value: d.text()})
	}
	if d.failed || e.Size < 0 {
		return nil, errDamaged
	}
	return e, nil
}

type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) number() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		*d = decoder{failed: true}
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) text() []byte {
	n := d.number()
	if n > uint64(len(d.rest)) {
		*d = decoder{failed: true}
		return nil
	}
	text := d.rest[:n:n]
	d.rest = d.rest[n:]
	return text
}

// List keeps entries in an unnamed temporary file.
type List struct {
	file *os.File
	w    *bufio.Writer
	size int64
}

// NewList returns an empty list on the file system of dir. The caller must close it.
func NewList(dir string) (*List, error) {
	f, err := TempFile(dir)
	if err != nil {
		return nil, err
	}
	return &List{file: f, w: bufio.NewWriterSize(f, 64<<10)}, nil
}

// TempFile returns a file on the file system of dir that vanishes when it is closed.
func TempFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".steppe-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Add appends an entry.
func (l *List) Add(e *Entry) error {
	n, err := l.w.Write(AppendEntry(l.w.AvailableBuffer(), e))
	l.size += int64(n)
	return err
}

// All is the Listing of what has been added.
func (l *List) All(yield func(*Entry, error) bool) {
	if err := l.w.Flush(); err != nil {
		yield(nil, err)
		return
	}
	r := bufio.NewReaderSize(io.NewSectionReader(l.file, 0, math.MaxInt64), 64<<10)
	for {
		e, err := ReadEntry(r)
		if errors.Is(err, io.EOF) || !yield(e, err) || err != nil {
			return
		}
	}
}

// Close frees the list's space. It accepts nil.
func (l *List) Close() error {
	if l == nil {
		return nil
	}
	return l.file.Close()
}

// Truncated turns io.EOF into a real error, so that a truncated stream is not mistaken for a complete one.
func Truncated(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
