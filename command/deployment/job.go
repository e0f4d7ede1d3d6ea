package deployment

import (
	"context"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// JobPromote is "job promote".
var JobPromote = &base.Command{
	Name: "job promote", Synopsis: "Promote a job's canaries", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "The canaries of the job's newest deployment take the places of instances of the old version, and the rest is updated. All canaries must be healthy.",
	Example: "steppe job promote web\nsteppe job promote -group api web",
	New:     func() base.Runner { return &promote{find: newest} },
}

// newest is the newest deployment of the job that is named.
func newest(ctx context.Context, o *base.IO, name string) (*model.Deployment, error) {
	job, err := o.Job(ctx, name)
	if err != nil {
		return nil, err
	}
	d, _, err := o.Client.Jobs().Deployment(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err == nil && d == nil {
		err = model.Errorf(model.CodeNotFound, "job %q has no deployment", job.ID)
	}
	return d, err
}

// JobFail is "job fail".
var JobFail = &base.Command{
	Name: "job fail", Synopsis: "Fail a job's deployment", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "The job's newest deployment ends: nothing more is updated, canaries are stopped, and a job with auto_revert goes back to its newest stable version.",
	Example: "steppe job fail web",
	New:     func() base.Runner { return &change{find: newest, do: failed} },
}

// JobPause is "job pause".
var JobPause = &base.Command{
	Name: "job pause", Synopsis: "Pause a job's deployment", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "Nothing more is updated until it is resumed, and no deadline runs. What runs goes on; what is lost meanwhile is replaced by instances of its own version.",
	Example: "steppe job pause web",
	New:     func() base.Runner { return &change{find: newest, do: paused} },
}

// JobResume is "job resume".
var JobResume = &base.Command{
	Name: "job resume", Synopsis: "Have a job's paused deployment go on", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "It goes on where it was, with its progress deadlines anew.",
	Example: "steppe job resume web",
	New:     func() base.Runner { return &change{find: newest, do: resumed} },
}
