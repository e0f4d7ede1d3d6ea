package server

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
)

// Join is "server join".
var Join = &base.Command{
	Name: "server join", Synopsis: "Have the agent join others of its region, or federate regions", Args: "ADDRESS...", MinArgs: 1, MaxArgs: -1,
	Local: base.LocalAgent,
	Long: `ADDRESS is a host, or host:port, of any agent's gossip port (4648 by default). ` +
		`Agents with retry_join in their configuration join automatically. If a server joins a server of another region, the two regions become federated.
With -wan, the agent must be a server, and federates its region with that of the server at ADDRESS, using the WAN port (4649 by default). ` +
		`It is enough to join one server of each region; the others follow. The setting retry_join_wan does the same automatically.`,
	Example: "steppe server join 10.0.0.1:4648\nsteppe server join -wan 10.8.0.1",
	New:     func() base.Runner { return &join{} },
}

type join struct{ wan bool }

func (j *join) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&j.wan, "wan", false, "Federate with the regions of servers at the addresses.")
}

func (j *join) Run(ctx context.Context, o *base.IO, args []string) error {
	verb := o.Client.Cluster().Join
	what := "agents"
	if j.wan {
		verb = o.Client.Cluster().JoinWAN
		what = "servers of other regions"
	}
	n, err := verb(ctx, args...)
	if err != nil {
		return err
	}
	o.Say("Joined %d of %d %s", n, len(args), what)
	return nil
}
