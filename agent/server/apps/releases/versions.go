package releases

import (
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// A job that is written by itself, as by job run, job revert or kubectl, stores no release, so that registration stays cheap. Its
// releases are derived from its versions, until the app's next release stores them. Every version uses up a number, even if it only
// scales: otherwise a number would come to mean other code when old versions are dropped.

// unrecorded has the versions of one job.
type unrecorded struct {
	// versions are oldest first, and begin with the copy of the last release that has the job, if there is one.
	versions []*model.Job
	// base is the version that adds nothing to a release's number.
	base int
	// added is set if the job has joined an app that has stored releases.
	added bool
}

func (h *History) unrecordedOf(snap *state.Snapshot, job *model.Job) unrecorded {
	var recorded *model.Job
	for _, r := range h.Records {
		if then := r.Job(job.ID); then != nil && then.Version <= job.Version && (recorded == nil || then.Version > recorded.Version) {
			recorded = then
		}
	}
	u := unrecorded{versions: slices.Collect(snap.JobVersions(job.Namespace, job.ID))}
	if recorded != nil {
		u.versions = append(seq.Select(u.versions, func(v *model.Job) bool { return v.Version > recorded.Version }), recorded)
		u.base = int(recorded.Version)
	} else if len(h.Records) > 0 {
		u.base, u.added = -1, true
	}
	slices.Reverse(u.versions)
	return u
}

// at returns the version that the job had at a log index, or nil.
func (u unrecorded) at(index uint64) (job *model.Job) {
	for _, v := range u.versions {
		if v.JobModifyIndex <= index {
			job = v
		}
	}
	return job
}

// addUnrecorded adds a release for each change of the app's code since its last stored one. It reports whether there was any.
func (h *History) addUnrecorded(snap *state.Snapshot, namespace, app string) bool {
	var jobs []unrecorded
	writes := map[uint64]bool{}
	for _, job := range seq.Select(h.Jobs, func(job *model.Job) bool { return !apps.RunsOnce(job) }) {
		u := h.unrecordedOf(snap, job)
		jobs = append(jobs, u)
		for _, v := range u.versions {
			writes[v.JobModifyIndex] = true
		}
	}
	// A return to the live release, or to one that has failed since, is no news: auto_revert makes those.
	known := h.Records[max(0, slices.Index(h.Records, h.Live())):]
	var found []*apps.Record
	for _, index := range slices.Sorted(maps.Keys(writes)) {
		versions, count := versionsAt(jobs, index)
		has := func(r *apps.Record) bool {
			return !slices.ContainsFunc(versions, func(v *model.Job) bool { return Replaces(r.Job(v.ID), v) })
		}
		number := max(1, h.next()-1) + count
		if len(versions) > 0 && number >= h.next() && !slices.ContainsFunc(known, has) {
			known = []*apps.Record{derived(snap, apps.Release{Namespace: namespace, App: app, Number: number}, versions, index)}
			found = append(found, known...)
		}
	}
	if len(found) == 0 {
		return false
	}
	if len(h.Records) == 0 {
		found[0].Reason = reasonFirst
	}
	h.Present = found[len(found)-1]
	h.Present.Parts = partsOf(snap, h.Jobs, h.Present)
	h.makeLive(h.Present)
	h.Records = append(h.Records, found[max(0, len(found)-apps.MaxReleases):]...)
	return true
}

// versionsAt returns the app's jobs as of a log index, and how many versions they had got by then since the last stored release.
// It returns none if one of them is not known any more.
func versionsAt(jobs []unrecorded, index uint64) (versions []*model.Job, count int) {
	for _, u := range jobs {
		if v := u.at(index); v != nil {
			versions, count = append(versions, v), count+int(v.Version)-u.base
		} else if !u.added || len(u.versions) == 0 || u.versions[0].CreateIndex <= index {
			return nil, 0
		}
	}
	return versions, count
}

// derived describes the jobs that a write at a log index has left.
func derived(snap *state.Snapshot, release apps.Release, versions []*model.Job, index uint64) *apps.Record {
	r := &apps.Record{Release: release}
	r.Status = apps.Replaced
	var written []string
	for _, v := range versions {
		r.Jobs = append(r.Jobs, snap.WithSource(v))
		r.Parts = append(r.Parts, apps.Part{Job: v.ID, Version: v.Version, Images: Digests(snap, v)})
		if v.JobModifyIndex != index {
			continue
		}
		written = append(written, fmt.Sprintf("version %d of %s", v.Version, v.ID))
		r.CreateTime, r.EndTime = v.SubmitTime, v.SubmitTime
		if d := deploymentOf(snap, v); d != nil && d.Status == model.DeploymentFailed {
			r.Status, r.Failure = apps.Failed, v.ID+": "+d.StatusDescription
		}
	}
	r.Reason = "job " + listed(written)
	return r
}
