package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/standing"
)

// Start is "job start".
var Start = &base.Command{
	Name: "job start", Synopsis: "Start stopped jobs, or run finished ones again", Args: "JOB...", MinArgs: 1, MaxArgs: -1,
	Long: "Starts a stopped job again with the settings and counts that it had. A job that is complete or has failed is run again, " +
		"with all of its instances. A running job is left alone. The command follows each job like job run, and has the same exit codes.",
	Example: "steppe job start web\nsteppe job start -detach report backup",
	New:     func() base.Runner { return &start{} },
}

type start struct{ following }

func (s *start) Run(ctx context.Context, o *base.IO, args []string) error {
	jobs, err := namedJobs(ctx, o, args, true)
	if err != nil {
		return err
	}
	return s.each(ctx, o, jobs, startJob)
}

// namedJobs looks up all the jobs before any is changed. If prefixes is true, an id may be abbreviated.
func namedJobs(ctx context.Context, o *base.IO, ids []string, prefixes bool) ([]*model.Job, error) {
	var jobs []*model.Job
	seen := map[model.NamespacedID]bool{}
	for _, id := range ids {
		job, err := o.Job(ctx, id)
		if err == nil && job.ID != id && job.Meta[model.MetaServices] != id && !prefixes {
			err = notAnID(id, job)
		}
		if err != nil && len(ids) > 1 {
			o.Say("No job was changed.")
		}
		if err != nil {
			return nil, err
		}
		if key := (model.NamespacedID{ID: job.ID, Namespace: job.Namespace}); !seen[key] {
			seen[key] = true
			jobs = append(jobs, job)
		}
	}
	return jobs, nil
}

// notAnID returns the error for a name that matched a job without being its exact id.
func notAnID(name string, job *model.Job) error {
	if base.ServiceTask(job, name) != "" {
		return model.Errorf(model.CodeInvalid, "the service %q is a task of the job %q, whose services (%s) stop only together: name that job, or give -yes",
			name, job.ID, strings.Join(base.ComposeServices(job.Meta), ", "))
	}
	return model.Errorf(model.CodeInvalid, "no job %q; did you mean %q? Give the whole id, or -yes", name, job.ID)
}

// change modifies a job, and returns the registration to follow, or nil if there is none.
type change func(context.Context, *base.IO, *model.Job) (*api.Registered, error)

// each changes all jobs before it follows them, since one may wait for another.
func (f *following) each(ctx context.Context, o *base.IO, jobs []*model.Job, do change) error {
	var failures []error
	changed := make([]*api.Registered, len(jobs))
	for i, job := range jobs {
		out, err := do(ctx, o, job)
		if err != nil {
			failures = append(failures, fmt.Errorf("job %q: %w", job.ID, err))
		} else {
			changed[i] = out
		}
	}
	var exit error
	for i, out := range changed {
		if out == nil || ctx.Err() != nil {
			continue
		}
		err := f.end(ctx, o, out, jobs[i].ID, jobs[i].Namespace)
		if errors.As(err, new(*base.Exit)) {
			exit = err // already reported
		} else if err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	return exit
}

// startJob starts a stopped or finished job. A finished job is stopped first, so that the scheduler disregards its
// earlier allocations.
func startJob(ctx context.Context, o *base.IO, job *model.Job) (*api.Registered, error) {
	jobs := o.Client.Jobs()
	q := &api.Query{Namespace: job.Namespace}
	id := base.Clean(job.ID)
	if job.ParentID != "" {
		return nil, model.Errorf(model.CodeInvalid, "it is one launch of job %q: launch another with steppe job dispatch or steppe job periodic force",
			job.ParentID)
	}
	current, err := o.JobStanding(ctx, job.Namespace, job.ID)
	switch {
	case err != nil:
		return nil, err
	case job.Stop:
	case current.Word == standing.Complete || current.Word == standing.Failed:
	case current.Word == standing.Stopped:
		return nil, model.Errorf(model.CodeInvalid, "it has no instances: give it some with steppe job scale %s COUNT", id)
	default:
		o.Say("Job %q is not stopped, and is left alone. It is %s", id, base.Clean(current.String()))
		return nil, nil
	}
	// Do this for a stopped job too: the scheduler may not have processed its stop yet.
	stopped, err := jobs.Deregister(ctx, job.ID, false, false, q)
	if err == nil {
		err = decided(ctx, o, stopped.EvalID)
	}
	if err != nil {
		return nil, err
	}
	out, err := unstop(ctx, o, job)
	if err != nil {
		return nil, err
	}
	warn(o, out.Warnings)
	if job.IsTemplate() {
		job.Stop = false
		registered(o, job)
		return nil, nil
	}
	return out, nil
}

// unstop registers a stopped job again, with the text of the version that ran.
func unstop(ctx context.Context, o *base.IO, job *model.Job) (*api.Registered, error) {
	jobs := o.Client.Jobs()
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

// onlyStopped reports whether a version differs from the one before by its stop alone.
func onlyStopped(d *jobdiff.Job) bool {
	return d != nil &&
		!slices.ContainsFunc(d.Fields, func(f *jobdiff.Field) bool { return f.Type != jobdiff.None && f.Name != "Stop" }) &&
		!slices.ContainsFunc(d.Objects, func(o *jobdiff.Object) bool { return o.Type != jobdiff.None }) &&
		!slices.ContainsFunc(d.TaskGroups, func(g *jobdiff.TaskGroup) bool { return g.Type != jobdiff.None })
}

// decided waits until the scheduler has dealt with an evaluation.
func decided(ctx context.Context, o *base.IO, evalID string) error {
	for q := (&api.Query{Wait: followWait}); evalID != ""; {
		e, meta, err := o.Client.Evaluations().Get(ctx, evalID, q)
		if err != nil || e.Terminal() {
			return err
		}
		q.Index = meta.Index
	}
	return nil
}
