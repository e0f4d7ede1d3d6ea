package apply

import (
	"context"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// Release returns the release that CarryOut has begun, or nil. guarded says that the leader takes it back if it fails.
func (s *Set) Release() (r *apps.Release, guarded bool) { return s.release, s.guarded() }

// guarded reports whether the files are an image's options or a Compose project alone. Job files and manifests say
// themselves what happens after a failure.
func (s *Set) guarded() bool {
	return !slices.ContainsFunc(s.bundle.jobs, func(l *JobFile) bool { return !l.ofImage && !verdict.IsCompose(l.Job) })
}

// retryRelease gives a failed service a new revision if it has routes or none of its app's releases serves, so that even an unchanged
// file makes a release, which is awaited. Other services are only started, so that a dead worker does not fail every deploy.
func (s *Set) retryRelease(ctx context.Context, client *api.Client, job, have *model.Job) {
	if have.Type != model.JobTypeService || have.Stop || !s.guarded() || s.options.compares {
		return
	}
	q := &api.Query{Namespace: have.Namespace}
	allocs, _, err := client.Jobs().Allocations(ctx, have.ID, false, q)
	if err != nil || standing.OfJob(have, allocs).Word != standing.Failed {
		return
	}
	list, _, _ := client.Apps().Releases(ctx, apps.NameOf(have), q) // files need not make an app
	if len(list) == 0 {
		return
	}
	if have.HasRoutes() || list[0].Status == apps.Failed && list[0].Serving == 0 {
		apps.SetRevision(job, strconv.FormatUint(have.JobModifyIndex, 10))
	}
}

// intent returns the release that a write of these steps makes, or nil if they make none.
func (s *Set) intent(steps []*Step) *apps.Intent {
	jobs := s.bundle.jobs
	if s.conversion != nil || len(jobs) == 0 || jobs[0].ofImage && jobs[0].Job.Type == model.JobTypeBatch {
		return nil
	}
	in := &apps.Intent{
		Namespace: jobs[0].Job.Namespace, App: apps.NameOf(jobs[0].Job), Reason: s.options.Reason,
		Guarded: s.guarded(), Supersede: true, Commands: map[string]string{},
	}
	for _, l := range jobs {
		if l.Job.Namespace != in.Namespace || l.Region != jobs[0].Region {
			return nil // an app has one namespace
		}
		if s.isGate(l.Job) {
			in.Gates = append(in.Gates, l.Job.ID)
		}
		if l.followsTags {
			in.LookUp = append(in.LookUp, l.Job.ID)
		}
	}
	changes := false
	for _, st := range steps {
		changes = changes || st.kind == "job" || st.kind == "variable" && !st.hidden
		if st.kind == kindDeploy {
			in.Deploy, changes = s.options.Deploy, true
		}
		if st.request != nil && st.Job.Type == model.JobTypeService {
			in.Commands[st.Job.ID] = apps.ReleaseCommand(st.Job)
		}
	}
	if !changes {
		return nil
	}
	return in
}

// isGate reports whether the job is a one-off service of the Compose project, or one of its services waits for the job to complete.
func (s *Set) isGate(job *model.Job) bool {
	awaits := func(d *model.Dependency) bool { return d.Job == job.ID && d.Condition == model.ConditionCompleted }
	isAwaited := slices.ContainsFunc(s.bundle.jobs, func(l *JobFile) bool {
		return verdict.IsCompose(l.Job) && slices.ContainsFunc(l.Job.DependsOn, awaits)
	})
	return isAwaited || verdict.IsCompose(job) && apps.RunsOnce(job)
}
