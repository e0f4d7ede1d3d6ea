package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
)

// awaitingDatabases makes a cron job's new run wait until the databases of its service are healthy, because it gets no second try.
func (x *tx) awaitingDatabases(run *model.Job) *model.Job {
	if !x.follows(runsAwaitDatabases) || run.ActsFor == nil {
		return run
	}
	service := x.Job(run.Namespace, run.ActsFor.Job)
	if service == nil {
		return run
	}
	for _, id := range apps.DatabasesOf(service) {
		if x.Job(run.Namespace, id) != nil {
			run.DependsOn = append(slices.Clip(run.DependsOn), &model.Dependency{Name: id, Job: id})
		}
	}
	return run
}

// purgeCompanions deletes a job's cron jobs and secrets with it, so that a later job of its name does not inherit them.
func (x *tx) purgeCompanions(job *model.Job, forever, collected bool) {
	if !x.follows(purgeTakesCompanions) || job.Principal() != "" {
		return
	}
	remove := func(item *trash.Item) {
		if item != nil && forever {
			x.eraseNamed(item.Namespace, item.Kind, item.Name)
		} else if item != nil {
			item.Collected = collected
			x.discard(item)
		}
	}
	ofRecord := cmp.Or(x.App(job.Namespace, job.ID), &apps.Definition{}).SecretPaths() // these go with the record
	for _, v := range slices.Collect(x.Variables(state.Range{Namespace: job.Namespace, Prefix: acl.OwnedVariables(job.ID)})) {
		if x.Lock(v.Namespace, v.Path) == nil && !slices.Contains(ofRecord, v.Path) {
			remove(x.VariableItem(v))
			x.Delete(v)
		}
	}
	for _, cron := range slices.Collect(x.Jobs(state.Range{Namespace: job.Namespace, Prefix: apps.CronID(job.ID, "")})) {
		if cron.Periodic != nil && cron.Principal() == job.ID {
			remove(x.JobItem(cron))
			x.purgeJob(cron)
		}
	}
}
