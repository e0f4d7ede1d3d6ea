package timelog

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The reasons of the gaps that a Log finds by itself.
const (
	ReasonDamaged   = "a file was damaged"
	ReasonDiskFull  = "the disk was full"
	ReasonWrite     = "a write failed"
	ReasonClock     = "the clock stepped back"
	ReasonGaveWay   = "deleted because the disk was full"
	ReasonSizeLimit = "deleted to stay within the size limit"
)

// maxGaps bounds the gaps of a log. Beyond it, a new gap widens the last one of its reason.
const maxGaps = 1000

// Gap is a time, both ends included, of which records may be missing.
type Gap struct {
	From, To time.Time
	Reason   string
}

// Overlaps reports whether the gap touches a range.
func (g Gap) Overlaps(from, to time.Time) bool { return !g.To.Before(from) && !g.From.After(to) }

// A gap is kept as the name of an empty file, because that can be written when the disk is full.
const gapFormat = "gap %d %d %s"

func (l *Log) gapPath(g Gap) string {
	return filepath.Join(l.dir, fmt.Sprintf(gapFormat, g.From.UnixNano(), g.To.UnixNano(), url.QueryEscape(g.Reason)))
}

func parseGap(name string) (Gap, bool) {
	var from, to int64
	var escaped string
	if _, err := fmt.Sscanf(name, gapFormat, &from, &to, &escaped); err != nil {
		return Gap{}, false
	}
	reason, err := url.QueryUnescape(escaped)
	return Gap{From: time.Unix(0, from), To: time.Unix(0, to), Reason: reason}, err == nil
}

// MarkGap records that the owner has missed a time. The reason is a few words, since it becomes part of a file's name.
func (l *Log) MarkGap(g Gap) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.markGap(g, false)
}

// markGap adds a gap, or widens the last one of the same reason if they touch or widen is set.
// If its file cannot be written, the gap is known until the log is closed.
func (l *Log) markGap(g Gap, widen bool) {
	for i, old := range slices.Backward(l.gaps) {
		if old.Reason != g.Reason {
			continue
		}
		if !widen && !old.Overlaps(g.From, g.To) && len(l.gaps) < maxGaps {
			break
		}
		g.From = slices.MinFunc([]time.Time{g.From, old.From}, time.Time.Compare)
		g.To = slices.MaxFunc([]time.Time{g.To, old.To}, time.Time.Compare)
		l.gaps[i] = g
		if os.Rename(l.gapPath(old), l.gapPath(g)) != nil {
			_ = os.WriteFile(l.gapPath(g), nil, 0o600)
		}
		return
	}
	l.gaps = append(l.gaps, g)
	_ = os.WriteFile(l.gapPath(g), nil, 0o600)
}

func (l *Log) expireGaps(oldest time.Time) {
	l.gaps = slices.DeleteFunc(l.gaps, func(g Gap) bool {
		if !g.To.Before(oldest) {
			return false
		}
		_ = os.Remove(l.gapPath(g))
		return true
	})
}

// Gaps returns the known gaps that touch a range, in order of time. Damage to a segment is known once Scan has met it.
func (l *Log) Gaps(from, to time.Time) []Gap {
	l.mu.Lock()
	defer l.mu.Unlock()
	gaps := slices.DeleteFunc(slices.Clone(l.gaps), func(g Gap) bool { return !g.Overlaps(from, to) })
	slices.SortFunc(gaps, byStart)
	return gaps
}

func byStart(a, b Gap) int { return a.From.Compare(b.From) }
