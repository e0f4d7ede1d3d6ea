// This file says which versions of a job are kept. It is part of the model: pure
// rules.
//
// Invariants: the present version, the newest that is stable (what auto_revert goes back
// to) and those that are tagged are always kept; of the others the oldest go first.
//
// Example:
//
//	for _, v := range ExcessVersions(versions, size, now, limits) { /* drop v */ }

package model

import (
	"time"
)

const (
	// DefaultKeptVersions is how many versions of a job are kept when nobody says another number:
	// enough to look and go back a few steps.
	DefaultKeptVersions = 6
	// MaxKeptVersions is how many versions there may be of a job whatever is configured, but for
	// those that are always kept, so that a job that is submitted every second does not
	// fill memory while nobody clears up.
	MaxKeptVersions = 64
)

// HistoryLimits is what versions are kept within; zero fields mean no limit.
type HistoryLimits struct {
	// Versions is how many, the present one included; at most Most.
	Versions int
	// Age is for how long after it was replaced by a newer one a version is kept.
	Age time.Duration
	// Bytes is the size of all versions of a job together, with the texts they came from.
	Bytes int64
}

// VersionRef names a version of a job.
type VersionRef struct {
	Namespace string
	JobID     string
	Version   uint64
}

// ExcessVersions returns those of a job's versions, given newest first, that go: beyond the
// number, too old, or beyond the bytes. What is always kept counts with the others. size
// is called only when bytes are limited.
func ExcessVersions(versions []*Job, size func(*Job) int64, now time.Time, l HistoryLimits) []*Job {
	var out []*Job
	kept, bytes := 0, int64(0)
	for i, v := range versions {
		length := int64(0)
		if l.Bytes > 0 {
			length = size(v)
		}
		if !VersionPinned(versions, i) && (l.Versions > 0 && kept >= l.Versions || tooOld(versions, i, now, l.Age) || l.Bytes > 0 && bytes+length > l.Bytes) {
			out = append(out, v)
			continue
		}
		kept, bytes = kept+1, bytes+length
	}
	return out
}

// VersionPinned tells whether the i-th of a job's versions, newest first, is kept whatever the limits.
func VersionPinned(versions []*Job, i int) bool {
	if i == 0 || versions[i].VersionTag != nil {
		return true
	}
	if !versions[i].Stable {
		return false
	}
	for _, newer := range versions[:i] {
		if newer.Stable {
			return false
		}
	}
	return true
}

// tooOld tells whether the i-th version was replaced longer ago than age.
func tooOld(versions []*Job, i int, now time.Time, age time.Duration) bool {
	return age > 0 && i > 0 && now.Sub(time.Unix(0, versions[i-1].SubmitTime)) > age
}
