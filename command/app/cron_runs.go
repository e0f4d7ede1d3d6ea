package app

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/alloc"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
)

// namedCron finds the cron job of the arguments APP [NAME]. An app's only one needs no name.
func namedCron(ctx context.Context, o *base.IO, args []string) (*apps.CronStatus, error) {
	crons, _, err := o.Client.Apps().Crons(ctx, args[0], nil)
	if err != nil {
		return nil, err
	}
	found := seq.Select(crons, func(c apps.CronStatus) bool { return len(args) == 1 || c.Name == args[1] || c.Job == args[1] })
	switch {
	case len(crons) == 0:
		return nil, model.Errorf(model.CodeNotFound, "%q has no cron job: see steppe cron add -help", args[0])
	case len(found) != 1:
		names := seq.Map(crons, func(c apps.CronStatus) string { return c.Name })
		return nil, model.Errorf(model.CodeInvalid, "name one of the cron jobs of %q: %s", args[0], strings.Join(names, ", "))
	}
	return &found[0], nil
}

// runStatus leaves out the run's last lines, which the commands print anyway.
func runStatus(run apps.CronRun) string {
	cause, _ := standing.CutOutput(run.Cause)
	return base.Clean(standing.Standing{Word: run.Status, Cause: cause}.String())
}

var cronRun = &base.Command{
	Name: "cron run", Synopsis: "Run one of an app's cron jobs now", Args: "APP [NAME]", MinArgs: 1, MaxArgs: 2,
	Long: "Prints the run's output, and fails if the run does. It does not change the schedule, and Ctrl-C does not end the run. " +
		"An app's only cron job needs no NAME.",
	Example: "steppe cron run shop\nsteppe cron run -detach shop report",
	New:     func() base.Runner { return &cronRunning{} },
}

type cronRunning struct{ force, detach bool }

func (r *cronRunning) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&r.force, "force", false, "Begin although the last run goes on.")
	fs.BoolVar(&r.detach, "detach", false, "Return at once. steppe cron logs shows the output.")
}

func (r *cronRunning) Run(ctx context.Context, o *base.IO, args []string) error {
	c, err := namedCron(ctx, o, args)
	if err != nil {
		return err
	}
	namespace := o.Client.Config().Namespace
	for _, run := range c.Runs {
		if run.EndTime == 0 && !r.force {
			return model.Errorf(model.CodeConflict, "the run of %s is still %s: wait for it, end it with steppe job stop %s, or give -force",
				base.Ago(run.StartTime), run.Status, base.InNamespace(namespace, run.Job))
		}
	}
	launched, err := launchRun(ctx, o, c)
	if err != nil {
		return err
	}
	o.JobResult(launched.JobID, namespace, launched.EvalID)
	if r.detach {
		o.Say("Cron job %s has begun. For its output: steppe cron logs -f %s %[1]s", base.Clean(c.Name), base.InNamespace(namespace, args[0]))
		return nil
	}
	run, err := followRun(ctx, o, args[0], launched.JobID)
	if err != nil {
		return err
	}
	if run.Status != standing.Complete {
		return fmt.Errorf("cron job %s: %s", c.Name, runStatus(run))
	}
	o.Say("Cron job %s is complete.", base.Clean(c.Name))
	return nil
}

// launchRun begins a run now. Runs are named by their second, so it waits for the next if this one is taken.
func launchRun(ctx context.Context, o *base.IO, c *apps.CronStatus) (*api.Launched, error) {
	launched, err := o.Client.Jobs().PeriodicForce(ctx, c.Job, nil)
	if model.CodeOf(err) == model.CodeConflict && wake.Sleep(ctx, time.Second) {
		return o.Client.Jobs().PeriodicForce(ctx, c.Job, nil)
	}
	return launched, err
}

// followRun prints a run's output until it has ended.
func followRun(ctx context.Context, o *base.IO, app, job string) (apps.CronRun, error) {
	read := func(ctx context.Context, q *api.Query) (apps.CronRun, api.Meta, error) {
		crons, meta, err := o.Client.Apps().Crons(ctx, app, q)
		for _, c := range crons {
			if i := slices.IndexFunc(c.Runs, func(run apps.CronRun) bool { return run.Job == job }); i >= 0 {
				return c.Runs[i], meta, nil
			}
		}
		return apps.CronRun{}, meta, cmp.Or[error](err, model.Errorf(model.CodeNotFound, "the run is no longer listed: see steppe job status %s", job))
	}
	// The logs say that a run has no node yet, which is news only after a while.
	soon, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, _ = base.Watch(o, api.Query{}, read).Until(soon, func(run apps.CronRun) bool { return run.Status != model.JobStatusPending })
	if err := alloc.PrintLogs(ctx, o, job, true); err != nil {
		return apps.CronRun{}, err
	}
	return base.Watch(o, api.Query{}, read).Until(ctx, func(run apps.CronRun) bool { return run.EndTime != 0 })
}

var cronLogs = &base.Command{
	Name: "cron logs", Synopsis: "Print the output of a cron job's last run", Args: "APP [NAME]", MinArgs: 1, MaxArgs: 2,
	Long:    "An app's only cron job needs no NAME. To search older runs, use steppe logs -since 7d with the job that steppe cron list names.",
	Example: "steppe cron logs shop\nsteppe cron logs -all shop report",
	New:     func() base.Runner { return &cronLogging{} },
}

type cronLogging struct{ follow, all bool }

func (l *cronLogging) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&l.follow, "f", false, "Keep printing until the run has ended.")
	fs.BoolVar(&l.all, "all", false, fmt.Sprintf("Print the last %d runs.", apps.KeptRuns))
}

func (l *cronLogging) Run(ctx context.Context, o *base.IO, args []string) error {
	c, err := namedCron(ctx, o, args)
	if err != nil {
		return err
	}
	if len(c.Runs) == 0 {
		return model.Errorf(model.CodeNotFound, "cron job %s has no run yet. To run it now: steppe cron run %s %[1]s",
			c.Name, base.InNamespace(o.Client.Config().Namespace, args[0]))
	}
	if !l.all {
		c.Runs = c.Runs[:1]
	}
	for _, run := range slices.Backward(c.Runs) {
		o.Say("==> the run of %s, %s", base.Time(time.Unix(0, run.StartTime)), runStatus(run))
		if follows := l.follow && run.EndTime == 0; follows || run.AllocID != "" {
			err = errors.Join(err, alloc.PrintLogs(ctx, o, run.Job, follows))
		}
	}
	return err
}
