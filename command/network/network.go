// Package network holds the commands that turn the cluster's network on and off, test it, and show its policies.
package network

import (
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/mesh"
)

// Commands returns the subcommands of steppe network.
func Commands() []*base.Command {
	return []*base.Command{enableCommand, disableCommand, statusCommand, policyListCommand, policyStatusCommand, policyDeleteCommand}
}

// cluster is the part of the API that the commands use.
type cluster interface {
	Status(ctx context.Context) (*mesh.Status, error)
	Set(ctx context.Context, c mesh.Config) (*mesh.Config, error)
	Links(ctx context.Context, nodeID string, peers []string) (*mesh.Links, error)
}

var disableCommand = &base.Command{
	Name: "network disable", Synopsis: "Turn the cluster's network off",
	Long: `Ends the tunnels between the nodes. Services are then reached through published ports, in the clear, ` +
		`and ports that no job declares work only within a node. No task is restarted, but open connections between nodes break.
The nodes keep their address blocks for the next steppe network enable. Until then, namespaces and Compose projects are open to each other. ` +
		`It is refused while there is a network policy or an internal network.`,
	Example: "steppe network disable",
	New:     func() base.Runner { return &disable{} },
}

type disable struct{ yes bool }

func (c *disable) Flags(fs *flag.FlagSet) { fs.BoolVar(&c.yes, "yes", false, "Do not ask.") }

func (c *disable) Run(ctx context.Context, o *base.IO, _ []string) error {
	return c.run(ctx, o, o.Client.Network())
}

func (c *disable) run(ctx context.Context, o *base.IO, api cluster) error {
	s, err := api.Status(ctx)
	if err != nil {
		return err
	}
	if !s.Config.Active() {
		o.Print("The network is off already.")
		return nil
	}
	if s.Config.InUse() {
		o.Say("Without the network, traffic between nodes is in the clear, through published ports.")
		o.Say("Namespaces and Compose projects are no longer closed to each other.")
		o.Say("Ports that no job declares work only within a node, and open connections between nodes break.")
		if !c.yes {
			if err := o.Confirm(ctx); err != nil {
				return err
			}
		}
	}
	s.Config.Mode = mesh.Off
	if _, err := api.Set(ctx, s.Config); err != nil {
		return err
	}
	o.Print("The network is off.")
	return nil
}

// mostListed bounds the lines or names of one kind in a message.
const mostListed = 20

// listed joins the first items, and counts the others.
func listed(items []string, separator string) string {
	return strings.Join(seq.Map(seq.Abridge(items, mostListed), base.Clean), separator)
}
