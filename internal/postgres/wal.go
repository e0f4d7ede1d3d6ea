// Package postgres knows the format of PostgreSQL's write-ahead log, and how a script in the server's container logs in.
// It holds for version 13 and later, on little-endian machines.
//
// Example:
//
//	records := postgres.NewReader(log, position, segmentBytes)
//	record, err := records.Next()
package postgres

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
)

// MinVersion is the first version that can limit what a replication slot keeps.
const MinVersion = 13

// PageBytes is the size of the log's pages.
const PageBytes = 8192

// Supported reports whether a version, such as "17" or "9.6", is MinVersion or later.
func Supported(version string) bool {
	major, _, _ := strings.Cut(version, ".")
	number, _ := strconv.Atoi(major)
	return number >= MinVersion
}

// ParsePosition reads a log sequence number such as 1/A0000028. The empty text is 0.
func ParsePosition(text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	var high, low uint32
	if _, err := fmt.Sscanf(text, "%X/%X", &high, &low); err != nil {
		return 0, fmt.Errorf("%.40q is no position in the log", text)
	}
	return uint64(high)<<32 | uint64(low), nil
}

// FormatPosition is the inverse of ParsePosition.
func FormatPosition(position uint64) string {
	return fmt.Sprintf("%X/%X", position>>32, uint32(position))
}

// CheckSegmentBytes refuses a size that no server's segments have.
func CheckSegmentBytes(size uint64) error {
	if size < 1<<20 || size > 1<<30 || size&(size-1) != 0 {
		return fmt.Errorf("no log has segments of %d bytes", size)
	}
	return nil
}

// SegmentName returns the name of a timeline's file that has a position.
func SegmentName(timeline uint32, position, segmentBytes uint64) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, position>>32, position&(1<<32-1)/segmentBytes)
}

// CheckPages reports whether data, which begins with a page, is the log at a position. A server reuses its files for later parts.
// The pages that follow a switch to the next segment are empty.
func CheckPages(data []byte, position uint64) bool {
	for at := 0; at+shortHeaderBytes <= len(data); at += PageBytes {
		if address := binary.LittleEndian.Uint64(data[at+8:]); address != position+uint64(at) && address != 0 {
			return false
		}
	}
	return true
}

// Fork is the end of a timeline. A server that is promoted or restored begins a new one.
type Fork struct {
	Timeline uint32
	Position uint64
}

// History is a timeline with those that led to it, oldest first.
type History struct {
	Timeline uint32
	Forks    []Fork `json:",omitempty"`
}

// HistoryName returns the name of a timeline's history file.
func HistoryName(timeline uint32) string { return fmt.Sprintf("%08X.history", timeline) }

// ParseHistory reads a timeline's history file, which is empty for the first.
func ParseHistory(timeline uint32, text string) (History, error) {
	h := History{Timeline: timeline}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		number, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil || len(fields) < 2 || number >= uint64(timeline) {
			return h, fmt.Errorf("%s has the line %.80q", HistoryName(timeline), line)
		}
		position, err := ParsePosition(fields[1])
		if err != nil {
			return h, fmt.Errorf("%s: %w", HistoryName(timeline), err)
		}
		h.Forks = append(h.Forks, Fork{Timeline: uint32(number), Position: position})
	}
	return h, nil
}

// Text returns the content of the timeline's history file.
func (h History) Text() string {
	var b strings.Builder
	for _, f := range h.Forks {
		fmt.Fprintf(&b, "%d\t%s\tno recovery target specified\n", f.Timeline, FormatPosition(f.Position))
	}
	return b.String()
}

// Until returns the history as it was for a log that ends at a position.
func (h History) Until(position uint64) History {
	for i, f := range h.Forks {
		if position <= f.Position {
			return History{Timeline: f.Timeline, Forks: h.Forks[:i]}
		}
	}
	return h
}

// SegmentName returns the name of the file that has a position. A new timeline has a copy of the segment in which it begins.
func (h History) SegmentName(position, segmentBytes uint64) string {
	end := position - position%segmentBytes + segmentBytes
	return SegmentName(h.Until(end).Timeline, position, segmentBytes)
}

// Continues reports whether the history includes an earlier timeline up to a position.
func (h History) Continues(timeline uint32, position uint64) bool {
	for _, f := range h.Forks {
		if f.Timeline == timeline {
			return position <= f.Position
		}
	}
	return h.Timeline == timeline
}

// PieceHeader is stored with each piece of a shipped log.
type PieceHeader struct {
	SegmentBytes uint64
	History      History
}
