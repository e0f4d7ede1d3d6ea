package node

import (
	"context"
	"flag"
	"fmt"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
)

// Lost is "node lost".
var Lost = &base.Command{
	Name: "node lost", Synopsis: "Remove a machine that is gone, and bring its data back", Args: "NODE", MinArgs: 1, MaxArgs: 1,
	Long: "Shows what the machine's volumes have lost, and asks. It then removes the machine, also as a server, and brings each volume back " +
		"on another node from its newest replica, standby or backup. It ends when their jobs run again, and exits with 1 if some data is not back. " +
		"Make sure that the machine is off. The cluster goes on with this if the command is interrupted.",
	Example: "steppe node lost m2\nsteppe node lost -empty -yes m2",
	New:     func() base.Runner { return &declaring{} },
}

type declaring struct {
	request     loss.Request
	yes, detach bool
}

func (c *declaring) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.request.Empty, "empty", false, "Give up the volumes that have no copy. Their jobs start with empty ones.")
	fs.BoolVar(&c.request.DryRun, "dry-run", false, "Only show the plan.")
	fs.BoolVar(&c.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&c.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

func (c *declaring) Run(ctx context.Context, o *base.IO, args []string) error {
	plan, err := o.Client.Nodes().Lost(ctx, args[0], &loss.Request{Empty: c.request.Empty, DryRun: true})
	if model.CodeOf(err) == model.CodeUnavailable {
		return fmt.Errorf("%w\nIf most servers are gone for good, first run steppe operator raft recover on one that is left. "+
			"If none is, restore the cluster from its backup: see steppe init -help", err)
	}
	if err != nil {
		return err
	}
	for _, text := range plan.Notes {
		o.Say("%s", base.Clean(text))
	}
	for _, text := range plan.Warnings {
		o.Say("%s %s", o.Paint(base.Red, "Warning:"), base.Clean(text))
	}
	if c.request.DryRun {
		return nil
	}
	if !c.yes {
		o.Say("Make sure that %s is off. If it is only cut off, its tasks go on writing.", base.Clean(plan.NodeName))
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	c.request.Expect = plan.Expect
	if plan, err = o.Client.Nodes().Lost(ctx, plan.NodeID, &c.request); err != nil {
		return err
	}
	if c.detach {
		return follow.Operation(ctx, o, plan.Operation, true)
	}
	o.Result("Operations", plan.Operation)
	return follow.WatchOperation(ctx, o, plan.Operation)
}
