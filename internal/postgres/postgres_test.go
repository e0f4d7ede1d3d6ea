package postgres

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

const testSegment = 4 * PageBytes

// writer lays records out as a server does.
type writer struct {
	data []byte
	// flags go into the next page's header.
	flags uint16
}

func (w *writer) put(p []byte) {
	for first := true; len(p) > 0; first = false {
		if len(w.data)%PageBytes == 0 {
			header := make([]byte, shortHeaderBytes)
			if len(w.data)%testSegment == 0 {
				header = make([]byte, longHeaderBytes)
			}
			if !first {
				w.flags |= pageContinues
			}
			binary.LittleEndian.PutUint16(header[2:], w.flags)
			binary.LittleEndian.PutUint64(header[8:], uint64(len(w.data)))
			w.data, w.flags = append(w.data, header...), 0
		}
		n := min(len(p), PageBytes-len(w.data)%PageBytes)
		w.data, p = append(w.data, p[:n]...), p[n:]
	}
	w.pad(alignment)
}

func (w *writer) pad(unit uint64) {
	w.data = append(w.data, make([]byte, roundUp(uint64(len(w.data)), unit)-uint64(len(w.data)))...)
}

func record(manager, info byte, body []byte) []byte {
	r := append(make([]byte, recordHeaderBytes), body...)
	binary.LittleEndian.PutUint32(r, uint32(len(r)))
	r[16], r[17] = info, manager
	binary.LittleEndian.PutUint32(r[checksumOffset:], crc32.Checksum(append(bytes.Clone(body), r[:checksumOffset]...), crc32.MakeTable(crc32.Castagnoli)))
	return r
}

// randomLog returns a log with commits, large records, switches and crashes, and what a reader must find in it.
func randomLog(seed uint64) (data []byte, want []Record) {
	dice, w := rand.New(rand.NewPCG(seed, 0)), &writer{}
	for i := range int64(60) {
		var r Record
		switch dice.IntN(8) {
		case 0:
			w.put(record(managerLog, logSwitch, nil))
			want = append(want, Record{End: uint64(len(w.data))})
			w.pad(testSegment)
			continue
		case 1:
			end := roundUp(uint64(len(w.data))+longHeaderBytes+1, PageBytes)
			w.put(record(10, 0, make([]byte, 2*PageBytes)))
			w.data, w.flags = w.data[:end], pageOverwrites
			w.put(record(managerLog, 0xD0, nil))
		case 2, 3:
			parts := [][]byte{{partShortData, 8}, {partOrigin, 1, 0, partLongData, 8, 0, 0, 0}}[dice.IntN(2)]
			w.put(record(managerTransaction, []byte{commit | 0x80, commitPrepared}[dice.IntN(2)], binary.LittleEndian.AppendUint64(parts, uint64(i))))
			r.Committed = (epoch + i) * 1000
		case 5:
			r.Tablespace = strings.Repeat("/dir", 1+dice.IntN(60))
			w.put(record(managerTablespace, createTablespace, append([]byte{partShortData, 0, 1, 2, 3, 4}, r.Tablespace+"\x00"...)))
		case 4:
			w.put(record(managerTransaction, []byte{prepare, abortPrepared | 0x80}[dice.IntN(2)], nil))
			r.TwoPhase = true
		default:
			w.put(record(10, 0, make([]byte, dice.IntN([]int{50, 3 * PageBytes}[dice.IntN(2)]))))
		}
		r.End = uint64(len(w.data))
		want = append(want, r)
	}
	return w.data, want
}

func readAll(data []byte) (all []Record, err error) {
	for r := NewReader(bytes.NewReader(data), 0, testSegment); ; {
		next, err := r.Next()
		if err != nil {
			return all, err
		}
		all = append(all, next)
	}
}

func TestRecordsAreFound(t *testing.T) {
	for seed := range uint64(100) {
		data, want := randomLog(seed)
		if got, err := readAll(data); !errors.Is(err, io.EOF) || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: %v\ngot  %v\nwant %v", seed, err, got, want)
		}
		if !CheckPages(data, 0) || CheckPages(data, testSegment) {
			t.Fatalf("seed %d: the pages are not told from those of another segment", seed)
		}
		if got, err := readAll(data[:want[30].End+8]); !errors.Is(err, io.EOF) || !reflect.DeepEqual(got, want[:31]) {
			t.Fatalf("seed %d: a log that ends within a record gives %d records, %v", seed, len(got), err)
		}
	}
}

func TestDamageIsFound(t *testing.T) {
	w := &writer{}
	w.put(record(10, 0, make([]byte, 2*PageBytes)))
	for _, at := range []int{longHeaderBytes + 100, PageBytes + 2, PageBytes + 9} {
		data := bytes.Clone(w.data)
		data[at] ^= 1
		if _, err := readAll(data); !errors.Is(err, ErrDamaged) {
			t.Errorf("a changed byte at %d gives %v", at, err)
		}
	}
}

func TestHistory(t *testing.T) {
	const segment = 16 << 20
	h, err := ParseHistory(4, "1\t0/3000100\tno recovery target specified\n\n2\t1/0\tbefore 2026-12-29 11:59:30\n")
	if again, _ := ParseHistory(4, h.Text()); err != nil || !reflect.DeepEqual(again, h) || len(h.Forks) != 2 {
		t.Fatalf("%+v, %v", h, err)
	}
	for position, want := range map[uint64]string{
		0x2FFFFFF: "000000010000000000000002", 0x3000000: "000000020000000000000003",
		0xFFFFFFFF: "0000000200000000000000FF", 1 << 32: "000000040000000100000000",
	} {
		if got := h.SegmentName(position, segment); got != want {
			t.Errorf("%s is in %s, want %s", FormatPosition(position), got, want)
		}
	}
	if h.Until(0x3000100).Timeline != 1 || !h.Continues(1, 0x3000100) || h.Continues(1, 0x3000108) || h.Continues(3, 0) || !h.Continues(4, 1<<40) {
		t.Errorf("%+v does not end its timelines at their forks", h)
	}
}
