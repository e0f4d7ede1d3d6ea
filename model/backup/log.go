package backup

import (
	"cmp"
	"math"
	"slices"
	"time"
)

//go:generate go tool msgp -file log.go -o log_gen.go -tests=false -io=false

// Log is an unbroken part of a PostgreSQL database's write-ahead log at the destination. Positions are PostgreSQL's log sequence
// numbers. A database begins a new Log when its data was replaced, or when a part of the log was lost before it was shipped.
type Log struct {
	ID string
	// Namespace and Name are those of the database.
	Namespace, Name string
	// Start and End bound what is stored. It has every commit up to the time Through.
	Start, End uint64
	Through    int64
	// Began is the time of the first shipment.
	Began int64
	// Source is nil once the log has ended.
	Source *LogSource `msg:",omitempty"`
	// Gap says why the log does not continue the one before, if commits are missing between them.
	Gap string `msg:",omitempty"`
	// Problem is why the last shipment failed.
	Problem string `msg:",omitempty"`
	// Foreign is set for a log that another cluster may still write to.
	Foreign bool `msg:",omitempty"`
	// Check is the database's last trial restore.
	Check Check

	ModifyIndex uint64
}

// LogSource tells whether a server's log continues a Log.
type LogSource struct {
	Timeline uint32
	// Tail is a digest of the last page before Log.End.
	Tail string
}

// Check is the outcome of a trial restore. At is 0 if there was none.
type Check struct {
	At      int64
	Problem string `msg:",omitempty" json:",omitempty"`
}

// LogBase marks a backup to which a Log can be applied.
type LogBase struct {
	LogID string
	// Position is where the backup's own log ends.
	Position uint64
	// Dir is PostgreSQL's data directory within the volume.
	Dir string
}

// EndOfLog is the value of Restore.Until that asks for every commit that was shipped.
const EndOfLog = math.MaxInt64

// Window is a span of time to every instant of which a database can be restored.
type Window struct{ From, To int64 }

// Extends reports whether the log can be applied to a backup. l may be nil.
func (l *Log) Extends(p Point) bool {
	return l != nil && p.Base != nil && p.Base.LogID == l.ID && !p.Damaged && l.Start <= p.Base.Position && p.Base.Position <= l.End
}

// Reach returns the latest time to which a backup can be brought. l is the log that its Base names, and may be nil.
func (l *Log) Reach(p Point) int64 {
	if l.Extends(p) {
		return max(l.Through, p.At)
	}
	return p.At
}

// Windows returns the spans that some backups and their logs cover, oldest first. logOf returns nil for an unknown ID.
func Windows(points []Point, logOf func(id string) *Log) (all []Window) {
	points = slices.SortedFunc(slices.Values(points), func(a, b Point) int { return cmp.Compare(a.At, b.At) })
	for _, p := range points {
		if p.Base == nil || !logOf(p.Base.LogID).Extends(p) {
			continue
		}
		to := logOf(p.Base.LogID).Reach(p)
		if last := len(all) - 1; last >= 0 && p.At <= all[last].To {
			all[last].To = max(all[last].To, to)
		} else {
			all = append(all, Window{From: p.At, To: to})
		}
	}
	return all
}

// LogAge returns for how long logs are kept: as long as there is a backup of every day.
func (r Retention) LogAge() time.Duration {
	return max(time.Duration(r.Hours)*time.Hour, time.Duration(r.Daily)*24*time.Hour)
}

// DataAt returns the time of the data that a restore brings.
func (r *Restore) DataAt() int64 { return max(r.Point.At, r.Reaches) }
