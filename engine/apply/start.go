package apply

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// StartAgain starts a stopped or finished job. It stops the job first, so that the scheduler disregards its earlier allocations.
func StartAgain(ctx context.Context, client *api.Client, job *model.Job) (*api.Registered, error) {
	// Do this for a stopped job too: the scheduler may not have processed its stop yet.
	stopped, err := client.Jobs().Deregister(ctx, job.ID, false, false, &api.Query{Namespace: job.Namespace})
	if err == nil {
		err = decided(ctx, client, stopped.EvalID)
	}
	if err != nil {
		return nil, err
	}
	return unstop(ctx, client, job)
}

// unstop registers a stopped job again, with the text of the version that ran.
func unstop(ctx context.Context, client *api.Client, job *model.Job) (*api.Registered, error) {
	jobs := client.Jobs()
	q := &api.Query{Namespace: job.Namespace}
	versions, diffs, _, err := jobs.VersionDiffs(ctx, job.ID, q)
	if err != nil {
		return nil, err
	}
	if len(versions) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "it was purged meanwhile")
	}
	now := versions[0]
	if now.Stop && len(diffs) > 0 && !versions[1].Stop && onlyStopped(diffs[0]) {
		return jobs.Revert(ctx, &api.Revert{JobID: job.ID, JobVersion: versions[1].Version, EnforcePriorVersion: &now.Version}, q)
	}
	now.Stop = false
	return jobs.Register(ctx, now, &api.Register{EnforceIndex: true, JobModifyIndex: now.JobModifyIndex})
}

// onlyStopped reports whether a job version differs from the previous one only in being stopped.
func onlyStopped(d *jobdiff.Job) bool {
	return d != nil &&
		!slices.ContainsFunc(d.Fields, func(f *jobdiff.Field) bool { return f.Type != jobdiff.None && f.Name != "Stop" }) &&
		!slices.ContainsFunc(d.Objects, func(o *jobdiff.Object) bool { return o.Type != jobdiff.None }) &&
		!slices.ContainsFunc(d.TaskGroups, func(g *jobdiff.TaskGroup) bool { return g.Type != jobdiff.None })
}

// decided waits until the scheduler has dealt with an evaluation.
func decided(ctx context.Context, client *api.Client, evalID string) error {
	for q := (&api.Query{Wait: time.Minute}); evalID != ""; {
		e, meta, err := client.Evaluations().Get(ctx, evalID, q)
		if err != nil || e.Terminal() {
			return err
		}
		q.Index = meta.Index
	}
	return nil
}
