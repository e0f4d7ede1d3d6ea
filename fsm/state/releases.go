package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
)

// TableReleases holds the releases of apps.
const TableReleases Table = "releases"

const (
	releasesActive = iota + 1
	releasesWatched
)

var releaseSchema = declare(schema[apps.Record]{
	name: TableReleases, section: 81, after: countStored[apps.Record],
	key: func(r *apps.Record) string {
		return fmt.Sprintf("%s/%s/%d/%d", r.Namespace, r.App, r.Deleted, r.Number)
	},
	indexes: []index[apps.Record]{
		{order: compareReleases},
		{order: compareReleases, has: func(r *apps.Record) bool { return r.Status.Active() }},
		{order: compareReleases, has: func(r *apps.Record) bool { return r.WatchedUntil != 0 }},
	},
})

func compareReleases(a, b *apps.Record) int {
	return cmp.Or(comparePair(a.Namespace, a.App, b.Namespace, b.App), cmp.Compare(a.Deleted, b.Deleted), cmp.Compare(a.Number, b.Number))
}

// Releases returns the stored releases of an app, oldest first.
func (s *Snapshot) Releases(namespace, app string) []*apps.Record {
	return s.releases(namespace, app, false)
}

// TrashedReleases returns the releases of the deleted apps of a name, in the order of their deletion.
func (s *Snapshot) TrashedReleases(namespace, app string) []*apps.Record {
	return s.releases(namespace, app, true)
}

func (s *Snapshot) releases(namespace, app string, deleted bool) []*apps.Record {
	ofApp := func(r *apps.Record) int { return comparePair(r.Namespace, r.App, namespace, app) }
	return slices.Collect(seq.Filter(releaseSchema.tree(s, byKey).Scan(ofApp, nil, false), func(r *apps.Record) bool { return (r.Deleted != 0) == deleted }))
}

// Release returns a release, or nil.
func (s *Snapshot) Release(namespace, app string, number int) *apps.Record {
	return seq.Find(slices.Values(s.Releases(namespace, app)), func(r *apps.Record) bool { return r.Number == number })
}

// AllReleases yields the releases of all apps.
func (s *Snapshot) AllReleases() iter.Seq[*apps.Record] { return releaseSchema.all(s) }

// ReleasesIn yields the releases of a namespace, also those of deleted apps.
func (s *Snapshot) ReleasesIn(namespace string) iter.Seq[*apps.Record] {
	return releaseSchema.tree(s, byKey).Scan(func(r *apps.Record) int { return strings.Compare(r.Namespace, namespace) }, nil, false)
}

// ActiveReleases yields the releases that are in progress.
func (s *Snapshot) ActiveReleases() iter.Seq[*apps.Record] {
	return releaseSchema.tree(s, releasesActive).All()
}

// WatchedReleases yields the releases that have gone live, and may yet be taken back. One that a later release has replaced stays
// among them for its time, because its code may run on.
func (s *Snapshot) WatchedReleases() iter.Seq[*apps.Record] {
	return releaseSchema.tree(s, releasesWatched).All()
}

// ReleasePromotes reports whether a job's canaries are promoted by a release in progress, which first compares their answers with
// those of the old instances. That includes the canaries of a release that it has superseded, while its own wait for a migration.
func (s *Snapshot) ReleasePromotes(job *model.Job) bool {
	changes := func(prior apps.Prior) bool { return prior.Job != nil && prior.Name == job.ID }
	return slices.ContainsFunc(s.Releases(job.Namespace, apps.NameOf(job)), func(r *apps.Record) bool {
		return r.Status.Active() && r.Work.Watch && slices.ContainsFunc(r.Work.Priors, changes) && slices.Contains(r.Work.Working, job.ID)
	})
}

// IsTakenBack reports whether a failed release is waiting for the job's earlier version to run again.
func (s *Snapshot) IsTakenBack(job *model.Job) bool {
	return slices.ContainsFunc(s.Releases(job.Namespace, apps.NameOf(job)), func(r *apps.Record) bool {
		return r.Status == apps.TakingBack && slices.Contains(r.Work.Awaited, job.ID)
	})
}

// WithSource returns a job version with its source text.
func (s *Snapshot) WithSource(job *model.Job) trash.JobVersion {
	version := trash.JobVersion{Job: job}
	if text := s.Submission(job.Namespace, job.ID, job.Version); text != nil {
		version.Source = text.Text
	}
	return version
}

// VariableFor returns a variable as the templates of an allocation see it, or nil. A release command sees the values that its
// release has yet to write, and an instance that a release replaces keeps those of its own release.
func (s *Snapshot) VariableFor(a *model.Allocation, namespace, path string) *model.SealedVariable {
	present, job := s.Variable(namespace, path), s.Job(a.Namespace, a.JobID)
	if job == nil || a.Job == nil || a.Job.CreateIndex != job.CreateIndex || namespace != a.Namespace {
		return present
	}
	revision := a.Job.Meta[apps.MetaRevision]
	history := s.Releases(namespace, apps.NameOf(job))
	for i, r := range slices.Backward(history) {
		if r.Status == apps.Migrating && r.Work.Revision == revision {
			return cmp.Or(seq.Find(slices.Values(r.Work.Pending), func(v *model.SealedVariable) bool { return v.Path == path }), present)
		}
		if revision == job.Meta[apps.MetaRevision] {
			break
		}
		if then := r.Job(job.ID); then != nil && then.Meta[apps.MetaRevision] == revision {
			if own := r.Variable(path); own != nil {
				return own
			}
			present = cmp.Or(apps.FirstValues(history[i:])[path], present)
		}
	}
	return present
}

// ReleaseOf returns the release that a new instance of a job's version belongs to, or nil if its app has none.
func (s *Snapshot) ReleaseOf(job *model.Job) *apps.Record {
	history := s.Releases(job.Namespace, apps.NameOf(job))
	for _, r := range slices.Backward(history) {
		writes := r.Status.Active() && r.Status != apps.TakingBack && job.ParentID == "" && job.JobModifyIndex > r.Work.Since
		if writes || r.Status == apps.Live {
			return r
		}
	}
	if len(history) == 0 {
		return nil
	}
	return history[len(history)-1]
}

// ReleasedDigest returns the digest that a release has recorded for an image of a job's version, or "".
func (s *Snapshot) ReleasedDigest(job *model.Job, image string) string {
	if r := s.ReleaseOf(job); r != nil && (job.ActsFor != nil || r.Status == apps.Migrating) { // the release has no copy of the job
		return r.Digests(cmp.Or(job.Principal(), job.ID))[image]
	}
	for _, r := range slices.Backward(s.Releases(job.Namespace, apps.NameOf(job))) {
		if then := r.Job(job.ID); then != nil && then.JobModifyIndex == job.JobModifyIndex && !apps.RunsOnce(job) {
			return r.Digests(job.ID)[image]
		}
	}
	return ""
}
