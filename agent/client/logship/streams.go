package logship

import (
	"encoding/json"
	"errors"
	iofs "io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// usualLine is the assumed average line length of a stream that has not been read yet.
	usualLine = 100
	// maxGap limits the number of files that distance counts between two cursors, because a task can create a log file with any number.
	maxGap = 1 << 16
)

// streamID identifies the stdout or stderr of one task.
type streamID struct {
	Alloc, Task, Type string
}

// progress is the part of a stream's state that is saved on disk.
type progress struct {
	streamID
	// Confirmed is the position up to which every line has been delivered or counted as lost.
	Confirmed fs.Cursor
	// End is the end of the log files at the last scan.
	End       fs.Cursor
	FileBytes int64
	// Lines and Bytes are the totals read so far, which give the average line length.
	Lines, Bytes int64
}

// stream tracks how much of one task's stdout or stderr has been shipped.
type stream struct {
	progress
	task        Task
	labels      map[string]string
	oldest      int       // the number of its oldest file
	sent        fs.Cursor // where the next read begins
	unconfirmed int       // chunks that were sent but not yet confirmed by the receiver
	ready       bool      // there may be unsent lines
	unreadable  bool      // the last attempt to read failed
	present     bool      // the node still has the task's files
	fallback    bool      // use the protocol's alternative encoding; see chunk.fallback
	hold
}

// distance returns the number of bytes between two cursors. It assumes that the files between them were full, since they may
// have been deleted.
func (p *progress) distance(from, to fs.Cursor) int64 {
	return max(0, int64(min(to.File-from.File, maxGap))*p.FileBytes+to.Offset-from.Offset)
}

// linesIn estimates how many lines a number of bytes held.
func (p *progress) linesIn(bytes int64) float64 {
	if p.Lines == 0 {
		return float64(bytes) / usualLine
	}
	return float64(bytes) * float64(p.Lines) / float64(max(p.Bytes, 1))
}

// survey scans for new tasks and new output, and counts the lines that were deleted before they were shipped.
func (s *Shipper) survey() {
	for _, st := range s.queue {
		st.present = false
	}
	if s.audit != nil {
		s.lookAtAudit()
	} else {
		for _, task := range s.cfg.Tasks() {
			s.look(task, "stdout")
			s.look(task, "stderr")
		}
	}
	s.firstRun = false
	backlog := int64(0)
	s.queue = slices.DeleteFunc(s.queue, func(st *stream) bool {
		switch {
		case st.unconfirmed > 0: // not lost yet: the receiver may still confirm the deleted lines
		case !st.present:
			s.skipTo(st, st.End, lostCollected)
			delete(s.streams, st.streamID)
			s.unsaved, s.unswept = true, true
			return true
		case st.Confirmed.File < st.oldest:
			s.skipTo(st, fs.Cursor{File: st.oldest}, lostRotated)
			st.sent = st.Confirmed
		}
		backlog += st.distance(st.Confirmed, st.End)
		return false
	})
	s.backlog.Store(backlog)
	if backlog == 0 && len(s.pending) == 0 {
		s.failure = "" // with nothing left to send, no delivery would ever clear the failure
	}
	s.publish()
	if time.Since(s.saved) >= s.timing.save {
		s.save()
	}
}

// look checks the log files of one stream, and updates the stream's state.
func (s *Shipper) look(task Task, kind string) {
	id := streamID{task.Alloc, task.Name, kind}
	st := s.streams[id]
	if st == nil {
		st = s.add(progress{streamID: id})
	}
	st.present = true
	if st.labels == nil {
		st.labels = s.labels(task, kind)
	}
	if task == st.task && !st.unreadable && fs.EndsAt(task.Dir, task.Name, kind, st.End) {
		return
	}
	st.task = task
	st.FileBytes = task.FileBytes
	var oldest int
	var end fs.Cursor
	s.withFiles(st, func(root *os.Root) (err error) {
		oldest, end, err = fs.Span(root, task.Name, kind)
		return err
	})
	if oldest == 0 && end == (fs.Cursor{}) {
		return // nothing was written yet, or the directory is being removed
	}
	s.unsaved = s.unsaved || end != st.End
	st.oldest = oldest
	st.End = end
	st.ready = true
	if s.firstRun {
		// Files that were rotated away before shipping was enabled do not count as lost.
		st.Confirmed = fs.Cursor{File: oldest}
		st.sent = st.Confirmed
	}
}

// withFiles calls read with the directory of a log stream's allocation. After a failure, the stream is retried at the next scan
// of the log files.
func (s *Shipper) withFiles(st *stream, read func(*os.Root) error) {
	root, err := os.OpenRoot(st.task.Dir)
	if err == nil {
		defer root.Close()
		err = read(root)
	}
	st.unreadable = err != nil
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		s.warnings.Log(s.cfg.Logger, slog.LevelWarn, "read", "cannot read a task's log to ship it", "alloc_id", st.Alloc, "task", st.Task, "error", err)
	}
}

func (s *Shipper) add(p progress) *stream {
	st := &stream{progress: p, sent: p.Confirmed, fallback: s.cfg.Receiver.AllocLabel}
	s.streams[p.streamID] = st
	s.queue = append(s.queue, st)
	return st
}

func (s *Shipper) labels(task Task, kind string) map[string]string {
	labels := map[string]string{
		"namespace": task.Namespace, "job": task.Job, "group": task.Group, "task": task.Name, "alloc": task.Alloc, "node": s.cfg.Node, "stream": kind,
	}
	maps.Copy(labels, s.cfg.Receiver.Labels)
	for name, value := range labels {
		labels[name] = text([]byte(value))
	}
	return labels
}

// skipTo advances the confirmed position to a later one, and counts the skipped lines as lost.
func (s *Shipper) skipTo(st *stream, to fs.Cursor, why loss) {
	bytes := st.distance(st.Confirmed, to)
	lines := int64(st.linesIn(bytes))
	if bytes > 0 && why == lostCollected {
		// At least one line was lost. That is not certain after a rotation, where a few bytes may be just unused space at the end of a file.
		lines = max(lines, 1)
	}
	st.Confirmed = to
	s.unsaved = true
	s.lose(why, lines, "alloc_id", st.Alloc, "task", st.Task, "stream", st.Type, "bytes", bytes)
}

// load reads the stored offsets. Without them, everything on the disk is shipped.
func (s *Shipper) load() {
	data, err := durable.ReadFile(s.cfg.File)
	var stored []progress
	if data != nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot read how far logs were shipped; all that are on the node are sent again", "file", s.cfg.File, "error", err)
	}
	if data == nil || err != nil {
		s.firstRun = true
		s.unsaved = true
		return
	}
	for _, p := range stored {
		p.Confirmed.Offset = max(p.Confirmed.Offset, 0)
		s.add(p)
	}
}

// save stores the offsets if they have changed.
func (s *Shipper) save() {
	if !s.unsaved {
		return
	}
	stored := make([]progress, len(s.queue))
	for i, st := range s.queue {
		stored[i] = st.progress
	}
	data, err := json.Marshal(stored)
	if err == nil {
		err = durable.WriteFile(s.cfg.File, data, 0o600)
	}
	if err != nil {
		s.warnings.Log(s.cfg.Logger, slog.LevelWarn, "save", "cannot store how far logs were shipped; a restart of the agent will repeat lines", "error", err)
	}
	s.unsaved = err != nil
	s.saved = time.Now()
}
