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
	Long: "The canaries of the job's newest deployment replace instances of the old version, " +
		"and then the remaining instances are updated. All canaries must be healthy.",
	Example: "steppe job promote web\nsteppe job promote -group api web",
	New:     func() base.Runner { return &promote{find: newest} },
}

// newest returns the newest deployment of the job that is named.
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
	Long: "Ends the job's newest deployment, so that no further instances are replaced. " +
		"Canaries are stopped, and a job with auto_revert goes back to its newest stable version.",
	Example: "steppe job fail web",
	New:     func() base.Runner { return &change{find: newest, do: failed} },
}

// JobPause is "job pause".
var JobPause = &base.Command{
	Name: "job pause", Synopsis: "Pause a job's deployment", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long: "No further instances are updated until you resume the deployment, and its deadline is suspended. Running instances keep running. " +
		"One that is lost in the meantime is replaced with the version that it had.",
	Example: "steppe job pause web",
	New:     func() base.Runner { return &change{find: newest, do: paused} },
}

// JobResume is "job resume".
var JobResume = &base.Command{
	Name: "job resume", Synopsis: "Resume a job's paused deployment", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "The deployment continues where it stopped, and its progress deadlines start over.",
	Example: "steppe job resume web",
	New:     func() base.Runner { return &change{find: newest, do: resumed} },
}
