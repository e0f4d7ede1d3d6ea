package durable

import "os"

// writebackStep is how many bytes a Writeback lets gather.
const writebackStep = 8 << 20

// Writeback writes to a large file, and has the disk take the data meanwhile. A later Sync then has little to wait for.
type Writeback struct {
	File    *os.File
	waiting int
}

// Write implements io.Writer.
func (w *Writeback) Write(data []byte) (int, error) {
	n, err := w.File.Write(data)
	w.waiting += n
	if w.waiting >= writebackStep {
		w.waiting = 0
		startWriteback(w.File)
	}
	return n, err
}
