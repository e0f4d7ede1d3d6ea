package segments

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
)

// A raft-wal segment file consists of a header and frames. A commit frame ends each batch; its second word is the
// CRC-32C of everything since the previous commit frame.
//
//	header 32 │ entry, entry … [index] commit │ entry … commit │ zeros
//	frame: kind 1, zeros 3, length or checksum 4 │ body, filled up to 8
const (
	segmentHeader = 32
	frameHeader   = 8
	scanBuffer    = 64 << 10
)

// scan describes the contents of the last segment.
type scan struct {
	entries uint64 // number of entries in complete batches
	end     int64  // offset of the end of the last complete batch
	index   int64  // offset of the index if the segment is full, otherwise 0
	torn    bool   // an incomplete batch follows
}

// scanner reads a segment from its start.
type scanner struct {
	in    *bufio.Reader
	sum   hash.Hash32 // checksum of the current batch
	at    int64
	began int64 // offset of the current batch
	batch scan
	found scan
	// broken is the offset of the first batch with a wrong checksum, or -1.
	broken int64
}

// scan reads the last segment without changing it. A crash can leave an invalid batch only at the end, so one that
// is followed by a valid batch means corruption.
func (s *Store) scan(info *types.SegmentInfo) (scan, error) {
	path := filepath.Join(s.dir, segment.FileName(*info))
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return scan{}, nil
	}
	if err != nil {
		return scan{}, err
	}
	defer f.Close() // read-only, so a close error does not matter
	r := &scanner{in: bufio.NewReaderSize(f, scanBuffer), sum: crc32.New(castagnoli), broken: -1}
	for err = r.take(segmentHeader); err == nil; {
		err = r.frame()
	}
	if errors.Is(err, checksum.ErrDamaged) {
		return scan{}, fmt.Errorf("%s: %w", path, err)
	}
	if !errors.Is(err, io.EOF) {
		return scan{}, err
	}
	r.found.torn, err = written(f, r.found.end)
	return r.found, err
}

// take adds the next n bytes to the batch's checksum.
func (r *scanner) take(n int64) error {
	got, err := io.CopyN(r.sum, r.in, n)
	r.at += got
	return err
}

// frame reads one frame. It returns io.EOF if there is none.
func (r *scanner) frame() error {
	head, err := r.in.Peek(frameHeader)
	if err != nil {
		return err
	}
	kind, word := head[0], binary.LittleEndian.Uint32(head[4:])
	if kind == segment.FrameCommit {
		return r.commit(word)
	}
	switch kind {
	case segment.FrameEntry:
		r.batch.entries++
	case segment.FrameIndex:
		r.batch.index = r.at + frameHeader
	default:
		return io.EOF
	}
	return r.take(frameHeader + (int64(word)+frameHeader-1)/frameHeader*frameHeader)
}

// commit handles a commit frame, comparing the batch's checksum with want.
func (r *scanner) commit(want uint32) error {
	whole := r.sum.Sum32() == want
	if whole && r.broken >= 0 {
		return fmt.Errorf("the entries at byte %d are not what was written: %w", r.broken, checksum.ErrDamaged)
	}
	if !whole && r.broken < 0 {
		r.broken = r.began
	}
	err := r.take(frameHeader)
	r.sum.Reset()
	r.began = r.at
	if whole {
		r.found = scan{entries: r.found.entries + r.batch.entries, end: r.at, index: r.batch.index}
	}
	r.batch = scan{}
	return err
}

// written reports whether a file has any non-zero byte at or after off.
func written(f *os.File, off int64) (bool, error) {
	b := make([]byte, scanBuffer)
	for {
		n, err := f.ReadAt(b, off)
		for _, v := range b[:n] {
			if v != 0 {
				return true, nil
			}
		}
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		off += int64(n)
	}
}

// cut truncates the segment after the last complete batch. Leftover bytes could otherwise be mistaken for a batch
// once new ones are written in front of them, or make the segment look full.
func (s *Store) cut(info *types.SegmentInfo, end int64) error {
	w, err := s.files.OpenWriter(s.dir, segment.FileName(*info))
	if err != nil {
		return err
	}
	f := w.(*file)
	if err = s.note(f.Truncate(end)); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
