package db

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model/apps"
)

var remove = &base.Command{
	Name: "db delete", Synopsis: "Move a database to the trash, with its data and its password", Args: "DB", MinArgs: 1, MaxArgs: 1,
	Long: "Refuses while apps are attached, unless you give -detach-apps. The data stays on its node for as long as the trash keeps it, " +
		"and steppe undo job DB brings the database back.",
	Example: "steppe db delete shop-db\nsteppe db delete -detach-apps shop-cache",
	New:     func() base.Runner { return &deleting{} }, StopsSlowly: true,
}

type deleting struct {
	request apps.Deletion
	noWait  bool
}

func (d *deleting) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&d.request.DetachApps, "detach-apps", false, "First release its apps without its URL. If such a release fails, the database stays.")
	fs.BoolVar(&d.request.Force, "force", false, "With -detach-apps: replace the apps' instances even if they have data in no named volume.")
	fs.BoolVar(&d.noWait, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (d *deleting) Run(ctx context.Context, o *base.IO, args []string) error {
	op, err := o.Client.Apps().DeleteDatabase(ctx, args[0], d.request, nil)
	if err != nil {
		return err
	}
	return follow.Operation(ctx, o, op, d.noWait)
}
