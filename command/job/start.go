package job

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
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
	shares, err := region.Shares(ctx, o, jobs, false, acl.SubmitJob, acl.RegisterJob)
	if err != nil {
		return err
	}
	return region.Each(ctx, shares, func(in *region.Share) error { return s.each(ctx, in.IO, in.Jobs, startJob) })
}

// namedJobs looks up all the jobs before any is changed. If prefixes is true, an id may be abbreviated.
func namedJobs(ctx context.Context, o *base.IO, ids []string, prefixes bool) ([]*model.Job, error) {
	var jobs []*model.Job
	seen := map[model.NamespacedID]bool{}
	for _, id := range ids {
		job, err := region.Job(ctx, o, id)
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

// each changes all jobs before it shows the progress of any, because one job may wait for another.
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

// startJob starts a stopped or finished job.
func startJob(ctx context.Context, o *base.IO, job *model.Job) (*api.Registered, error) {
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
	out, err := apply.StartAgain(ctx, o.Client, job)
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
