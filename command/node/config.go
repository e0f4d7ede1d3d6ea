package node

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Config is "node config".
var Config = &base.Command{
	Name: "node config", Synopsis: "Show or change where a node finds its servers", Args: "[ADDRESS...]", MaxArgs: -1,
	Local: base.LocalAgent,
	Long: `-servers lists the servers that the agent knows. -update-servers makes the agent join the servers at the given addresses, ` +
		`which is needed if all servers were replaced while it was cut off. An address is a host, or host:port with the gossip port (4648). ` +
		`The agent learns the other servers from these, and remembers them.
The command acts on the agent that it connects to, which you choose with -address.`,
	Example: "steppe node config -servers\nsteppe node config -update-servers 10.0.0.1 10.0.0.2",
	New:     func() base.Runner { return &config{} },
}

type config struct{ list, update bool }

func (c *config) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.list, "servers", false, "List the servers that the agent knows.")
	fs.BoolVar(&c.update, "update-servers", false, "Join the servers at the addresses.")
}

func (c *config) Run(ctx context.Context, o *base.IO, args []string) error {
	switch {
	case c.list == c.update:
		return model.Errorf(model.CodeInvalid, "give either -servers or -update-servers")
	case c.list && len(args) > 0:
		return model.Errorf(model.CodeInvalid, "-servers takes no addresses; -update-servers does")
	case c.update && len(args) == 0:
		return model.Errorf(model.CodeInvalid, "-update-servers needs the address of at least one server")
	case c.update:
		if err := o.Client.Cluster().SetServers(ctx, args...); err != nil {
			return err
		}
	}
	servers, err := o.Client.Cluster().Servers(ctx)
	if err != nil {
		return err
	}
	if len(servers) == 0 {
		o.Say("The agent knows no server")
	}
	for _, addr := range servers {
		o.Print("%s", base.Clean(addr))
	}
	return nil
}
