// Package auditlog reads the beginning of an audit record, which has its time and its number. The log's reader and its shipper need
// those of every line, and decoding it whole would take most of their time.
package auditlog

import (
	"bytes"
	"os"
	"strconv"
	"time"
)

// MaxLine is far above the length of any record. A longer line is damage.
const MaxLine = 1 << 20

// Head returns a record's time, which is zero for a damaged line, and its number, which is 0 for a record of an older version.
func Head(line []byte) (at time.Time, number uint64) {
	stamp, rest, _ := bytes.Cut(bytes.TrimPrefix(line, []byte(`{"time":"`)), []byte(`"`))
	if at.UnmarshalText(stamp) != nil {
		return time.Time{}, 0
	}
	rest, numbered := bytes.CutPrefix(rest, []byte(`,"seq":`))
	if digits, _, whole := bytes.Cut(rest, []byte(",")); numbered && whole {
		number, _ = strconv.ParseUint(string(digits), 10, 64) // 0 if it is damaged
	}
	return at, number
}

// LastNumber returns the highest number near the end of a file, or 0.
func LastNumber(file *os.File) (last uint64) {
	info, err := file.Stat()
	if err != nil {
		return 0
	}
	tail := make([]byte, min(info.Size(), 64<<10))
	n, _ := file.ReadAt(tail, info.Size()-int64(len(tail))) // what it has read will do
	for line := range bytes.Lines(tail[:n]) {
		_, number := Head(line)
		last = max(last, number)
	}
	return last
}
