package app

import (
	"context"
	"flag"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/apps"
)

var cronAdd = &base.Command{
	Name: "cron add", Synopsis: "Run a command on a schedule, in an app's live release",
	Args: "APP SCHEDULE COMMAND [ARG...]", MinArgs: 3, MaxArgs: -1, Verbatim: 3,
	Long: "The command runs in a container of its own, with the image, variables and network access of the app's main service, or of APP/SERVICE. " +
		"A COMMAND with spaces and without further arguments is run by /bin/sh. " +
		"A run is not retried, and none begins while the last one goes on or the service is stopped.",
	Example: "steppe cron add shop '0 3 * * *' -- python manage.py cleanup\nsteppe cron add -name report -time-zone Europe/Berlin shop @daily ./report",
	New:     func() base.Runner { return &cronAdding{} },
}

type cronAdding struct{ cron apps.Cron }

func (c *cronAdding) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.cron.Name, "name", "", "The cron job's `name`. It replaces one of that name. Default: a number.")
	fs.StringVar(&c.cron.TimeZone, "time-zone", "", "The `zone` of the schedule. Default: UTC.")
	fs.DurationVar(&c.cron.Timeout, "timeout", 0, "End a run after this `duration`, and count it as failed. Default: no limit.")
}

func (c *cronAdding) Run(ctx context.Context, o *base.IO, args []string) error {
	c.cron.Schedule, c.cron.Command = args[1], commandOf(args[2:])
	return (&changing{change: apps.Change{AddCron: &c.cron}}).send(ctx, o, args[0])
}

// commandOf has a shell run a single word with spaces.
func commandOf(words []string) []string {
	if len(words) == 1 && strings.Contains(words[0], " ") {
		return []string{"/bin/sh", "-c", words[0]}
	}
	return words
}

var cronDelete = &base.Command{
	Name: "cron delete", Synopsis: "Delete one of an app's cron jobs", Args: "APP NAME", MinArgs: 2, MaxArgs: 2,
	Long:    "A run that has begun goes on to its end.",
	Example: "steppe cron delete shop report",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		return (&changing{change: apps.Change{RemoveCron: args[1]}}).send(ctx, o, args[0])
	}),
}

var cronList = &base.Command{
	Name: "cron list", Synopsis: "List an app's cron jobs", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long:    "Shows when each runs next, and how its last run has ended. steppe cron logs prints the output.",
	Example: "steppe cron list shop",
	New:     base.WithData(listCrons),
}

func listCrons(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	crons, _, err := o.Client.Apps().Crons(ctx, args[0], nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, append([]apps.CronStatus{}, crons...)); done {
		return err
	}
	rows := base.Rows(crons, func(c apps.CronStatus) []string {
		next, last := "-", "-"
		if c.Stopped {
			c.Schedule += " (stopped)"
		}
		if len(c.Next) > 0 {
			next = "in " + base.Age(time.Until(time.Unix(0, c.Next[0])))
		}
		if len(c.Runs) > 0 {
			last = base.Ago(c.Runs[0].StartTime) + ", " + runStatus(c.Runs[0])
		}
		return []string{c.Name, c.Schedule, c.TimeZone, base.Dash(c.Service), c.Job, strings.Join(c.Command, " "), next, last}
	})
	header := []string{"Name", "Schedule", "Time Zone", "Service", "Job", "Command", "Next Run", "Last Run"}
	o.TableOr("No cron jobs. To add one: steppe cron add APP SCHEDULE COMMAND", header, rows)
	return nil
}
