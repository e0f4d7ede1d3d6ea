package db

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

func (r *restoring) timeFlags(fs *flag.FlagSet) {
	fs.Func("at", "Restore PostgreSQL to this `time` from its backups and log: '2026-12-29 11:59:30', 11:59:30, 90m.", func(text string) error {
		at, err := when.Parse(text, time.Now())
		r.past.At = max(at.UnixNano(), 1)
		return err
	})
	fs.StringVar(&r.past.Before, "before", "", "Like -at, for the moment before a `release` began: v12, or APP/v12.")
	fs.StringVar(&r.past.Name, "name", "", "With -at, the `name` of the new database. Default: DB and the time.")
	fs.BoolVar(&r.past.Replace, "replace", false, "With -at, take the database itself back, instead of making a new one.")
}

// toInstant restores a database from its backups and log.
func (r *restoring) toInstant(ctx context.Context, o *base.IO, args []string) error {
	switch {
	case r.past.At == 0 && r.past.Before == "":
		return model.Errorf(model.CodeInvalid, "-name and -replace go only with -at or -before")
	case len(args) > 1 || r.undo || r.discard || r.all || r.asOwner:
		return model.Errorf(model.CodeInvalid, "-at and -before take no dump, and none of its options")
	}
	r.past.DryRun = true
	plan, err := o.Client.Apps().RestoreDatabaseAt(ctx, args[0], &r.past, nil)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("The new database %s gets the data that %s had at %s", base.Clean(plan.Name), args[0], instant(plan.At))
	if r.past.Replace {
		what = fmt.Sprintf("%s goes back to %s, and its present data is set aside. It restarts", args[0], instant(plan.At))
	}
	o.Say("%s, with the backup of %s and the log since.", what, instant(plan.BackupAt))
	for _, text := range plan.Warnings {
		o.Say("%s %s", o.Paint(base.Red, "Warning:"), base.Clean(text))
	}
	if r.past.Replace && !r.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	r.past.DryRun = false
	if plan, err = o.Client.Apps().RestoreDatabaseAt(ctx, args[0], &r.past, nil); err != nil {
		return err
	}
	if plan.Operation == nil { // the cluster is on hold, so no server starts
		o.Say("The restore has begun: see steppe backup status.")
		return nil
	}
	return follow.Operation(ctx, o, plan.Operation, r.detach)
}

func instant(at int64) string { return base.Time(time.Unix(0, at)) }

// windowColumn shows the newest span, in whole seconds that lie within it.
func windowColumn(all []backup.Window) string {
	if len(all) == 0 {
		return "-"
	}
	last := all[len(all)-1]
	text := instant(min(last.From+int64(time.Second)-1, last.To)) + " to " + instant(last.To)
	if len(all) > 1 {
		text += fmt.Sprintf(", and %d earlier", len(all)-1)
	}
	return text
}

var verify = &base.Command{
	Name: "db verify", Synopsis: "Restore a PostgreSQL database's newest backup as a trial", Args: "DB", MinArgs: 1, MaxArgs: 1, StopsSlowly: true,
	Long: "Restores the backup and its log into a database without a network, checks all tables and indexes, records the outcome, and erases the copy. " +
		"Steppe does this by itself as often as it verifies backups.",
	Example: "steppe db verify shop-db",
	New:     func() base.Runner { return &verifying{} },
}

type verifying struct{ detach bool }

func (v *verifying) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&v.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (v *verifying) Run(ctx context.Context, o *base.IO, args []string) error {
	op, err := o.Client.Apps().VerifyDatabase(ctx, args[0], nil)
	if err != nil {
		return err
	}
	return follow.Operation(ctx, o, op, v.detach)
}

// sayChecked names a database's last trial restore if that has passed. A warning names one that has failed.
func sayChecked(o *base.IO, d *apps.Database) {
	if d.Check != nil && d.Check.Problem == "" {
		o.Say("%s passed a trial restore at %s.", base.Clean(d.Name), instant(d.Check.At))
	}
}
