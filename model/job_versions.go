package model

import (
	"iter"
)

const (
	// MaxTagged is how many versions of a job may have a tag: they are kept beyond the
	// number that others are kept to.
	MaxTagged = 32
	// MaxTagBytes bounds a tag's name, and MaxTagTextBytes its description.
	MaxTagBytes     = 128
	MaxTagTextBytes = 1024
)

// CheckRevert tells why a job cannot go back to a version; to is nil when that is not
// kept.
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

// TagLookup is what there is of a tag among a job's versions.
type TagLookup struct {
	Named  *Job // the version that has it; nil for none
	Wanted *Job // the version that is to have it; nil for none
	Tagged int  // how many have one
}

// LookupTag looks for a tag, and for the version that is to have it.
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

// Check tells why a version of a job cannot have a tag.
func (t TagLookup) Check(job *Job, version uint64, tag *JobVersionTag) error {
	switch {
	case tag.Name == "" || len(tag.Name) > MaxTagBytes || len(tag.Description) > MaxTagTextBytes:
		return Errorf(CodeInvalid, "a tag has a name of 1 to %d bytes, and a description of at most %d", MaxTagBytes, MaxTagTextBytes)
	case t.Wanted == nil:
		return Errorf(CodeNotFound, "job %q has no version %d (any more)", job.ID, version)
	case t.Named != nil && t.Named.Version != version:
		return Errorf(CodeConflict, "version %d of job %q has the tag %q: unset it there first", t.Named.Version, job.ID, tag.Name)
	case t.Wanted.VersionTag == nil && t.Tagged >= MaxTagged:
		return Errorf(CodeConflict, "job %q has %d tagged versions, and more are not kept: unset one first", job.ID, t.Tagged)
	}
	return nil
}
