package state

import (
	"cmp"
	"iter"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// TableApps holds the records of apps.
const TableApps Table = "apps"

var appSchema = declare(namespaced(TableApps, 94, appKey).called("app").counted())

func appKey(d *apps.Definition) (namespace, name string) { return d.Namespace, d.Name }

// App returns the stored record of an app, or nil.
func (s *Snapshot) App(namespace, name string) *apps.Definition {
	return appSchema.getIn(s, namespace, name)
}

// Apps yields the stored records by namespace and name.
func (s *Snapshot) Apps(r Range) iter.Seq[*apps.Definition] {
	return scanNamespaced(appSchema.tree(s, byKey), appKey, r)
}

// JobsAndWaiting yields the jobs of a namespace, and then those that hold the settings of its apps that have had no release.
func (s *Snapshot) JobsAndWaiting(namespace string) iter.Seq[*model.Job] {
	return func(yield func(*model.Job) bool) {
		for job := range s.JobsIn(namespace) {
			if !yield(job) {
				return
			}
		}
		for record := range s.Apps(Range{Namespace: namespace}) {
			if record.Waiting != nil && !yield(record.Waiting) {
				return
			}
		}
	}
}

// LastRun returns the newest child of a periodic job, or nil.
func (s *Snapshot) LastRun(parent *model.Job) (last *model.Job) {
	for run := range s.JobsByParent(parent.Namespace, parent.ID) {
		if run.CreateIndex >= parent.CreateIndex && (last == nil || run.CreateIndex > last.CreateIndex) {
			last = run
		}
	}
	return last
}

// NewestRuns returns the last runs of a cron job, newest first.
func (s *Snapshot) NewestRuns(parent *model.Job) []*model.Job {
	own := seq.Filter(s.JobsByParent(parent.Namespace, parent.ID), func(run *model.Job) bool { return run.CreateIndex >= parent.CreateIndex })
	runs := slices.SortedFunc(own, func(a, b *model.Job) int { return cmp.Compare(b.CreateIndex, a.CreateIndex) })
	return runs[:min(len(runs), apps.KeptRuns)]
}
