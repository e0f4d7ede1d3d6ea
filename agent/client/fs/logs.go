package fs

import (
	"context"
	"errors"
	iofs "io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/model"
)

// logDir holds the log files. They are named <task>.<type>.<number>, and newer files have higher numbers.
const logDir = allocdir.Shared + "/" + allocdir.Logs

// LogRequest asks for the output of a task.
type LogRequest struct {
	Task   string
	Type   string // stdout, stderr
	Offset int64
	Origin string // start (also ""), end
	Follow bool
	// Over reports whether the task has finished writing. If it is nil, the task never finishes.
	Over func() bool
}

// Logs sends a task's output across its rotated files.
func Logs(ctx context.Context, root *os.Root, r LogRequest, send Send) error {
	if r.Type != "stdout" && r.Type != "stderr" {
		return model.Errorf(model.CodeInvalid, `log type must be "stdout" or "stderr", not %q`, r.Type)
	}
	l := &logReader{logFiles: logFiles{root, r.Task + "." + r.Type + "."}, out: &sender{send: send, buf: make([]byte, MaxFrame)}}
	defer l.close()
	if err := l.find(ctx, r); err != nil {
		return err
	}
	for {
		over := !r.Follow || r.Over != nil && r.Over() // check before reading, so that the final output is not missed
		// A log file is complete once a later one exists. Look for the later one before reading, so that no final output is missed.
		next := l.after(l.number)
		var err error
		if l.at, err = l.out.copy(ctx, l.file, l.at); err != nil {
			return err
		}
		switch {
		case next >= 0:
			if err := l.open(next); err != nil {
				return err
			}
		case over:
			return nil
		default:
			if err := l.out.idle(ctx); err != nil {
				return err
			}
		}
	}
}

// logFiles is the sequence of rotated files of one stream.
type logFiles struct {
	root   *os.Root
	prefix string
}

// logReader reads through a sequence of rotated files.
type logReader struct {
	logFiles
	out    *sender
	number int
	file   *os.File
	at     int64
}

func (l *logReader) close() {
	if l.file != nil {
		_ = l.file.Close() // read-only, so no data can be lost
	}
}

// numbers returns the numbers of the existing files in ascending order.
func (l logFiles) numbers() ([]int, error) {
	dir, err := l.root.Open(logDir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, asModel(logDir, err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, asModel(logDir, err)
	}
	var out []int
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, l.prefix); ok {
			if n, err := strconv.Atoi(rest); err == nil && n >= 0 {
				out = append(out, n)
			}
		}
	}
	slices.Sort(out)
	return out, nil
}

// after returns the next existing file after a number, or -1.
func (l *logReader) after(number int) int {
	// It is usually the next number, and a stat is cheaper than listing the directory.
	if _, err := l.root.Lstat(l.path(number + 1)); err == nil {
		return number + 1
	}
	if _, err := l.root.Lstat(l.path(number)); err == nil {
		return -1 // no later file exists: rotation would have removed this one first
	}
	numbers, err := l.numbers()
	if err != nil {
		return -1
	}
	for _, n := range numbers {
		if n > number {
			return n
		}
	}
	return -1
}

func (l logFiles) path(number int) string { return logDir + "/" + l.prefix + strconv.Itoa(number) }

// open moves to the start of a log file. If rotation has just removed that file, the next call of after skips it.
func (l *logReader) open(number int) error {
	f, rel, _, err := regular(l.root, l.path(number))
	if model.CodeOf(err) == model.CodeNotFound {
		l.number = number
		return nil
	}
	if err != nil {
		return err
	}
	l.close()
	l.file = f
	l.number = number
	l.at = 0
	l.out.file = rel
	return nil
}

// find moves to the position where the request begins. If there is no log file yet and the request follows the log,
// it waits for one.
func (l *logReader) find(ctx context.Context, r LogRequest) error {
	for {
		over := r.Over != nil && r.Over()
		numbers, err := l.numbers()
		if err != nil {
			return err
		}
		if len(numbers) > 0 {
			if err := l.seek(numbers, r); err != nil || l.file != nil {
				return err
			}
			continue // all of them were rotated away meanwhile
		}
		if !r.Follow || over {
			return model.Errorf(model.CodeNotFound, "task %q has not written any log to %s", r.Task, r.Type)
		}
		if err := l.out.idle(ctx); err != nil {
			return err
		}
	}
}

// seek moves to the request's offset, counted across all rotated files.
func (l *logReader) seek(numbers []int, r LogRequest) error {
	sizes := make([]int64, len(numbers))
	total := int64(0)
	for i, n := range numbers {
		if info, err := l.root.Lstat(l.path(n)); err == nil {
			sizes[i] = info.Size()
			total += sizes[i]
		}
	}
	at, err := origin(r.Origin, r.Offset, total)
	if err != nil {
		return err
	}
	for i, n := range numbers {
		if at >= sizes[i] && i < len(numbers)-1 {
			at -= sizes[i]
			continue
		}
		if err := l.open(n); err != nil || l.file == nil {
			return err
		}
		l.at = min(at, sizes[i])
		return nil
	}
	return nil
}
