// Package mirror keeps a copy of a directory tree on another machine. Each transfer, called a pass, sends only the blocks that have changed.
//
// The sender keeps an index of the tree as of each transfer: its entries, and a checksum of each block. The receiver keeps only
// the ID of the last transfer. If the sender no longer has the index with that ID, the receiver builds one from its files.
//
//	receiver: version, id of its last pass
//	sender:   haveIndex, or needIndex and a key; the receiver then sends an index
//	sender:   one or more rounds of records, each of which turns one state of the tree into the next
//	sender:   finish, with the pass's id and its instant
//	receiver: finish, once all of it is on disk
//
// Invariants:
//
//   - Once a copy has held one whole instant, it holds one whatever fails: later passes go to a journal, which is
//     synced and committed before it is applied. Applying a round again has the same result.
//   - Copies that are committed together hold the same instant whatever fails.
//   - A sender can change nothing outside the copy, and cannot fill the receiver's disk.
package mirror

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// version is the format version of the protocol and of the journal.
const version = 1

const (
	// blockBytes is the unit in which changes are detected. It equals PostgreSQL's page size.
	blockBytes = 8 << 10
	// runBytes is the most data in a record.
	runBytes = 1 << 20
	// bufferBytes is the size of the buffers of connections and files.
	bufferBytes = 256 << 10
	// entryBytes is the estimated disk space for a new entry.
	entryBytes = 4 << 10
)

// The possible values of the first byte that the sender writes.
const (
	haveIndex = 'H'
	needIndex = 'N'
)

// The kinds of records. Entries come in the order of a listing, each after all directories above it.
const (
	kindRemove = 'R' // removes an entry and everything below it
	kindCreate = 'C' // creates an entry, replacing anything at its path
	kindUpdate = 'U' // updates an existing directory or regular file in place
	kindRename = 'M' // renames the file at LinkTo to the entry's path; sent in a separate round
	kindData   = 'D' // an offset in the last entry, a length, and that many bytes
	kindZero   = 'Z' // an offset and a length of a hole in the last entry
	kindEnd    = 'E' // ends a round; length is the disk space that the round adds
	kindFinish = 'F' // ends a pass; offset is its point in time or 0, and data is the pass ID
)

var errProtocol = errors.New("the copy's stream or journal is damaged")

// passID identifies the content of a copy after a transfer. It is zero if that content is not known.
type passID [16]byte

type record struct {
	kind           byte
	entry          *tree.Entry
	offset, length int64
	data           []byte
}

func writeRecord(w *bufio.Writer, r record) error {
	head := append(w.AvailableBuffer(), r.kind)
	if r.entry != nil {
		head = tree.AppendEntry(head, r.entry)
	} else {
		head = binary.BigEndian.AppendUint64(head, uint64(r.offset))
		head = binary.BigEndian.AppendUint64(head, uint64(r.length))
	}
	_, _ = w.Write(head) // if this fails, the next write reports the error
	_, err := w.Write(r.data)
	return err
}

// recordReader reads records, and refuses those that could not be applied in that order.
type recordReader struct {
	r      *bufio.Reader
	buffer []byte
	last   *tree.Entry // the previous entry; nil at the start of each scan of the tree
	size   int64       // size of the last entry, if data records may follow it
	dirs   []string    // the directories above the next entry
}

// next returns a record, whose data is valid until the next call.
func (rr *recordReader) next() (r record, err error) {
	defer func() { err = tree.Truncated(err) }()
	if r.kind, err = rr.r.ReadByte(); err != nil {
		return r, err
	}
	if r.kind == kindRemove || r.kind == kindCreate || r.kind == kindUpdate || r.kind == kindRename {
		if r.entry, err = tree.ReadEntry(rr.r); err != nil {
			return r, err
		}
		return r, rr.checkEntry(r)
	}
	var head [16]byte
	if _, err := io.ReadFull(rr.r, head[:]); err != nil {
		return r, err
	}
	r.offset = int64(binary.BigEndian.Uint64(head[:]) & math.MaxInt64)
	r.length = int64(binary.BigEndian.Uint64(head[8:]) & math.MaxInt64)
	inFile := r.offset <= rr.size && r.length <= rr.size-r.offset && r.length > 0
	switch {
	case r.kind == kindEnd:
		rr.last, rr.dirs, rr.size = nil, nil, 0
	case r.kind == kindZero && inFile:
	case r.kind == kindData && inFile && r.length <= runBytes, r.kind == kindFinish && rr.last == nil && r.length == int64(len(passID{})):
		if rr.buffer == nil {
			rr.buffer = make([]byte, runBytes)
		}
		r.data = rr.buffer[:r.length]
		_, err = io.ReadFull(rr.r, r.data)
	default:
		err = errProtocol
	}
	return r, err
}

func (rr *recordReader) checkEntry(r record) error {
	e := r.entry
	if err := tree.CheckPath(e.Path); err != nil {
		return err
	}
	if r.kind == kindRename {
		if rr.last != nil || e.Path == "." || e.LinkTo == "." || tree.CheckPath(e.LinkTo) != nil || parent(e.LinkTo) != parent(e.Path) {
			return fmt.Errorf("%w: %q is out of place", errProtocol, e.Path)
		}
		return nil
	}
	for len(rr.dirs) > 0 && !tree.Below(e.Path, rr.dirs[len(rr.dirs)-1]) {
		rr.dirs = rr.dirs[:len(rr.dirs)-1]
	}
	inPlace := e.Path == "." && r.kind == kindUpdate && e.IsDir()
	if rr.last != nil {
		inPlace = tree.Compare(rr.last.Path, e.Path) < 0 && len(rr.dirs) > 0 && rr.dirs[len(rr.dirs)-1] == parent(e.Path)
	}
	linkFits := e.LinkTo == "" || !e.IsDir() && tree.CheckPath(e.LinkTo) == nil && tree.Compare(e.LinkTo, e.Path) < 0
	if !inPlace || !linkFits || r.kind == kindUpdate && !e.IsDir() && !e.HasData() {
		return fmt.Errorf("%w: %q is out of place", errProtocol, e.Path)
	}
	rr.last, rr.size = e, 0
	switch {
	case r.kind == kindRemove:
	case e.IsDir():
		rr.dirs = append(rr.dirs, e.Path)
	case e.HasData():
		rr.size = e.Size
	}
	return nil
}
