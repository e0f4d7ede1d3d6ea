package fs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"sort"
)

const (
	// longestLine is the length at which Blocks cuts a line into several.
	longestLine = 1 << 20
	// MaxBlock is the longest text of a Block.
	MaxBlock = longestLine + MaxFrame
	// maxSkipped bounds the stamps that are read to learn whether a whole file is too old.
	maxSkipped = 1 << 22
)

// Block is a number of whole lines, each with its newline.
type Block struct {
	Text []byte
	// Stamps rise by offset, and the first is at 0.
	Stamps []Stamp
}

// Stamp is the time of a Block's text from an offset on, in nanoseconds since 1970.
type Stamp struct {
	Offset, Time int64
}

// Blocks reads one stream in large pieces, up to where it ended when it was opened. It does not expect times to rise.
type Blocks struct {
	// Begins is the time of the first byte, if earlier ones are gone. Otherwise it is 0.
	Begins int64
	// Missed is set if a file was removed before it was read.
	Missed bool
	// Size is that of the whole stream.
	Size int64

	track *track
	since int64
}

// OpenBlocks opens the last maxBytes of a stream. Files whose lines are all older than since are skipped.
func OpenBlocks(root *os.Root, task, kind string, since, maxBytes int64) (*Blocks, error) {
	t := newTrack(root, task, kind, false)
	if _, err := t.scan(); err != nil {
		return nil, err
	}
	b := &Blocks{track: t, since: since}
	for _, e := range t.extents {
		b.Size += e.size
	}
	t.seekBytes(maxBytes)
	t.extents = slices.DeleteFunc(t.extents, func(e extent) bool { return e.number < t.at.number })
	if len(t.extents) == 0 || t.extents[0].number == 0 && t.at.offset == 0 {
		return b, nil
	}
	defer t.close()
	ok, err := t.open(t.extents[0].number)
	if ok {
		b.Begins = t.stamps.within(nil, t.at.offset, 1, 0, t.extents[0].modified)[0].Time
	}
	return b, err
}

// Close closes the open file.
func (b *Blocks) Close() { b.track.close() }

// Next reads the next lines, reusing the memory of out. At the end, out has no text.
func (b *Blocks) Next(out *Block) error {
	t := b.track
	out.Text = out.Text[:0]
	out.Stamps = out.Stamps[:0]
	for len(t.extents) > 0 && len(out.Text) < longestLine && !bytes.HasSuffix(out.Text, []byte("\n")) {
		more, err := b.read(t.extents[0], out)
		if err != nil {
			return err
		}
		if !more {
			t.extents = t.extents[1:]
		}
	}
	if len(out.Text) > 0 && !bytes.HasSuffix(out.Text, []byte("\n")) {
		out.Text = append(out.Text, '\n')
	}
	return nil
}

// read appends a piece of a file, up to its last newline if it has one. It reports whether there was anything to read.
func (b *Blocks) read(e extent, out *Block) (bool, error) {
	t := b.track
	t.forward(position{e.number, 0})
	if t.at.offset >= e.size {
		return false, nil
	}
	if ok, err := t.open(e.number); !ok {
		b.Missed = true
		return false, err
	}
	if t.at.offset == 0 && e.modified < b.since && t.stamps.allBefore(b.since) {
		return false, nil
	}
	start := len(out.Text)
	out.Text = slices.Grow(out.Text, MaxFrame)
	piece := out.Text[start:][:min(MaxFrame, e.size-t.at.offset)]
	n, err := t.file.ReadAt(piece, t.at.offset)
	if n == 0 {
		if errors.Is(err, io.EOF) { // the task has truncated the file
			err = nil
		}
		return false, err
	}
	if i := bytes.LastIndexByte(piece[:n], '\n'); i >= 0 {
		n = i + 1
	}
	out.Text = out.Text[:start+n]
	out.Stamps = t.stamps.within(out.Stamps, t.at.offset, int64(n), int64(start), e.modified)
	t.at.offset += int64(n)
	return true, nil
}

// within appends the stamps of n bytes at an offset of the file, which are at shift in their block. Bytes without a
// stamp get the time unknown.
func (s *stamps) within(out []Stamp, offset, n, shift, unknown int64) []Stamp {
	next := sort.Search(s.count, func(i int) bool { o, _ := s.get(i); return o > offset })
	first := Stamp{shift, unknown}
	if next > 0 {
		if _, time := s.get(next - 1); time > 0 {
			first.Time = time
		}
	}
	out = append(out, first)
	for i := next; i < next+int(n); i++ { // bounded, since the task may have written the index
		o, time := s.get(i)
		if o >= offset+n {
			break
		}
		if o > offset && o-offset+shift > out[len(out)-1].Offset && time > 0 {
			out = append(out, Stamp{o - offset + shift, time})
		}
	}
	return out
}

// allBefore looks at every stamp, because the clock may have stepped back.
func (s *stamps) allBefore(time int64) bool {
	if s.count > maxSkipped {
		return false
	}
	for i := range s.count {
		if _, t := s.get(i); t >= time {
			return false
		}
	}
	return true
}
