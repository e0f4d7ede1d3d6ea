package timelog

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A record is a checksum of the rest, the length of the data, the time in nanoseconds, and the data.
const headerSize = 4 + 4 + 8

// The names of segments hold a serial number and the time of the first record, and once compressed that of the last.
const (
	openFormat   = "%010d-%d.log"
	sealedFormat = "%010d-%d-%d.zst"
	tempSuffix   = ".tmp"
)

// window is how far back the compression looks, and so about the memory that a reader needs.
const window = 1 << 20

// Stop ends a Scan without an error, when its function returns it.
var Stop = fs.SkipAll

var errDamaged = errors.New("damaged record")

type segment struct {
	serial      int64
	first, last time.Time
	size        int64
	sealed      bool
}

func (l *Log) path(s segment) string {
	if s.sealed {
		return filepath.Join(l.dir, fmt.Sprintf(sealedFormat, s.serial, s.first.UnixNano(), s.last.UnixNano()))
	}
	return filepath.Join(l.dir, fmt.Sprintf(openFormat, s.serial, s.first.UnixNano()))
}

func parseSegment(name string) (s segment, ok bool) {
	var first, last int64
	if _, err := fmt.Sscanf(name, sealedFormat, &s.serial, &first, &last); err == nil {
		s.sealed = true
	} else if _, err := fmt.Sscanf(name, openFormat, &s.serial, &first); err != nil {
		return s, false
	}
	s.first, s.last = time.Unix(0, first), time.Unix(0, max(first, last))
	return s, true
}

// load reads the directory, and opens the last segment if it is not compressed.
func (l *Log) load() error {
	entries, err := os.ReadDir(l.dir)
	if err != nil {
		return err
	}
	var found []segment
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), tempSuffix) {
			_ = os.Remove(filepath.Join(l.dir, e.Name()))
		} else if g, ok := parseGap(e.Name()); ok {
			l.gaps = append(l.gaps, g)
		} else if s, ok := parseSegment(e.Name()); ok {
			found = append(found, s)
		}
	}
	slices.SortFunc(l.gaps, byStart)
	for i, s := range found {
		if i > 0 && found[i-1].serial == s.serial && !s.sealed { // a crash left both forms; the compressed one sorts first
			_ = os.Remove(l.path(s))
			continue
		}
		if err := l.adopt(s); err != nil {
			return err
		}
	}
	if n := len(l.segments); n > 0 && !l.segments[n-1].sealed {
		l.file, err = os.OpenFile(l.path(l.segments[n-1]), os.O_WRONLY, 0)
	}
	return err
}

// adopt adds a segment that was found on disk. One that is not compressed is read to find its end.
func (l *Log) adopt(s segment) error {
	info, err := os.Stat(l.path(s))
	if err != nil {
		return err
	}
	if n := len(l.segments); n > 0 && s.serial > l.segments[n-1].serial+1 && s.first.After(l.segments[n-1].last) {
		l.markGap(Gap{From: l.segments[n-1].last, To: s.first, Reason: ReasonDamaged}, false)
	}
	s.size = info.Size()
	if !s.sealed {
		f, err := os.Open(l.path(s))
		if err != nil {
			return err
		}
		defer f.Close()
		s.size = 0
		err = readRecords(f, func(t time.Time, data []byte) error {
			s.last = t
			s.size += int64(headerSize + len(data))
			return nil
		})
		if err != nil {
			// The lost records are no younger than the file, and lie within the span of a segment.
			span := min(max(info.ModTime().Sub(s.last), 0), l.opts.SegmentAge-s.last.Sub(s.first))
			l.markGap(Gap{From: s.last, To: s.last.Add(span), Reason: ReasonDamaged}, false)
			if err := os.Truncate(l.path(s), s.size); err != nil {
				return err
			}
		}
	}
	l.segments = append(l.segments, s)
	return nil
}

// copyUpTo is the size up to which copying a record costs less than a second write.
const copyUpTo = 4 << 10

// write adds a record to the open segment, or to a new one.
func (l *Log) write(t time.Time, data []byte) error {
	if l.file == nil {
		s := segment{first: t, last: t}
		if n := len(l.segments); n > 0 {
			s.serial = l.segments[n-1].serial + 1
		}
		f, err := os.OpenFile(l.path(s), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		l.file, l.segments = f, append(l.segments, s)
	}
	record := make([]byte, headerSize)
	binary.LittleEndian.PutUint32(record[4:], uint32(len(data)))
	binary.LittleEndian.PutUint64(record[8:], uint64(t.UnixNano()))
	binary.LittleEndian.PutUint32(record, crc32.Update(crc32.ChecksumIEEE(record[4:]), crc32.IEEETable, data))
	if len(data) <= copyUpTo {
		record, data = append(record, data...), nil
	}
	s := &l.segments[len(l.segments)-1]
	_, err := l.file.WriteAt(record, s.size)
	if err == nil && len(data) > 0 {
		_, err = l.file.WriteAt(data, s.size+headerSize)
	}
	if err != nil {
		return errors.Join(err, l.file.Truncate(s.size))
	}
	s.size += int64(len(record) + len(data))
	s.last = t
	return nil
}

// seal closes the open segment and compresses it. If that fails, the segment stays as it is, and can still be read.
func (l *Log) seal() {
	_ = l.file.Close()
	l.file = nil
	s := &l.segments[len(l.segments)-1]
	sealed := *s
	sealed.sealed = true
	temp := l.path(sealed) + tempSuffix
	size, err := compress(l.path(*s), temp)
	if err != nil || os.Rename(temp, l.path(sealed)) != nil {
		_ = os.Remove(temp)
		return
	}
	_ = os.Remove(l.path(*s))
	sealed.size = size
	*s = sealed
}

func compress(from, to string) (size int64, err error) {
	in, err := os.Open(from)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return 0, err
	}
	defer out.Close()
	z, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(window), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return 0, err
	}
	_, err = io.Copy(z, in)
	if err := errors.Join(err, z.Close(), out.Sync()); err != nil {
		return 0, err
	}
	return out.Seek(0, io.SeekCurrent)
}

// readRecords calls fn for each record. It returns fn's error, or errDamaged at the first record that cannot be read.
func readRecords(r io.Reader, fn func(time.Time, []byte) error) error {
	in := bufio.NewReaderSize(r, 32<<10)
	record := make([]byte, headerSize)
	for {
		if _, err := in.Peek(1); err == io.EOF {
			return nil
		}
		if _, err := io.ReadFull(in, record[:headerSize]); err != nil {
			return errDamaged
		}
		n := int(binary.LittleEndian.Uint32(record[4:]))
		if n > MaxRecord {
			return errDamaged
		}
		record = slices.Grow(record[:headerSize], n)[:headerSize+n]
		if _, err := io.ReadFull(in, record[headerSize:]); err != nil || crc32.ChecksumIEEE(record[4:]) != binary.LittleEndian.Uint32(record) {
			return errDamaged
		}
		if err := fn(time.Unix(0, int64(binary.LittleEndian.Uint64(record[8:]))), record[headerSize:]); err != nil {
			return err
		}
	}
}

// Scan calls fn for each record from one time to another, both included, and returns the gaps that touch the range.
// The data is valid only during the call. An error of fn ends the scan, and is returned unless it is Stop. Scan does not hold up Append.
func (l *Log) Scan(from, to time.Time, fn func(t time.Time, data []byte) error) ([]Gap, error) {
	var z *zstd.Decoder
	for serial := int64(0); ; serial++ {
		s, f, err := l.openNext(serial, from, to)
		if err != nil {
			return nil, err
		}
		if f == nil {
			return l.Gaps(from, to), nil
		}
		serial = s.serial
		r := io.LimitReader(f, s.size)
		if s.sealed {
			if z == nil {
				z, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window)) // the options are valid
				defer z.Close()
			}
			_ = z.Reset(r) // fails only on a closed decoder
			r = z
		}
		err = l.scanSegment(s, r, from, to, fn)
		_ = f.Close()
		if errors.Is(err, Stop) {
			return l.Gaps(from, to), nil
		} else if err != nil {
			return nil, err
		}
	}
}

func (l *Log) scanSegment(s segment, r io.Reader, from, to time.Time, fn func(time.Time, []byte) error) error {
	reached, passed := s.first, errors.New("past the range")
	err := readRecords(r, func(t time.Time, data []byte) error {
		reached = t
		switch {
		case t.After(to):
			return passed
		case t.Before(from):
			return nil
		}
		return fn(t, data)
	})
	switch {
	case errors.Is(err, passed):
		return nil
	case errors.Is(err, errDamaged), err == nil && reached.Before(s.last):
		l.MarkGap(Gap{From: reached, To: s.last, Reason: ReasonDamaged})
		return nil
	}
	return err
}

// openNext opens the first segment from a serial number on that overlaps the range. The file is nil if there is none.
func (l *Log) openNext(serial int64, from, to time.Time) (segment, *os.File, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, _ := slices.BinarySearchFunc(l.segments, serial, func(s segment, n int64) int { return cmp.Compare(s.serial, n) })
	for _, s := range l.segments[i:] {
		if s.last.Before(from) || s.first.After(to) {
			continue
		}
		f, err := os.Open(l.path(s))
		if !errors.Is(err, fs.ErrNotExist) {
			return s, f, err
		}
		l.markGap(Gap{From: s.first, To: s.last, Reason: ReasonDamaged}, false)
	}
	return segment{}, nil, nil
}
