package job

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/restart"
	"github.com/steppe-project/steppe/model/standing"
)

// AppRestart is "app restart".
var AppRestart = &base.Command{
	Name: "app restart", Synopsis: "Restart an app's processes, one instance after the other", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long:    "Does for each of the app's running processes what job restart does. Its databases are left alone, and no release is made.",
	Example: "steppe app restart shop",
	New:     func() base.Runner { return &appRestart{} }, StopsSlowly: true,
}

// AppStop is "app stop".
var AppStop = &base.Command{
	Name: "app stop", Synopsis: "Stop an app's processes", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long:    "Stops the app's processes and cron jobs until app start or the next deploy. Its settings and data stay, and its databases run on.",
	Example: "steppe app stop shop",
	New:     func() base.Runner { return &appStop{} },
}

// AppStart is "app start".
var AppStart = &base.Command{
	Name: "app start", Synopsis: "Start a stopped app", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long:    "Starts the app's stopped processes with the code, settings and counts that they had.",
	Example: "steppe app start shop",
	New:     func() base.Runner { return &appStart{} },
}

type appRestart struct{ detach bool }

func (r *appRestart) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&r.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (r *appRestart) Run(ctx context.Context, o *base.IO, args []string) error {
	plan, err := o.Client.Apps().Restart(ctx, args[0], &restart.Request{}, nil)
	if err != nil {
		return err
	}
	announce(o, plan)
	if err := follow.Operation(ctx, o, plan.Operation, r.detach); err != nil || r.detach {
		return err
	}
	return conclude(o, fmt.Sprintf("App %q", args[0]), plan)
}

type appStop struct{ following }

func (s *appStop) Run(ctx context.Context, o *base.IO, args []string) error {
	// A migration that has ended is left alone, or starting the app would run it again.
	ids, err := processJobs(ctx, o, args[0], func(job standing.JobRow) bool {
		hasRun := job.Type == model.JobTypeBatch && (job.Standing.Word == standing.Complete || job.Standing.Word == standing.Failed)
		return !job.Stop && !hasRun
	})
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		o.Say("App %q has nothing that runs.", base.Clean(args[0]))
		return nil
	}
	return (&stop{following: s.following}).Run(ctx, o, ids)
}

type appStart struct{ following }

func (s *appStart) Run(ctx context.Context, o *base.IO, args []string) error {
	ids, err := processJobs(ctx, o, args[0], func(job standing.JobRow) bool { return job.Stop })
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		o.Say("App %q has nothing that is stopped.", base.Clean(args[0]))
		return nil
	}
	return (&start{following: s.following}).Run(ctx, o, ids)
}

// processJobs returns the IDs of those jobs of an app's processes that choose accepts.
func processJobs(ctx context.Context, o *base.IO, app string, choose func(standing.JobRow) bool) (ids []string, err error) {
	status, _, err := o.Client.Apps().Status(ctx, app, nil)
	if err != nil {
		return nil, err
	}
	for _, process := range status.Processes {
		if choose(process.Job) && !slices.Contains(ids, process.Job.ID) {
			ids = append(ids, process.Job.ID)
		}
	}
	return ids, nil
}
