package fsm

import (
	"maps"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// keepDatabaseLogins keeps the passwords of databases, and the URLs that their apps have. A database has its password in its
// data too, which a restore does not revert.
func (r *rewinder) keepDatabaseLogins() {
	if !r.past {
		return
	}
	for _, snap := range []*state.Snapshot{r.saved, r.Live} {
		for job := range snap.Jobs(state.Range{}) {
			if job.Meta[apps.MetaDatabase] != "" && r.hasData(job) {
				r.keepVariable(job.Namespace, acl.JobVariables+"/"+job.ID)
			}
		}
	}
	for job := range r.saved.Jobs(state.Range{}) {
		r.keepURLs(job, r.Live.Job(job.Namespace, job.ID))
	}
	for record := range r.saved.Apps(state.Range{}) {
		if live := r.Live.App(record.Namespace, record.Name); live != nil {
			r.keepURLs(record.Waiting, live.Waiting)
		}
	}
}

// keepURLs keeps the URLs of a job's databases. Either version of the job may be nil.
func (r *rewinder) keepURLs(saved, live *model.Job) {
	if saved == nil || live == nil {
		return
	}
	now := attachments(live)
	for path, then := range attachments(saved) {
		if maps.Equal(then, now[path]) { // otherwise the present URLs lead to other databases
			r.keepVariable(saved.Namespace, path)
		}
	}
}

// hasData reports whether the running cluster has one of a job's volumes.
func (r *rewinder) hasData(job *model.Job) bool {
	for _, g := range job.TaskGroups {
		for _, v := range g.Volumes {
			if len(r.Live.VolumesNamed(job.Namespace, v.Source)) > 0 {
				return true
			}
		}
	}
	return false
}

func (r *rewinder) keepVariable(namespace, path string) {
	if v := r.Live.Variable(namespace, path); v != nil {
		r.tx.Put(v)
	}
}

// attachments returns, for each of a job's variables with URLs, the database of each item.
func attachments(job *model.Job) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, u := range apps.Units(job) {
		items := map[string]string{}
		for _, s := range u.EnvSettings() {
			if s.Database != "" {
				items[s.Name] = s.Database
			}
		}
		if len(items) > 0 {
			all[u.SecretsPath(true)] = items
		}
	}
	return all
}
