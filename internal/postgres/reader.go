package postgres

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"
)

// The layout of pages and records, as in PostgreSQL's xlog_internal.h, xlogrecord.h and xact.h.
const (
	shortHeaderBytes  = 24
	longHeaderBytes   = 40
	recordHeaderBytes = 24
	checksumOffset    = 20
	alignment         = 8

	// pageContinues marks a page that begins with the rest of a record. pageOverwrites marks one where a crash has lost that rest.
	pageContinues  = 0x1
	pageOverwrites = 0x8

	managerLog         = 0
	managerTransaction = 1
	managerTablespace  = 5
	logSwitch          = 0x40
	createTablespace   = 0x00
	commit             = 0x00
	prepare            = 0x10
	commitPrepared     = 0x30
	abortPrepared      = 0x40

	partOrigin    = 253
	partTopLevel  = 252
	partShortData = 255
	partLongData  = 254

	// keptBytes of a record are enough to reach the time of a commit, and pathBytes more for the path of a tablespace.
	keptBytes = 64
	pathBytes = 1024
)

// epoch is the zero of PostgreSQL's timestamps, in unix microseconds.
const epoch = 946_684_800 * int64(time.Second/time.Microsecond)

// ErrDamaged matches the error for a log that no server has written.
var ErrDamaged = errors.New("damaged")

var errAbandoned = errors.New("the record was never completed")

// Record is one entry of the log.
type Record struct {
	// End is the position after it.
	End uint64
	// Committed is the time of a commit, in unix nanoseconds, and 0 for other records.
	Committed int64
	// TwoPhase is set if it prepares a transaction, or rolls a prepared one back.
	TwoPhase bool
	// Tablespace is the directory of one that it creates.
	Tablespace string
}

// Reader reads the records of a log, and checks their checksums.
type Reader struct {
	in           *bufio.Reader
	at           uint64
	segmentBytes uint64
	table        *crc32.Table
	// skipTo is where the next record may begin.
	skipTo uint64
}

// NewReader reads a log from the end of a record on. in has the bytes from that position.
func NewReader(in io.Reader, position, segmentBytes uint64) *Reader {
	return &Reader{in: bufio.NewReaderSize(in, 64<<10), at: position, skipTo: position, segmentBytes: segmentBytes, table: crc32.MakeTable(crc32.Castagnoli)}
}

// Next returns the next record, or io.EOF if the log ends before that is complete.
func (r *Reader) Next() (Record, error) {
	for {
		record, err := r.next()
		if !errors.Is(err, errAbandoned) {
			return record, err
		}
		r.skipTo = r.at
	}
}

func (r *Reader) next() (Record, error) {
	if _, err := r.in.Discard(int(r.skipTo - r.at)); err != nil {
		return Record{}, err
	}
	r.at = r.skipTo
	var kept [keptBytes]byte
	head, limit := kept[:0], keptBytes
	keep := func(part []byte) { head = append(head, part[:min(len(part), limit-len(head))]...) }
	if err := r.read(recordHeaderBytes, true, keep); err != nil {
		return Record{}, err
	}
	length, sum := binary.LittleEndian.Uint32(head), uint32(0)
	if length < recordHeaderBytes {
		return Record{}, r.damaged("a record is too short")
	}
	info, manager := head[16], head[17]
	if manager == managerTablespace {
		limit += pathBytes
	}
	err := r.read(int(length-recordHeaderBytes), false, func(part []byte) {
		keep(part)
		sum = crc32.Update(sum, r.table, part)
	})
	if err != nil {
		return Record{}, err
	}
	if crc32.Update(sum, r.table, head[:checksumOffset]) != binary.LittleEndian.Uint32(head[checksumOffset:]) {
		return Record{}, r.damaged("a record has a wrong checksum")
	}
	record := Record{End: roundUp(r.at, alignment)}
	r.skipTo = record.End
	switch data := mainData(head[recordHeaderBytes:]); {
	case manager == managerLog && info&0xF0 == logSwitch:
		r.skipTo = roundUp(r.at, r.segmentBytes)
	case manager == managerTransaction && (info&0x70 == commit || info&0x70 == commitPrepared):
		if len(data) < 8 {
			return Record{}, r.damaged("a commit has no time")
		}
		record.Committed = (int64(binary.LittleEndian.Uint64(data)) + epoch) * int64(time.Microsecond)
	case manager == managerTablespace && info&0xF0 == createTablespace && len(data) > 4:
		record.Tablespace, _, _ = strings.Cut(string(data[4:]), "\x00") // after its OID
	case manager == managerTransaction:
		record.TwoPhase = info&0x70 == prepare || info&0x70 == abortPrepared
	}
	return record, nil
}

// read passes the next bytes of a record on, without the headers of the pages between them.
func (r *Reader) read(count int, first bool, use func([]byte)) error {
	for ; count > 0; first = false {
		if r.at%PageBytes == 0 {
			if err := r.enterPage(!first); err != nil {
				return err
			}
		}
		part, err := r.in.Peek(min(count, int(PageBytes-r.at%PageBytes)))
		if err != nil {
			return err
		}
		use(part)
		_, _ = r.in.Discard(len(part)) // cannot fail after Peek
		r.at += uint64(len(part))
		count -= len(part)
	}
	return nil
}

func (r *Reader) enterPage(withinRecord bool) error {
	size := shortHeaderBytes
	if r.at%r.segmentBytes == 0 {
		size = longHeaderBytes
	}
	header, err := r.in.Peek(size)
	if err != nil {
		return err
	}
	flags, address := binary.LittleEndian.Uint16(header[2:]), binary.LittleEndian.Uint64(header[8:])
	if address != r.at {
		return r.damaged("a page belongs elsewhere")
	}
	_, _ = r.in.Discard(size) // cannot fail after Peek
	r.at += uint64(size)
	switch {
	case withinRecord && flags&pageOverwrites != 0:
		return errAbandoned
	case withinRecord != (flags&pageContinues != 0):
		return r.damaged("a page does not fit the one before")
	}
	return nil
}

func (r *Reader) damaged(how string) error {
	return fmt.Errorf("the log is %w at %s: %s", ErrDamaged, FormatPosition(r.at), how)
}

// mainData returns the data of a record that refers to no blocks, or nil.
func mainData(body []byte) []byte {
	for len(body) > 0 {
		size := int(partBytes[body[0]])
		if size == 0 || len(body) < size {
			return nil
		}
		if body[0] == partShortData || body[0] == partLongData {
			return body[size:]
		}
		body = body[size:]
	}
	return nil
}

// partBytes has the sizes of the headers that may come before that data.
var partBytes = [256]uint8{partOrigin: 3, partTopLevel: 5, partShortData: 2, partLongData: 5}

func roundUp(position, unit uint64) uint64 { return (position + unit - 1) / unit * unit }
