package logship

import (
	"bufio"
	"bytes"
	"io"
	"os"

	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/internal/auditlog"
)

const (
	auditStream = "audit"
	// usualRecord is the assumed length of an audit record.
	usualRecord = 300
)

// AuditLog is an agent's audit log.
type AuditLog interface {
	// Last returns the number of the newest record.
	Last() uint64
	// Open opens the log's files, the oldest first. It may return some together with an error.
	Open() ([]*os.File, error)
}

// auditTail reads an audit log as a stream. Rotation renames its files, so a cursor is no place in one. Its File is the number of
// the last record that was read, and its Time is that record's.
type auditTail struct {
	log AuditLog
	// The last read has ended at the cursor ended, which was at offset in file.
	ended  fs.Cursor
	file   os.FileInfo
	offset int64
}

// lookAtAudit is the counterpart of look for the audit log.
func (s *Shipper) lookAtAudit() {
	id := streamID{Alloc: s.cfg.NodeID, Task: auditStream, Type: auditStream}
	st := s.streams[id]
	if st == nil {
		st = s.add(progress{streamID: id})
	}
	if st.labels == nil {
		st.labels = s.labels(Task{Job: "steppe", Name: auditStream, Alloc: s.cfg.NodeID}, auditStream)
	}
	end := fs.Cursor{File: int(s.audit.log.Last())}
	unopened := s.audit.file == nil && end.File > 0
	if end != st.End || st.unreadable || unopened {
		st.ready = true
	}
	st.present, st.End, st.FileBytes = true, end, usualRecord
}

// read returns the records after a cursor, up to the next gap in their numbers. A gap before the first shows in the result's From.
func (t *auditTail) read(from fs.Cursor, budget int) (*fs.Lines, error) {
	files, err := t.log.Open()
	for _, file := range files {
		defer file.Close()
	}
	if err != nil {
		return nil, err
	}
	out := &fs.Lines{From: from, To: from}
	first, offset := t.start(files, from)
	for _, file := range files[first:] {
		if err := t.readFile(file, offset, budget, out); err != nil || out.More {
			return out, err
		}
		offset = 0
	}
	return out, nil
}

// start returns the file and the offset at which to look for the record after a cursor.
func (t *auditTail) start(files []*os.File, from fs.Cursor) (index int, offset int64) {
	next := uint64(from.File) + 1
	for i, file := range files {
		info, err := file.Stat()
		if err == nil && from == t.ended && os.SameFile(info, t.file) && numberAt(file, t.offset) == next {
			return i, t.offset
		}
		if first := numberAt(file, 0); first != 0 && first <= next {
			index = i
		}
	}
	return index, 0
}

func numberAt(file *os.File, offset int64) uint64 {
	head := make([]byte, 128)
	n, _ := file.ReadAt(head, offset) // at the file's end there is no number
	_, number := auditlog.Head(head[:n])
	return number
}

func (t *auditTail) readFile(file *os.File, offset int64, budget int, out *fs.Lines) (err error) {
	if t.file, err = file.Stat(); err != nil {
		return err
	}
	lines := bufio.NewReader(io.NewSectionReader(file, offset, t.file.Size()))
	for {
		t.ended, t.offset = out.To, offset
		line, err := lines.ReadBytes('\n')
		if err == io.EOF { // a line without its end is still being written
			return nil
		} else if err != nil {
			return err
		}
		offset += int64(len(line))
		at, number := auditlog.Head(line)
		// A power cut may have taken records that were shipped, whose numbers are then used again.
		isNew := int(number) > out.To.File || at.UnixNano() > out.To.Time
		if number == 0 || len(out.Lines) == 0 && !isNew {
			continue
		}
		follows := int(number) == out.To.File+1
		if out.More = len(out.Lines) > 0 && (!follows || out.Cost >= budget); out.More {
			return nil
		}
		if !follows && out.From.File > 0 { // what was gone before anything was shipped is no loss
			out.From.File = int(number) - 1
		}
		out.Lines = append(out.Lines, fs.Line{Time: at.UnixNano(), Text: bytes.TrimSuffix(line, []byte("\n"))})
		out.To = fs.Cursor{File: int(number), Time: max(at.UnixNano(), out.To.Time)}
		out.Cost += len(line)
	}
}
