// Package server implements the commands for the region's agents.
package server

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Members is "server list".
var Members = &base.Command{
	Name: "server list", Synopsis: "List the servers of all regions",
	Local: base.LocalAgent,
	Long: "Lists the servers of the agent's region and of all federated regions. With -all, it lists all agents of one region instead, including clients. " +
		"That is the agent's region, or the one that you give with -region.",
	Example: "steppe server list\nsteppe server list -all",
	New:     func() base.Runner { return &members{} },
}

type members struct {
	base.DataOptions
	all bool
}

func (m *members) Flags(fs *flag.FlagSet) {
	m.DataFlags(fs)
	fs.BoolVar(&m.Verbose, "detailed", false, "The same as -verbose.")
	fs.BoolVar(&m.all, "all", false, "List clients too.")
}

// row is a member as the table and the templates see it.
type row struct {
	api.Member
	Leader bool
}

// isServer reports whether a member is a server. The tag's value is "nomad" because existing API clients look for
// that.
func isServer(m api.Member) bool { return m.Tags["role"] == "nomad" }

func (m *members) Run(ctx context.Context, o *base.IO, _ []string) error {
	list, err := o.Client.Cluster().Members(ctx)
	if err != nil {
		return err
	}
	leaders := leadersOf(ctx, o, list)
	rows := []row{}
	for _, x := range list {
		if !isServer(x) && !m.all {
			continue
		}
		rows = append(rows, row{x, leaders[x.Tags["region"]] == net.JoinHostPort(x.Tags["rpc_addr"], x.Tags["port"])})
	}
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.Tags["region"], b.Tags["region"]), cmp.Compare(a.Name, b.Name))
	})
	if done, err := o.Data(m.DataOptions, rows); done {
		return err
	}
	var out [][]string
	for _, r := range rows {
		role := "server"
		if !isServer(r.Member) {
			role = "client"
		}
		out = append(out, []string{
			r.Name, r.Addr, fmt.Sprint(r.Port), r.Status, base.YesNo(r.Leader), role, r.Tags["build"], r.Tags["dc"], r.Tags["region"],
		})
	}
	o.Table([]string{"Name", "Address", "Port", "Status", "Leader", "Role", "Build", "Datacenter", "Region"}, out)
	if m.Verbose {
		for _, r := range rows {
			o.Title("Tags of " + r.Name)
			o.Table(nil, base.Pairs(r.Tags))
		}
	}
	return nil
}

// leaderPatience bounds the request for a region's leader. An unreachable region is listed without one.
const leaderPatience = 3 * time.Second

// leadersOf returns the leaders' addresses by region.
func leadersOf(ctx context.Context, o *base.IO, list []api.Member) map[string]string {
	out := map[string]string{}
	for _, m := range list {
		region := m.Tags["region"]
		if _, asked := out[region]; asked || !isServer(m) {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, leaderPatience)
		leader, err := o.Client.WithRegion(region).Cluster().Leader(ctx)
		cancel()
		if err != nil && model.CodeOf(err) != model.CodeNotFound { // the agent's local socket has no such route
			o.Say("No leader of region %s is known: %s", base.Clean(region), base.Clean(err.Error()))
		}
		out[region] = leader
	}
	return out
}
