package db

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
)

var password = &base.Command{
	Name: "db password", Synopsis: "Give a database a new password, and its apps the new URL", Args: "DB", MinArgs: 1, MaxArgs: 1,
	Long: "The database takes a generated password, and ends all sessions. Its apps then restart with the new URL, and cannot connect " +
		"for those seconds. No backup is made, and no release command runs. The leader does all this, so it goes on if the command ends.",
	Example: "steppe db password shop-db",
	New:     func() base.Runner { return &changingPassword{} }, StopsSlowly: true,
}

type changingPassword struct{ detach bool }

func (c *changingPassword) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (c *changingPassword) Run(ctx context.Context, o *base.IO, args []string) error {
	o.Say("A new password restarts the apps of %s, which can neither read nor write it meanwhile.", base.Clean(args[0]))
	op, err := o.Client.Apps().ChangePassword(ctx, args[0], nil)
	if err != nil {
		return err
	}
	return follow.Operation(ctx, o, op, c.detach)
}
