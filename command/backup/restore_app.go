package backup

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	following "github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model/backup"
)

var appRestoreCommand = &base.Command{
	Name: "app restore", Synopsis: "Take an app's databases, volumes and release back to the time of a backup", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long: "Takes the newest backup that has all of the app's data, shows the plan, and asks. The data that is replaced is set aside.\n" +
		"If other code or variables were live then, the app stops for the restore, and starts with those, as after steppe rollback. " +
		"Data that another app uses too needs -shared or -keep. Until the data is swapped, Ctrl-C cancels the restore.",
	Example: "steppe app restore shop\nsteppe app restore shop -at '2026-12-24 18:00'\nsteppe app restore shop -keep shop-cache -keep-release",
	New:     func() base.Runner { return &appRestore{} }, StopsSlowly: true,
}

type appRestore struct {
	request             backup.AppRestoreRequest
	at                  source.Moment
	node                string
	dryRun, yes, detach bool
}

func (r *appRestore) Flags(fs *flag.FlagSet) {
	r.at.Flag(fs)
	fs.Var((*base.Strings)(&r.request.Keep), "keep", "Leave the database or volume of this `name` or path as it is. May be repeated.")
	fs.BoolVar(&r.request.KeepRelease, "keep-release", false, "Leave the code and the variables as they are.")
	fs.BoolVar(&r.request.Shared, "shared", false, "Also restore the databases and volumes that other apps use.")
	fs.StringVar(&r.node, "node", "", "The `node` that gets the volumes whose own node is lost.")
	fs.BoolVar(&r.dryRun, "dry-run", false, "Only show the plan.")
	fs.BoolVar(&r.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&r.detach, "detach", false, "Return at once. steppe operation status APP shows the progress.")
}

func (r *appRestore) Run(ctx context.Context, o *base.IO, args []string) error {
	r.request.PointID, r.request.At, r.request.DryRun = r.at.RunID, until(r.at), true
	if r.node != "" {
		n, err := o.Node(ctx, r.node)
		if err != nil {
			return err
		}
		r.request.NodeID = n.ID
	}
	plan, err := o.Client.Apps().Restore(ctx, args[0], &r.request, nil)
	if err != nil {
		return err
	}
	o.Result("Plans", plan)
	explainAppRestore(o, plan)
	if r.dryRun {
		o.Say("Nothing was changed: this is a dry run.")
		return nil
	}
	if !r.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	warned := plan.Warnings
	r.request.Expect, r.request.DryRun = plan.Expect, false
	asking, stop := outlast(ctx)
	defer stop()
	if plan, err = o.Client.Apps().Restore(asking, args[0], &r.request, nil); err != nil {
		return err
	}
	return following.Operation(ctx, o, plan.Operation, r.detach, warned...)
}

func explainAppRestore(o *base.IO, plan *backup.AppRestorePlan) {
	for _, p := range plan.Volumes {
		p.Replaces = false // it is said once for all of them
		new(restore).explain(o, &p)
	}
	o.Say("The present data is set aside, and what uses it is restarted. This command can bring it back only from a backup: steppe backup run makes one.")
	for _, note := range plan.Notes {
		o.Say("%s", base.Clean(note))
	}
	for _, w := range plan.Warnings {
		o.Say("Warning: %s", base.Clean(w))
	}
}
