package follow

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// usersPause is the time between two looks at the instances that use a volume.
	usersPause = 250 * time.Millisecond
	// startPatience is how long their tasks may take to start. Once they run, verdict.Patience holds.
	startPatience = time.Minute
	// startQuiet is how long the command waits before it says that it is waiting. It is also the interval for checking whether
	// a job has been stopped.
	startQuiet = 5 * time.Second
)

// UsersOf returns the service jobs with an instance that uses a volume and is meant to run.
func UsersOf(ctx context.Context, o *base.IO, v *model.HostVolume) (jobs []string, err error) {
	if v, _, err = o.Client.Volumes().Get(ctx, v.ID, &api.Query{Namespace: v.Namespace}); err != nil {
		return nil, err
	}
	for _, a := range v.Allocations {
		if a.DesiredStatus == model.DesiredRun && a.JobType == model.JobTypeService {
			seq.AddOnce(&jobs, a.JobID)
		}
	}
	return jobs, nil
}

// ServicesOn filters the given jobs down to the service jobs that should be running on a volume. It returns none if the token
// may not read jobs.
func ServicesOn(ctx context.Context, o *base.IO, v *model.HostVolume, jobs []string) (out []string) {
	for _, id := range jobs {
		job, _, err := o.Client.Jobs().Get(ctx, id, &api.Query{Namespace: v.Namespace})
		if err != nil || job.Stop || job.Type != model.JobTypeService {
			continue
		}
		index := max(model.AllocIndex(v.Name), 0)
		for _, g := range job.TaskGroups {
			for _, r := range g.VolumeRequests() {
				if index < g.Count && r.SourceFor(index) == v.Name {
					out = append(out, id)
				}
			}
		}
	}
	return out
}

// Users waits until an instance of each job serves on a volume that has moved, or has got other data.
func Users(ctx context.Context, o *base.IO, v *model.HostVolume, jobs []string) error {
	return UsersSince(ctx, o, v, jobs, time.Time{})
}

// UsersSince is Users for tasks that restart in place. A report is outdated unless a task has started after since, by its node's clock.
func UsersSince(ctx context.Context, o *base.IO, v *model.HostVolume, jobs []string, since time.Time) error {
	for _, job := range jobs {
		if err := awaitUser(ctx, o, v, job, since); err != nil {
			return err
		}
	}
	return nil
}

func awaitUser(ctx context.Context, o *base.IO, v *model.HostVolume, job string, since time.Time) error {
	name, began := base.Clean(job), time.Now()
	looked := began
	reads := base.Poll(o, usersPause, func(ctx context.Context) (*model.Allocation, error) { return userOn(ctx, o, v, job) })
	for {
		a, err := reads.Next(ctx)
		if err != nil {
			return err
		}
		patience, cause := startPatience, "it has no instance there"
		if a != nil {
			serving := verdict.Reported(a)
			isNews := seq.Any(maps.Values(a.TaskStates), func(t *model.TaskState) bool { return t.StartedAt.After(since) })
			if serving.Reaches(verdict.Passing) && isNews {
				o.Say("%s", o.Paint(base.Green, "Job "+name+" runs on node "+base.Clean(a.NodeName)))
				return nil
			}
			cause = cmp.Or(serving.Cause(), "it has not started again")
			if serving.Reaches(verdict.Started) {
				patience += verdict.Patience(a)
			}
		}
		if time.Since(began) > patience {
			return &base.Exit{Code: base.ExitError, Text: fmt.Sprintf("The data of volume %s is in place, but job %s does not serve yet: %s. "+
				"See: steppe explain %s", base.Clean(v.Name), name, base.Clean(cause), base.InNamespace(v.Namespace, job))}
		}
		if time.Since(looked) < startQuiet {
			continue
		}
		if now, _, err := o.Client.Jobs().Get(ctx, job, &api.Query{Namespace: v.Namespace}); err == nil && now.Stop || model.CodeOf(err) == model.CodeNotFound {
			o.Say("Job %s has been stopped", name)
			return nil
		}
		if looked.Equal(began) {
			o.Say("Waiting for job %s to start. To see why it waits: steppe explain %[1]s", name)
		}
		looked = time.Now()
	}
}

// userOn returns the newest instance of a job that uses a volume and is meant to run, or nil.
func userOn(ctx context.Context, o *base.IO, v *model.HostVolume, job string) (*model.Allocation, error) {
	v, _, err := o.Client.Volumes().Get(ctx, v.ID, &api.Query{Namespace: v.Namespace})
	if err != nil {
		return nil, err
	}
	var newest *model.AllocListStub
	for _, a := range v.Allocations {
		if a.JobID == job && a.DesiredStatus == model.DesiredRun && (newest == nil || a.CreateIndex > newest.CreateIndex) {
			newest = a
		}
	}
	if newest == nil {
		return nil, nil
	}
	a, _, err := o.Client.Allocations().Get(ctx, newest.ID, &api.Query{Namespace: v.Namespace})
	return a, err
}
