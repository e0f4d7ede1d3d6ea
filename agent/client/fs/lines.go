package fs

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"time"
	"unicode/utf8"
)

const (
	// MaxLine is the length at which ReadLines cuts a line into several.
	MaxLine = 32 << 10
	// lineCost is added to the length of each line, so that a byte budget also limits the number of empty lines.
	lineCost = 64
)

// Cursor is a position in the rotated log files of one stream.
type Cursor struct {
	File   int
	Offset int64
	// Time is the timestamp of the line before the cursor, if known.
	Time int64 `json:",omitempty"`
}

// Line is one line of a task's output, without its newline.
type Line struct {
	// Time is when the line began, in nanoseconds since 1970. Lines that share a timestamp are moved a nanosecond
	// apart, so that sorting by time keeps their order.
	Time int64
	Text []byte
	// Partial is set if the line was cut at MaxLine, and goes on in the next.
	Partial bool
}

// LinesRequest asks for the lines after a cursor.
type LinesRequest struct {
	Task string
	Type string // stdout, stderr
	From Cursor
	// Budget is the number of bytes after which no further line is begun.
	Budget int
	// Over says that the task has ended, so a last line without newline is complete.
	Over bool
}

// Lines is a sequence of consecutive log lines.
type Lines struct {
	Lines []Line
	// From and To delimit the lines. From is in a later file than the requested cursor if rotation has removed the files in between.
	From, To Cursor
	// Cost is how much of the budget was used.
	Cost int
	// More is true if reading stopped because the budget ran out or a file was missing.
	More bool
}

// Span returns the number of the oldest file of a stream, and the end of the newest. Without files, both are zero.
func Span(root *os.Root, task, kind string) (oldest int, end Cursor, err error) {
	t := newTrack(root, task, kind, false)
	if _, err := t.scan(); err != nil || len(t.extents) == 0 {
		return 0, Cursor{}, err
	}
	last := t.extents[len(t.extents)-1]
	return t.extents[0].number, Cursor{File: last.number, Offset: last.size}, nil
}

// EndsAt reports whether a task's stdout or stderr log still ends at the position that Span returned. It is much cheaper than
// Span. It may follow symlinks out of dir, which is harmless because it only stats files.
func EndsAt(dir, task, kind string, end Cursor) bool {
	files := newTrack(nil, task, kind, false)
	info, err := os.Lstat(filepath.Join(dir, files.path(end.File)))
	if err != nil || info.Size() != end.Offset {
		return false
	}
	_, err = os.Lstat(filepath.Join(dir, files.path(end.File+1)))
	return err != nil
}

// ReadLines reads whole lines of one stream, also those that rotation has divided between two files. The same
// cursor always yields the same lines with the same times.
func ReadLines(root *os.Root, r LinesRequest) (*Lines, error) {
	t := newTrack(root, r.Task, r.Type, false)
	defer t.close()
	t.at = position{r.From.File, r.From.Offset}
	if _, err := t.scan(); err != nil {
		return nil, err
	}
	l := &lineReader{track: t, out: Lines{From: r.From, To: r.From}}
	for l.out.Cost < r.Budget {
		before := t.at
		if err := t.peek(); err != nil {
			return nil, err
		}
		if t.at != before && !t.follows(before) {
			if len(l.text) > 0 {
				l.emit(before) // the rest of the line is lost
			}
			if len(l.out.Lines) > 0 {
				break
			}
			l.out.From = Cursor{File: t.at.number}
			l.out.To = l.out.From
		}
		if len(t.head) == 0 {
			if r.Over && len(l.text) > 0 {
				l.emit(t.at)
			}
			return &l.out, nil
		}
		l.consume()
	}
	l.out.More = true
	return &l.out, nil
}

// follows reports whether the current position continues from p without a gap: p is at the end of its file, and the position is
// in the next file.
func (t *track) follows(p position) bool {
	return t.at.number == p.number+1 && slices.ContainsFunc(t.extents, func(e extent) bool { return e.number == p.number && e.size <= p.offset })
}

// lineReader assembles whole lines from the chunks that a track reads.
type lineReader struct {
	*track
	out   Lines
	text  []byte // the current, incomplete line
	began int64
}

// consume moves the track's buffered bytes into the current line, up to the line's end.
func (l *lineReader) consume() {
	if len(l.text) == 0 {
		l.began = l.plausibleTime()
	}
	room := MaxLine - len(l.text)
	newline := bytes.IndexByte(l.head, '\n')
	switch {
	case newline >= 0 && newline <= room:
		l.text = append(l.text, l.take(newline + 1)[:newline]...)
		l.emit(l.at)
	case len(l.head) <= room:
		l.text = append(l.text, l.take(len(l.head))...)
	default:
		for least := max(0, room-utf8.UTFMax+1); room > least && !utf8.RuneStart(l.head[room]); {
			room-- // do not split a UTF-8 character
		}
		l.text = append(l.text, l.take(room)...)
		l.emit(l.at)
		l.out.Lines[len(l.out.Lines)-1].Partial = true
	}
}

// plausibleTime returns the timestamp of the buffered bytes. If the timestamp index is missing or corrupt, it returns the
// file's modification time.
func (l *lineReader) plausibleTime() int64 {
	for _, e := range l.extents {
		if e.number == l.at.number && (l.headTime <= 0 || l.headTime > e.modified+int64(time.Hour)) {
			return e.modified
		}
	}
	return l.headTime
}

// emit adds the current line to the result. end is the position after the line.
func (l *lineReader) emit(end position) {
	// Keep timestamps increasing, except after a large step back, which means that the system clock was set.
	if last := l.out.To.Time; l.began <= last && last-l.began < int64(time.Second) {
		l.began = last + 1
	}
	l.out.Lines = append(l.out.Lines, Line{Time: l.began, Text: l.text})
	l.out.To = Cursor{File: end.number, Offset: end.offset, Time: l.began}
	l.out.Cost += len(l.text) + lineCost
	l.text = nil
}
