package fs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// position is an offset in one of a stream's rotated log files.
type position struct {
	number int
	offset int64
}

func (p position) before(q position) bool {
	return p.number < q.number || p.number == q.number && p.offset < q.offset
}

// extent is the size and modification time of a log file at the last scan.
type extent struct {
	number         int
	size, modified int64
}

// track reads one stream of a task with its timestamps, up to where it ended at the last scan.
type track struct {
	logFiles
	task, kind string
	off        bool // this stream was not requested
	extents    []extent
	at         position

	head     []byte // bytes read at the current position, not yet consumed
	headTime int64

	file   *os.File
	number int
	stamps *stamps
}

func newTrack(root *os.Root, task, kind string, off bool) *track {
	return &track{logFiles: logFiles{root, task + "." + kind + "."}, task: task, kind: kind, off: off}
}

func (t *track) close() {
	if t.file != nil {
		_, _ = t.file.Close(), t.stamps.file.Close() // they were only read
	}
	t.file = nil
}

// scan records the files from the current position on, and reports whether they have changed.
func (t *track) scan() (bool, error) {
	if t.off {
		return false, nil
	}
	t.close() // reopen later, to pick up new stamps
	numbers, err := t.numbers()
	var now []extent
	for _, n := range numbers {
		if n < t.at.number {
			continue
		}
		info, err := t.root.Lstat(t.path(n))
		if err != nil {
			continue // rotated away
		}
		if n == t.at.number && info.Size() < t.at.offset {
			t.at.offset = 0 // the file was truncated
		}
		now = append(now, extent{n, info.Size(), info.ModTime().UnixNano()})
	}
	changed := !slices.Equal(now, t.extents)
	t.extents = now
	return changed, err
}

// open opens the log file with this number. It returns false if rotation has removed the file.
func (t *track) open(number int) (bool, error) {
	if t.file != nil && t.number == number {
		return true, nil
	}
	t.close()
	f, _, _, err := regular(t.root, t.path(number))
	if model.CodeOf(err) == model.CodeNotFound {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	t.file, t.number = f, number
	t.stamps = openStamps(t.root, fmt.Sprintf("%s/.%s.%s-times.%d", logDir, t.task, strings.TrimPrefix(t.kind, "std"), number))
	return true, nil
}

func (t *track) read(from, to int64) ([]byte, error) {
	data := make([]byte, to-from)
	n, err := t.file.ReadAt(data, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, model.Errorf(model.CodeInternal, "read %s: %w", t.path(t.number), err)
	}
	return data[:n], nil
}

// peek reads the next run of bytes that share a timestamp into head. At the end, head stays empty.
func (t *track) peek() error {
	for _, e := range t.extents {
		if len(t.head) > 0 {
			break
		}
		t.forward(position{e.number, 0})
		if !t.at.before(position{e.number, e.size}) {
			continue
		}
		ok, err := t.open(e.number)
		if ok {
			var until int64
			t.headTime, until = t.stamps.at(t.at.offset)
			t.head, err = t.read(t.at.offset, min(until, e.size, t.at.offset+MaxFrame))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take consumes n bytes of head.
func (t *track) take(n int) []byte {
	data := t.head[:n]
	t.head = t.head[n:]
	t.at.offset += int64(n)
	return data
}

// forward seeks to a position, unless the track is already past it.
func (t *track) forward(p position) {
	if t.at.before(p) {
		t.at, t.head = p, nil
	}
}

// skipLine moves past the next line.
func (t *track) skipLine() error {
	for {
		if err := t.peek(); err != nil || len(t.head) == 0 {
			return err
		}
		if i := bytes.IndexByte(t.head, '\n'); i >= 0 {
			t.take(i + 1)
			return nil
		}
		t.take(len(t.head))
	}
}

// seekTime skips the output that was written before a time. A file without timestamps is kept or skipped as a whole,
// by its modification time.
func (t *track) seekTime(time int64) error {
	for _, e := range t.extents {
		ok, err := t.open(e.number)
		if err != nil || ok && t.stamps.count == 0 && e.modified >= time {
			return err
		}
		if !ok {
			continue
		}
		offset := t.stamps.since(time)
		t.forward(position{e.number, max(0, min(offset, e.size))})
		if offset < e.size {
			break
		}
	}
	return nil
}

// seekBytes moves forward to n bytes before the end.
func (t *track) seekBytes(n int64) {
	for _, e := range slices.Backward(t.extents) {
		if n <= e.size {
			t.forward(position{e.number, e.size - n})
			return
		}
		n -= e.size
	}
}

// seekLines moves forward to n lines before the end, and returns how many lines follow.
func (t *track) seekLines(n int64) (int64, error) {
	var lines int64
	for _, e := range slices.Backward(t.extents) {
		for to := e.size; to > 0 && t.at.before(position{e.number, to}); to -= MaxFrame {
			if ok, err := t.open(e.number); !ok {
				return lines, err
			}
			from := max(0, to-MaxFrame)
			if e.number == t.at.number {
				from = max(from, t.at.offset)
			}
			data, err := t.read(from, to)
			if err != nil {
				return 0, err
			}
			if lines == 0 && len(data) > 0 { // count the last line even if it has no trailing newline
				lines = 1
				data = data[:len(data)-1]
			}
			for i := bytes.LastIndexByte(data, '\n'); i >= 0; i = bytes.LastIndexByte(data[:i], '\n') {
				if lines == n {
					t.forward(position{e.number, from + int64(i) + 1})
					return n, nil
				}
				lines++
			}
		}
	}
	return lines, nil
}
