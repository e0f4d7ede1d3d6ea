package ingress

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/logfile"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	maxLogBytes  = 10 << 20
	maxLogFiles  = 4
	maxLogBuffer = 4 << 20
	// logPause is how long lines are batched between two writes.
	logPause = 50 * time.Millisecond
)

// logWriter writes lines to a rotated file in the background, so that a slow or full disk delays no request.
type logWriter struct {
	file          logfile.File
	pending, stop chan struct{}
	done          sync.WaitGroup
	failing       bool

	mu      sync.Mutex
	lines   []byte
	dropped int
}

// openLog returns a logWriter. The file is created when the first line is written.
func openLog(path string) *logWriter {
	w := &logWriter{
		file:    logfile.File{Path: path, Mode: 0o600, DirMode: 0o700, MaxBytes: maxLogBytes, MaxFiles: maxLogFiles, Numbered: true},
		pending: make(chan struct{}, 1), stop: make(chan struct{}),
	}
	w.done.Go(w.run)
	return w
}

func (w *logWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lines) < maxLogBuffer {
		w.lines = append(w.lines, line...)
	} else {
		w.dropped++
	}
	wake.Signal(w.pending)
	return len(line), nil
}

// Close flushes the remaining lines.
func (w *logWriter) Close() {
	close(w.stop)
	w.done.Wait()
}

func (w *logWriter) run() {
	defer w.flush()
	for {
		select {
		case <-w.stop:
			return
		case <-w.pending:
			w.flush()
			time.Sleep(logPause)
		}
	}
}

// flush writes the buffered lines. It reopens the file each time, because another proxy process may have rotated it.
func (w *logWriter) flush() {
	w.mu.Lock()
	lines, dropped := w.lines, w.dropped
	w.lines = nil
	w.dropped = 0
	w.mu.Unlock()
	if len(lines) == 0 {
		return
	}
	now := time.Now()
	if dropped > 0 {
		lines = fmt.Appendf(lines, "{\"time\":%q,\"lines_dropped\":%d}\n", now.UTC().Format(time.RFC3339), dropped)
	}
	err := w.file.Open()
	if err == nil {
		err = w.file.Append(lines, now)
		_ = w.file.Close() // nothing is buffered
	}
	if err != nil && !w.failing {
		fmt.Fprintln(os.Stderr, now.Format(time.RFC3339), "ingress: lines of a log are lost:", err)
	}
	w.failing = err != nil
}
