package model

import (
	"iter"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// MaxTaggedVersions limits a job's tagged versions, because HistoryLimits never drops them.
	MaxTaggedVersions = 32
	// MaxTagBytes limits a tag's name, and MaxTagTextBytes its description.
	MaxTagBytes     = 128
	MaxTagTextBytes = 1024
)

// CheckRevert returns an error if a job, whose current version is now, cannot be reverted to the given version
// number. The parameter to is that version of the job, or nil if it is no longer stored.
func CheckRevert(now, to *Job, version uint64) error {
	switch {
	case version == now.Version:
		return Errorf(CodeInvalid, "job %q is at version %d: there is nothing to revert", now.ID, version)
	case to == nil || to.CreateIndex != now.CreateIndex:
		return Errorf(CodeInvalid, "job %q has no version %d (any more): see the versions that are kept with steppe job history", now.ID, version)
	case to.Stop:
		return Errorf(CodeInvalid, "version %d of job %q is the one that stopped it: revert to the version before, or stop the job", version, now.ID)
	}
	return nil
}

// TagLookup is the result of LookupTag.
type TagLookup struct {
	Named  *Job // the version that has the tag now, or nil
	Wanted *Job // the version that is to get the tag, or nil
	Tagged int  // number of versions with any tag
}

// LookupTag finds the version that has a tag, and the version that is to get it.
func LookupTag(versions iter.Seq[*Job], name string, version uint64) TagLookup {
	var t TagLookup
	for v := range versions {
		if v.VersionTag != nil {
			t.Tagged++
			if v.VersionTag.Name == name {
				t.Named = v
			}
		}
		if v.Version == version {
			t.Wanted = v
		}
	}
	return t
}

// Check returns why a version of a job cannot get a tag, or nil if it can.
func (t TagLookup) Check(job *Job, version uint64, tag *JobVersionTag) error {
	switch {
	case tag.Name == "" || len(tag.Name) > MaxTagBytes || len(tag.Description) > MaxTagTextBytes:
		return Errorf(CodeInvalid, "a tag has a name of 1 to %d bytes, and a description of at most %d", MaxTagBytes, MaxTagTextBytes)
	case t.Wanted == nil:
		return Errorf(CodeNotFound, "job %q has no version %d (any more)", job.ID, version)
	case t.Named != nil && t.Named.Version != version:
		return Errorf(CodeConflict, "version %d of job %q has the tag %q: unset it there first", t.Named.Version, job.ID, tag.Name)
	case t.Wanted.VersionTag == nil && t.Tagged >= MaxTaggedVersions:
		return Errorf(CodeConflict, "job %q has %d tagged versions, and more are not kept: unset one first", job.ID, t.Tagged)
	}
	return nil
}

// StableBefore returns the newest stable version older than j, or nil. versions must be newest
// first.
func (j *Job) StableBefore(versions iter.Seq[*Job]) *Job {
	return seq.Find(versions, func(v *Job) bool { return v.Stable && v.Version < j.Version && !v.Stop })
}

const (
	// DefaultKeptVersions is how many versions of a job are kept by default.
	DefaultKeptVersions = 6
	// MaxKeptVersions caps a job's versions whatever is configured; pinned versions are exempt. Without
	// it, a job submitted every second could fill memory before the leader prunes it.
	MaxKeptVersions = 64
)

// HistoryLimits bounds the kept versions of a job. A zero field means no limit.
type HistoryLimits struct {
	// Versions includes the current version, and is at most MaxKeptVersions.
	Versions int
	// Age is how long a version is kept after a newer one replaced it.
	Age time.Duration
	// Bytes is the total size of a job's versions, including their source files.
	Bytes int64
}

// VersionRef names a version of a job.
type VersionRef struct {
	Namespace string
	JobID     string
	Version   uint64
}

// ExcessVersions returns the versions that exceed the limits. versions must be newest first. Pinned
// versions count towards the limits, but are never returned. size is called only if bytes are
// limited.
func ExcessVersions(versions []*Job, size func(*Job) int64, now time.Time, l HistoryLimits) []*Job {
	var out []*Job
	kept := 0
	bytes := int64(0)
	for i, v := range versions {
		length := int64(0)
		if l.Bytes > 0 {
			length = size(v)
		}
		if !VersionPinned(versions, i) &&
			(l.Versions > 0 && kept >= l.Versions || versionTooOld(versions, i, now, l.Age) || l.Bytes > 0 && bytes+length > l.Bytes) {
			out = append(out, v)
			continue
		}
		kept = kept + 1
		bytes = bytes + length
	}
	return out
}

// VersionPinned reports whether versions[i] is kept whatever the limits. That holds for the current
// version, tagged versions and the newest stable one, which auto_revert needs. versions must be
// newest first.
func VersionPinned(versions []*Job, i int) bool {
	if i == 0 || versions[i].VersionTag != nil {
		return true
	}
	return versions[i].Stable && !slices.ContainsFunc(versions[:i], func(newer *Job) bool { return newer.Stable })
}

// versionTooOld reports whether the i-th version was replaced longer ago than age.
func versionTooOld(versions []*Job, i int, now time.Time, age time.Duration) bool {
	return age > 0 && i > 0 && now.Sub(time.Unix(0, versions[i-1].SubmitTime)) > age
}
