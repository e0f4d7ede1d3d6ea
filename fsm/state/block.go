package state

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// The framing of a snapshot:
//
//	magic "STEPPE" · format (2 bytes)
//	block: length of payload (4 bytes) · section (1 byte) · payload · CRC-32C (4 bytes)
//
// Numbers are big endian. The checksum covers the block's number, section and payload, so it
// also detects a lost, repeated or moved block.

const (
	snapshotMagic  = "STEPPE"
	snapshotFormat = 1
)

const (
	// blockBytes is the payload size at which a block is closed. It makes the framing overhead negligible and is
	// still cheap to buffer.
	blockBytes = 256 << 10
	// maxBlockBytes limits the size of a block. It allows for one row as large as a log entry.
	maxBlockBytes = 80 << 20
	// readStep is how much of a block is read at once, so that a corrupt length cannot cause a huge allocation.
	readStep = 1 << 20
)

// Errors from reading a snapshot. They are returned wrapped, with details.
var (
	ErrSnapshotDamaged = errors.New("snapshot is damaged")
	ErrSnapshotCut     = errors.New("snapshot is incomplete")
	ErrSnapshotNewer   = errors.New("snapshot was written by a newer version of steppe")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// blockSum is the checksum of a block.
func blockSum(number uint64, section byte, payload []byte) uint32 {
	var head [9]byte
	binary.BigEndian.PutUint64(head[:8], number)
	head[8] = section
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, payload)
}

// blockWriter writes blocks.
type blockWriter struct {
	out    *bufio.Writer
	bytes  int64
	number uint64 // sequence number of the next block
}

// newBlockWriter writes to w. Flush it at the end.
func newBlockWriter(w io.Writer) *blockWriter {
	return &blockWriter{out: bufio.NewWriterSize(w, blockBytes)}
}

// Open writes magic and format version.
func (w *blockWriter) Open() error { return w.raw(append([]byte(snapshotMagic), 0, snapshotFormat)) }

// Write writes one block.
func (w *blockWriter) Write(section byte, payload []byte) error {
	if len(payload) > maxBlockBytes {
		return fmt.Errorf("a block of %d bytes is larger than the %d that can be read back", len(payload), maxBlockBytes)
	}
	var head [5]byte
	binary.BigEndian.PutUint32(head[:4], uint32(len(payload)))
	head[4] = section
	check := blockSum(w.number, section, payload)
	w.number++
	if err := w.raw(head[:]); err != nil {
		return err
	}
	if err := w.raw(payload); err != nil {
		return err
	}
	return w.raw(binary.BigEndian.AppendUint32(nil, check))
}

// Flush writes what is buffered.
func (w *blockWriter) Flush() error { return w.out.Flush() }

// Bytes returns the number of bytes written.
func (w *blockWriter) Bytes() int64 { return w.bytes }

func (w *blockWriter) raw(b []byte) error {
	n, err := w.out.Write(b)
	w.bytes += int64(n)
	return err
}

// blockReader reads blocks. It may buffer beyond the last one.
type blockReader struct {
	in     *bufio.Reader
	number uint64
	buf    bytes.Buffer
}

// newBlockReader reads from r.
func newBlockReader(r io.Reader) *blockReader {
	return &blockReader{in: bufio.NewReaderSize(r, blockBytes)}
}

// Open reads magic and format version.
func (r *blockReader) Open() error {
	head := make([]byte, len(snapshotMagic)+2)
	if _, err := io.ReadFull(r.in, head); err != nil {
		return readError(err, "in its first bytes")
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return fmt.Errorf("%w: it does not start with %q", ErrSnapshotDamaged, snapshotMagic)
	}
	switch f := binary.BigEndian.Uint16(head[len(snapshotMagic):]); {
	case f > snapshotFormat:
		return fmt.Errorf("%w: format %d, this version reads up to %d", ErrSnapshotNewer, f, snapshotFormat)
	case f == 0:
		return fmt.Errorf("%w: format 0", ErrSnapshotDamaged)
	}
	return nil
}

// readError wraps a read error, as ErrSnapshotCut if the input ended early.
func readError(err error, where string) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends %s", ErrSnapshotCut, where)
	}
	return fmt.Errorf("reading a snapshot: %w", err)
}

// Next reads one block. The payload is valid until the next call.
func (r *blockReader) Next() (section byte, payload []byte, err error) {
	where := fmt.Sprintf("in block %d", r.number)
	var head [5]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return 0, nil, readError(err, where)
	}
	size := int64(binary.BigEndian.Uint32(head[:4]))
	if size > maxBlockBytes {
		return 0, nil, fmt.Errorf("%w: block %d claims %d bytes", ErrSnapshotDamaged, r.number, size)
	}
	r.buf.Reset()
	for size > 0 {
		n, err := io.CopyN(&r.buf, r.in, min(size, readStep))
		if err != nil {
			return 0, nil, readError(err, where)
		}
		size -= n
	}
	var check [4]byte
	if _, err := io.ReadFull(r.in, check[:]); err != nil {
		return 0, nil, readError(err, where)
	}
	payload = r.buf.Bytes()
	if binary.BigEndian.Uint32(check[:]) != blockSum(r.number, head[4], payload) {
		return 0, nil, fmt.Errorf("%w: wrong checksum of block %d", ErrSnapshotDamaged, r.number)
	}
	r.number++
	return head[4], payload, nil
}
