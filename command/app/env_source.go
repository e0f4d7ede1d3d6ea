package app

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
)

var envSource = &base.Command{
	Name: "env source", Synopsis: "Keep an app's variables in step with your own store of secrets",
	Args: "APP [COMMAND [ARG...]]", MinArgs: 1, MaxArgs: -1, Verbatim: 2,
	Long: "Runs the command now and then at an interval, as the cron job " + apps.EnvSourceName + ", with the app's identity and variables. " +
		"It must print an env file or a flat JSON object. Its values become secrets of the app, and changes become one release. " +
		"A run that fails or prints nothing changes nothing, and raises an alert. Without a COMMAND, it shows the app's source.",
	Example: "steppe env source shop -image example/sops -every 5m -- sops -d --output-type json /config/prod.env\n" +
		"steppe env source shop\nsteppe env source -off shop",
	New: func() base.Runner { return &envSourcing{} },
}

type envSourcing struct {
	source      apps.EnvSource
	every       time.Duration
	off, detach bool
}

func (e *envSourcing) Flags(fs *flag.FlagSet) {
	fs.StringVar(&e.source.Image, "image", "", "The `image` that has the command. Default: the app's own.")
	fs.DurationVar(&e.every, "every", 5*time.Minute, "The `interval` between runs.")
	fs.StringVar(&e.source.Audience, "audience", "", "Give the command a token for this `audience`, in NOMAD_TOKEN_source.")
	fs.BoolVar(&e.off, "off", false, "Delete the source. The variables keep their values, and can be set by hand again.")
	fs.BoolVar(&e.detach, "detach", false, "Return once the first run has begun.")
}

func (e *envSourcing) Run(ctx context.Context, o *base.IO, args []string) error {
	app, command := args[0], args[1:]
	switch {
	case e.off && len(command) > 0, len(command) == 0 && e.source != apps.EnvSource{}:
		return model.Errorf(model.CodeInvalid, "give either a COMMAND with its options, or -off")
	case e.off:
		if _, err := findEnvSource(ctx, o, app); err != nil {
			return err
		}
		return (&changing{change: apps.Change{RemoveCron: apps.EnvSourceName}}).send(ctx, o, app)
	case len(command) == 0:
		return showEnvSource(ctx, o, app)
	}
	schedule, err := apps.ScheduleEvery(e.every)
	if err != nil {
		return err
	}
	cron := &apps.Cron{Name: apps.EnvSourceName, Schedule: schedule, Command: commandOf(command), Timeout: apps.EnvSourceTimeout, Source: &e.source}
	if err := (&changing{change: apps.Change{AddCron: cron}}).send(ctx, o, app); err != nil {
		return err
	}
	return e.runFirst(ctx, o, app)
}

// runFirst follows a run, and the release that it makes.
func (e *envSourcing) runFirst(ctx context.Context, o *base.IO, app string) error {
	c, err := findEnvSource(ctx, o, app)
	if err != nil {
		return err
	}
	before, _, err := o.Client.Apps().Releases(ctx, app, nil)
	if err != nil {
		return err
	}
	launched, err := launchRun(ctx, o, c)
	if err != nil || e.detach {
		return err
	}
	run, err := followRun(ctx, o, app, launched.JobID)
	if err != nil {
		return err
	}
	if run.Status != standing.Complete {
		return fmt.Errorf("the env source has %s. It is tried every %s, until you replace it or give -off", runStatus(run), model.FormatDuration(e.every))
	}
	after, _, err := o.Client.Apps().Releases(ctx, app, nil)
	if err != nil || newestNumber(after) == newestNumber(before) {
		return err
	}
	return follow.Release(ctx, o, slices.MaxFunc(after, func(a, b *apps.Release) int { return a.Number - b.Number }))
}

func newestNumber(releases []*apps.Release) (number int) {
	for _, r := range releases {
		number = max(number, r.Number)
	}
	return number
}

func findEnvSource(ctx context.Context, o *base.IO, app string) (*apps.CronStatus, error) {
	crons, _, err := o.Client.Apps().Crons(ctx, app, nil)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(crons, func(c apps.CronStatus) bool { return c.Source != nil })
	if i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "%q has no env source: see steppe env source -help", app)
	}
	return &crons[i], nil
}

func showEnvSource(ctx context.Context, o *base.IO, app string) error {
	c, err := findEnvSource(ctx, o, app)
	if err != nil {
		return err
	}
	last := "-"
	if len(c.Runs) > 0 {
		last = base.Ago(c.Runs[0].StartTime) + ", " + runStatus(c.Runs[0])
	}
	every := model.FormatDuration(apps.IntervalOf(c.Schedule))
	o.Table([]string{"Image", "Command", "Every", "Last Run"}, [][]string{{cmp.Or(c.Source.Image, "the app's"), strings.Join(c.Command, " "), every, last}})
	return nil
}
