package server

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
)

// ForceLeave is "server force-leave".
var ForceLeave = &base.Command{
	Name: "server force-leave", Synopsis: "Mark a failed agent as having left the cluster", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long:    "Use this for an agent that will not come back, so that the others stop trying to reach it. NAME is the name that server list -all prints.",
	Example: "steppe server force-leave s3.global", New: func() base.Runner { return &forceLeave{} },
}

type forceLeave struct{ prune bool }

func (f *forceLeave) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&f.prune, "prune", false, "Also remove it from the member list of the agent that the command connects to.")
}

func (f *forceLeave) Run(ctx context.Context, o *base.IO, args []string) error {
	leave := o.Client.Cluster().ForceLeave
	if f.prune {
		leave = o.Client.Cluster().Prune
	}
	if err := leave(ctx, args[0]); err != nil {
		return err
	}
	o.Say("%s is marked as having left", base.Clean(args[0]))
	return nil
}
