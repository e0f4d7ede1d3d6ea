package db

import (
	"cmp"
	"context"
	"flag"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

var switchOver = &base.Command{
	Name: "db switch", Synopsis: "Make a database's replica its primary", Args: "DB", MinArgs: 1, MaxArgs: 1, StopsSlowly: true,
	Long: "Shuts the primary down, promotes the replica, and lets the former primary follow it. No commit is lost, and apps must connect again. " +
		"It first names the unlogged tables and logical slots, which a replica lacks, and asks. " +
		"A drain, a reboot and a change of settings do this by themselves, and so does the loss of the primary.",
	Example: "steppe db switch shop-db",
	New:     func() base.Runner { return &switching{} },
}

type switching struct {
	apps.Switch
	detach bool
}

func (s *switching) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&s.Force, "force", false, "If the primary is gone for good, go on from the newest other copy, and lose the commits that it lacks.")
	fs.BoolVar(&s.AcceptLoss, "yes", false, "Do not ask about unlogged tables and logical slots.")
	fs.BoolVar(&s.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (s *switching) Run(ctx context.Context, o *base.IO, args []string) error {
	unreplicated, _ := o.Client.Apps().Unreplicated(ctx, args[0], nil) // after an error, the switch itself is refused
	if len(unreplicated) > 0 {
		if err := o.ConfirmLoss(ctx, s.AcceptLoss || s.Force, apps.SwitchLoss(args[0], unreplicated)); err != nil {
			return err
		}
		s.AcceptLoss = true
	}
	op, err := o.Client.Apps().SwitchDatabase(ctx, args[0], &s.Switch, nil)
	if err != nil {
		return err
	}
	return follow.Operation(ctx, o, op, s.detach)
}

// lookUp returns a database as steppe db list has it.
func lookUp(ctx context.Context, o *base.IO, name string) (*apps.Database, error) {
	all, _, err := o.Client.Apps().Databases(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if d.Name == name {
			return d, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "no database is named %q: see steppe db list", name)
}

// awaitReplica waits a while until a new database's replica is in sync, and returns the database as it is then. Otherwise one
// of its warnings says why not.
func awaitReplica(ctx context.Context, o *base.IO, name string) (*apps.Database, error) {
	const patience = 5 * time.Minute
	for began := time.Now(); ; {
		d, err := lookUp(ctx, o, name)
		if err != nil {
			return nil, err
		}
		r := cmp.Or(d.Replication, &apps.Replication{})
		if r.InSync {
			o.Say("Its primary is on node %s, and its replica on node %s is in sync.", base.Clean(r.Primary), base.Clean(r.Replica))
			return d, nil
		}
		if time.Since(began) > patience {
			return d, model.Errorf(model.CodeConflict, "the replica of %s is not in sync yet: see steppe explain %s", name, here(o, name))
		}
		if !wake.Sleep(ctx, 500*time.Millisecond) {
			return d, ctx.Err()
		}
	}
}

func replicaColumn(r *apps.Replication) string {
	switch {
	case r == nil:
		return "-"
	case r.InSync && r.Asynchronous:
		return base.Clean(r.Primary + " → " + r.Replica + ", asynchronous")
	case r.InSync:
		return base.Clean(r.Primary + " → " + r.Replica + ", in sync")
	}
	return base.Clean(base.Dash(r.Primary) + " → " + base.Dash(r.Replica) + ", NOT in sync")
}
