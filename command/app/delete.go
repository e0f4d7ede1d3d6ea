package app

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model/apps"
)

// VerbCommands returns the commands that act on an app as a whole, or on its cron runs.
func VerbCommands() []*base.Command {
	return []*base.Command{deleteCommand, exportCommand, filesCommand, cronRun, cronLogs}
}

var deleteCommand = &base.Command{
	Name: "app delete", Synopsis: "Move an app to the trash, with its databases and volumes", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long: "Lists what goes and what stays, and asks. Databases and volumes that another app uses stay. " +
		"For seven days, steppe undo app APP brings all of it back, except the data of previews.",
	Example: "steppe app delete shop\nsteppe app delete -dry-run -keep-data shop",
	New:     func() base.Runner { return &deleting{} }, StopsSlowly: true,
}

type deleting struct{ keepData, dryRun, yes, detach bool }

func (d *deleting) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&d.keepData, "keep-data", false, "Leave its databases and volumes.")
	fs.BoolVar(&d.dryRun, "dry-run", false, "Only list what would go and stay.")
	fs.BoolVar(&d.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&d.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (d *deleting) Run(ctx context.Context, o *base.IO, args []string) error {
	plan, err := o.Client.Apps().Delete(ctx, args[0], &apps.Removal{KeepData: d.keepData, DryRun: true}, nil)
	if err != nil {
		return err
	}
	o.Result("Plans", plan)
	listBelongings(o, "This goes:", plan.Goes)
	listBelongings(o, "This stays:", plan.Stays)
	if d.dryRun {
		o.Say("Nothing was changed: this is a dry run.")
		return nil
	}
	if !d.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	if plan, err = o.Client.Apps().Delete(ctx, args[0], &apps.Removal{KeepData: d.keepData, Expect: plan.Expect}, nil); err != nil {
		return err
	}
	return follow.Operation(ctx, o, plan.Operation, d.detach)
}

func listBelongings(o *base.IO, title string, list []apps.Belonging) {
	if len(list) > 0 {
		o.Say("%s", title)
	}
	for _, b := range list {
		if b.Note != "" {
			b.Name += " (" + b.Note + ")"
		}
		o.Say("  %-10s  %s", base.Clean(b.Kind), base.Clean(b.Name))
	}
}
