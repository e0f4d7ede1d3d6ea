package pastlogs

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/internal/durable"
)

// An archive is a zstd file, of which zstdcat prints the text. All else is in skippable frames, here called labels:
//
//	archive = { label(size of the text's frame, stamps) frame(text) } label(footer as JSON, size of this label)
//	label   = magic, size of the rest, CRC-32 of the contents, contents
//
// The blocks of one stream follow each other. Sizes are four bytes, little-endian. Stamps are pairs of varints, each the
// difference to the stamp before.
const (
	labelMagic = 0x184D2A50
	labelHead  = 12
	// maxLabel is more than the stamps of a block or a footer can take.
	maxLabel = 16 * fs.MaxBlock
	// unfinished ends the name of an archive that is being written.
	unfinished = ".new"
)

var (
	kinds      = []string{"stdout", "stderr"}
	errDamaged = errors.New("a checksum or a size is wrong")
)

type footer struct {
	archive
	Streams []stream
}

// stream is where the standard output or error of a task is in an archive.
type stream struct {
	Task, Kind  string
	Offset, End int64
	// Begins is that of fs.Blocks.
	Begins int64 `json:",omitempty"`
}

func label(contents []byte) []byte {
	out := binary.LittleEndian.AppendUint32(nil, labelMagic)
	out = binary.LittleEndian.AppendUint32(out, uint32(4+len(contents)))
	out = binary.LittleEndian.AppendUint32(out, crc32.ChecksumIEEE(contents))
	return append(out, contents...)
}

// readLabel returns the contents of the label at an offset, in buf if that is large enough. They have at least four bytes.
func readLabel(f *os.File, offset int64, buf []byte) ([]byte, error) {
	var head [labelHead]byte
	if _, err := f.ReadAt(head[:], offset); err != nil {
		return nil, err
	}
	size := int(binary.LittleEndian.Uint32(head[4:])) - 4
	if binary.LittleEndian.Uint32(head[:]) != labelMagic || size < 4 || size > maxLabel {
		return nil, errDamaged
	}
	buf = slices.Grow(buf[:0], size)[:size]
	if _, err := f.ReadAt(buf, offset+labelHead); err != nil {
		return nil, err
	}
	if crc32.ChecksumIEEE(buf) != binary.LittleEndian.Uint32(head[8:]) {
		return nil, errDamaged
	}
	return buf, nil
}

func readFooter(path string) (*footer, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := f.ReadAt(size[:], info.Size()-4); err != nil {
		return nil, err
	}
	contents, err := readLabel(f, info.Size()-int64(binary.LittleEndian.Uint32(size[:])), nil)
	if err != nil {
		return nil, err
	}
	end := &footer{}
	return end, json.Unmarshal(contents[:len(contents)-4], end)
}

// writer writes one archive.
type writer struct {
	footer
	file    *os.File
	encoder *zstd.Encoder
}

// write archives the logs of an allocation, and returns nil if there are none. Of logs that might not fit into maxBytes it
// keeps the ends.
func write(ctx context.Context, path string, l Live, maxBytes int64) (*archive, error) {
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path+unfinished, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	w := &writer{file: f}
	w.archive = archive{Instance: l.Instance, From: math.MaxInt64}
	w.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(2*fs.MaxFrame), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, err
	}
	share := maxBytes / int64(max(1, len(l.Tasks)*len(kinds)))
	for _, task := range l.Tasks {
		for _, kind := range kinds {
			if err := w.addStream(ctx, l.Root, stream{Task: task, Kind: kind, Offset: w.size}, share); err != nil {
				return nil, err
			}
		}
	}
	if len(w.Streams) == 0 {
		return nil, nil
	}
	contents, _ := json.Marshal(&w.footer) // strings and numbers always encode
	if err := w.append(label(binary.LittleEndian.AppendUint32(contents, uint32(labelHead+len(contents)+4)))); err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return nil, err
	}
	kept := w.archive // a copy, which does not hold on to the encoder
	return &kept, durable.SyncDir(filepath.Dir(path))
}

func (w *writer) append(data []byte) error {
	w.size += int64(len(data))
	_, err := w.file.Write(data)
	return err
}

func (w *writer) addStream(ctx context.Context, root *os.Root, s stream, maxBytes int64) error {
	blocks, err := fs.OpenBlocks(root, s.Task, s.Kind, 0, maxBytes)
	if err != nil {
		return err
	}
	defer blocks.Close()
	var block fs.Block
	var frame, contents []byte
	for {
		if err := errors.Join(ctx.Err(), blocks.Next(&block)); err != nil {
			return err
		}
		if len(block.Text) == 0 {
			break
		}
		frame = w.encoder.EncodeAll(block.Text, frame[:0])
		contents = binary.LittleEndian.AppendUint32(contents[:0], uint32(len(frame)))
		var before fs.Stamp
		for _, stamp := range block.Stamps {
			contents = binary.AppendVarint(contents, stamp.Offset-before.Offset)
			contents = binary.AppendVarint(contents, stamp.Time-before.Time)
			before = stamp
			w.From = min(w.From, stamp.Time)
			w.To = max(w.To, stamp.Time)
		}
		if err := w.append(append(label(contents), frame...)); err != nil {
			return err
		}
	}
	s.End = w.size
	s.Begins = blocks.Begins
	if s.Begins > 0 {
		w.From = min(w.From, w.Created) // a search of the missing time must find the archive, to say so
	}
	if s.End > s.Offset {
		w.Streams = append(w.Streams, s)
	}
	return nil
}

// reader reads the blocks of archives. It has the buffers that all streams of a search share.
type reader struct {
	decoder      *zstd.Decoder
	label, frame []byte
}

// stamps reads the stamps of a stream's next block, and moves past that block. After an error, the rest of the stream cannot be found.
func (r *reader) stamps(f *os.File, s *stream, out *fs.Block) (frameBytes int, err error) {
	if r.label, err = readLabel(f, s.Offset, r.label); err != nil {
		return 0, err
	}
	frameBytes = int(binary.LittleEndian.Uint32(r.label))
	s.Offset += int64(labelHead + len(r.label) + frameBytes)
	out.Stamps = out.Stamps[:0]
	var stamp fs.Stamp
	for rest := r.label[4:]; len(rest) > 0; {
		offset, n := binary.Varint(rest)
		time, m := binary.Varint(rest[max(n, 0):])
		if n <= 0 || m <= 0 {
			return 0, errDamaged
		}
		rest = rest[n+m:]
		stamp = fs.Stamp{Offset: stamp.Offset + offset, Time: stamp.Time + time}
		out.Stamps = append(out.Stamps, stamp)
	}
	if frameBytes > maxLabel {
		return 0, errDamaged
	}
	return frameBytes, nil
}

// text reads the text of the block whose stamps were read last.
func (r *reader) text(f *os.File, s *stream, frameBytes int, out *fs.Block) (err error) {
	r.frame = slices.Grow(r.frame[:0], frameBytes)[:frameBytes]
	if _, err := f.ReadAt(r.frame, s.Offset-int64(frameBytes)); err != nil {
		return err
	}
	// With room to spare, the decoder uses a faster way to copy.
	out.Text, err = r.decoder.DecodeAll(r.frame, slices.Grow(out.Text[:0], 2*fs.MaxFrame))
	return err
}
