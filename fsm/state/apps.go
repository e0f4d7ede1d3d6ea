package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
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

// addAppLinks names the links that lead to a job from its app and its process.
func addAppLinks(job *model.Job, add func(linkKind, ...string)) {
	add(linkApp, apps.NameOf(job))
	if job.ParentID == "" {
		add(linkUnit, apps.ServiceSelectors(job)...)
	}
	if job.Meta[apps.MetaDatabase] != "" {
		add(linkTrait, string(Database))
	}
}

// JobsOfApp yields all jobs for which apps.NameOf returns a name.
func (s *Snapshot) JobsOfApp(namespace, app string) iter.Seq[*model.Job] {
	return s.linked(linkApp, app, namespace)
}

// JobsUsing yields the jobs to which a database is attached.
func (s *Snapshot) JobsUsing(namespace, database string) iter.Seq[*model.Job] {
	return seq.Filter(s.JobsLinkedTo(links.Target{Namespace: namespace, Job: database}), func(job *model.Job) bool {
		return job.Namespace == namespace && slices.Contains(apps.DatabasesOf(job), database)
	})
}

// DatabaseOf returns the database that a uses block of a namespace's job names, or nil if it names none.
func (s *Snapshot) DatabaseOf(namespace string, use *model.Use) *model.Job {
	job := s.Job(namespace, use.Name)
	if job == nil || job.Meta[apps.MetaDatabase] == "" || cmp.Or(use.Namespace, namespace) != namespace {
		return nil
	}
	return job
}

// Target returns the jobs of an app.
func (s *Snapshot) Target(namespace, app string) *apps.Target {
	return apps.Of(s.JobsOfApp(namespace, app), app)
}

// FindTarget is apps.Find among the jobs of a namespace.
func (s *Snapshot) FindTarget(namespace, name string) (*apps.Target, error) {
	app, _, _ := strings.Cut(name, "/")
	candidates := []string{name}
	seq.AddOnce(&candidates, app)
	for job := range s.linked(linkUnit, name, namespace) {
		seq.AddOnce(&candidates, apps.NameOf(job))
	}
	var jobs []*model.Job
	for _, app := range candidates {
		jobs = slices.AppendSeq(jobs, s.JobsOfApp(namespace, app))
	}
	return apps.Find(slices.Values(jobs), name)
}

// UsersOf names the apps that have the URL of a database.
func (s *Snapshot) UsersOf(namespace, database string) []string {
	return apps.UsersOf(s.JobsUsing(namespace, database), database)
}

// JobsOrWaiting returns the jobs of an app, with the one that holds its settings if it has had no release.
func (s *Snapshot) JobsOrWaiting(namespace, app string) []*model.Job {
	jobs := slices.Collect(s.JobsOfApp(namespace, app))
	if record := s.App(namespace, app); record != nil && record.Waiting != nil {
		jobs = append(jobs, record.Waiting)
	}
	return apps.Of(slices.Values(jobs), app).Jobs
}

// UsersAndWaiting is like UsersOf, but also names the apps that have had no release.
func (s *Snapshot) UsersAndWaiting(namespace, database string) []string {
	jobs := append(slices.Collect(s.JobsUsing(namespace, database)), s.WaitingJobs(namespace)...)
	return apps.UsersOf(slices.Values(jobs), database)
}

// WaitingJobs returns the jobs that hold the settings of a namespace's apps that have had no release.
func (s *Snapshot) WaitingJobs(namespace string) (jobs []*model.Job) {
	for record := range s.Apps(Range{Namespace: namespace}) {
		if record.Waiting != nil {
			jobs = append(jobs, record.Waiting)
		}
	}
	return jobs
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
