package mirror

import (
	"bufio"
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"io"
	"math"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// An index consists of a key, the entries, each preceded by the byte 1, and a final byte 0. An entry with data is followed by a
// pair (block number + 1, checksum) for each block that is not all zeros, and then by the number 0.

// sumKey is the key for block checksums. It is kept secret from tasks, so that they cannot craft a collision.
type sumKey [16]byte

type sum [16]byte

// noBlock is the sentinel block number that follows the last block of a file.
const noBlock = math.MaxInt64

var zeroBlock [blockBytes]byte

// summer computes block checksums with GMAC, a universal hash that is several times faster than SHA-256. The fixed nonce does
// no harm, because only the two machines that have the key see the checksums.
type summer struct {
	gcm   cipher.AEAD
	nonce [12]byte
	out   sum
}

func newSummer(key sumKey) (*summer, error) {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCM(block)
	return &summer{gcm: gcm}, err
}

// of returns the sum of a whole block, or false if it is all zeros.
func (s *summer) of(block []byte) (sum, bool) {
	if bytes.Equal(block, zeroBlock[:]) {
		return sum{}, false
	}
	s.gcm.Seal(s.out[:0], s.nonce[:], nil, block)
	return s.out, true
}

// indexWriter writes an index. Write errors are reported by close.
type indexWriter struct {
	w      *bufio.Writer
	inFile bool
	out    *counter
	// starts, if not nil, collects the offset at which each entry is written, and finally the offset of the end.
	starts []int64
}

func newIndexWriter(w io.Writer, key sumKey) *indexWriter {
	x := &indexWriter{out: &counter{Writer: w}}
	x.w = bufio.NewWriterSize(x.out, bufferBytes)
	_, _ = x.w.Write(key[:])
	return x
}

func (x *indexWriter) endFile() {
	if x.inFile {
		_ = x.w.WriteByte(0)
	}
	if x.starts != nil {
		x.starts = append(x.starts, x.out.written+int64(x.w.Buffered()))
	}
}

func (x *indexWriter) entry(e *tree.Entry) error {
	x.endFile()
	x.inFile = e.HasData()
	_, err := x.w.Write(tree.AppendEntry(append(x.w.AvailableBuffer(), 1), e))
	return err
}

func (x *indexWriter) block(number int64, s sum) {
	_, _ = x.w.Write(append(binary.AppendUvarint(x.w.AvailableBuffer(), uint64(number)+1), s[:]...))
}

func (x *indexWriter) close() error {
	x.endFile()
	_ = x.w.WriteByte(0)
	return x.w.Flush()
}

// indexReader reads an index. After a failure it is at the end, and err is set.
type indexReader struct {
	r   *bufio.Reader
	key sumKey
	// entry is the current entry, or nil at the end. number and sum are the number and checksum of its current block.
	entry  *tree.Entry
	number int64
	sum    sum
	err    error
}

func newIndexReader(r *bufio.Reader) *indexReader {
	x := &indexReader{r: r, number: noBlock}
	_, err := io.ReadFull(r, x.key[:])
	x.fail(err)
	x.nextEntry()
	return x
}

func (x *indexReader) fail(err error) {
	if err != nil {
		x.entry, x.number, x.err = nil, noBlock, tree.Truncated(err)
	}
}

func (x *indexReader) nextEntry() {
	for x.number != noBlock {
		x.nextBlock()
	}
	if x.err != nil {
		return
	}
	x.entry = nil
	more, err := x.r.ReadByte()
	if more != 0 {
		x.entry, err = tree.ReadEntry(x.r)
	}
	x.fail(err)
	if x.entry != nil && x.entry.HasData() {
		x.nextBlock()
	}
}

func (x *indexReader) nextBlock() {
	n, err := binary.ReadUvarint(x.r)
	x.number = noBlock
	if err == nil && n > math.MaxInt64/blockBytes {
		err = errProtocol
	}
	if err == nil && n > 0 {
		x.number = int64(n - 1)
		_, err = io.ReadFull(x.r, x.sum[:])
	}
	x.fail(err)
}

// copyBlocks copies the sums of the current entry.
func (x *indexReader) copyBlocks(to *indexWriter) {
	for ; x.number != noBlock; x.nextBlock() {
		to.block(x.number, x.sum)
	}
}
