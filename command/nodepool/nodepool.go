// Package nodepool implements the commands for node pools.
package nodepool

import (
	"cmp"
	"context"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/tenantspec"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

var resource = base.Resource[model.NodePool]{
	Noun:    "node pool",
	API:     func(c *api.Client) base.Endpoint[model.NodePool] { return c.NodePools() },
	Parse:   tenantspec.NodePool,
	Name:    func(p *model.NodePool) string { return p.Name },
	Columns: []string{"Name", "Description"},
	Row:     func(p *model.NodePool) []string { return []string{p.Name, base.Dash(p.Description)} },
	Paged:   true,
}

// Apply is "node pool apply".
var Apply = &base.Command{
	Name: "node pool apply", Synopsis: "Create or change a node pool", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "Reads a file in HCL or JSON; - is standard input. You only need this to give a pool settings, " +
		"since a pool is created automatically when a node names it.",
	Example: "steppe node pool init && steppe node pool apply pool.hcl",
	New:     resource.Apply,
}

// Delete is "node pool delete".
var Delete = &base.Command{
	Name: "node pool delete", Synopsis: "Delete a node pool", Args: "POOL", MinArgs: 1, MaxArgs: 1,
	Long:    "This is refused while the pool has nodes, is used by a job that has not ended, or is the default pool of a namespace.",
	Example: "steppe node pool delete gpu",
	New:     resource.Delete,
}

// Init is "node pool init".
var Init = &base.Command{
	Name: "node pool init", Synopsis: "Write an example node pool file", Args: "[FILE]", MaxArgs: 1, Offline: true,
	Long:    "The default name is pool.hcl. An existing file is not overwritten.",
	Example: "steppe node pool init gpu.hcl",
	New:     resource.Init("pool.hcl", example),
}

const example = `node_pool "gpu" {
  description = "Machines with graphics cards"

  meta {
    owner = "team-a"
  }

  # What is not said here is as the cluster has it (steppe operator scheduler get-config).
  scheduler_config {
    scheduler_algorithm             = "spread"
    memory_oversubscription_enabled = false
  }
}
`

// List is "node pool list".
var List = &base.Command{
	Name: "node pool list", Synopsis: "List node pools",
	Long:    `The pools "default" and "all" are built in. The pool "all" contains every node.`,
	Example: "steppe node pool list",
	New:     resource.List,
}

// Info is "node pool status".
var Info = &base.Command{
	Name: "node pool status", Synopsis: "Show a node pool", Args: "POOL", MinArgs: 1, MaxArgs: 1,
	Long:    "Shows which of the cluster's scheduler settings the pool overrides.",
	Example: "steppe node pool status gpu",
	New:     resource.Status(show, nil),
}

func show(_ context.Context, o *base.IO, p *model.NodePool) error {
	o.Fields("Name", p.Name, "Description", base.Dash(p.Description))
	o.Section("Meta", nil, base.Pairs(p.Meta))
	o.Title("Scheduler Configuration")
	algorithm, oversubscribe := "as the cluster", "as the cluster"
	if c := p.SchedulerConfiguration; c != nil {
		algorithm = cmp.Or(c.SchedulerAlgorithm, algorithm)
		if c.MemoryOversubscriptionEnabled != nil {
			oversubscribe = base.YesNo(*c.MemoryOversubscriptionEnabled)
		}
	}
	o.Fields("Scheduler Algorithm", algorithm, "Memory Oversubscription", oversubscribe)
	return nil
}

// Nodes is "node pool nodes".
var Nodes = &base.Command{
	Name: "node pool nodes", Synopsis: "List the nodes of a pool", Args: "POOL", MinArgs: 1, MaxArgs: 1,
	Long:    `The built-in pool "all" contains every node.`,
	Example: "steppe node pool nodes gpu",
	New:     base.WithPages(listNodes),
}

func listNodes(ctx context.Context, o *base.IO, args []string, data base.DataOptions, page base.ListOptions) error {
	if err := exists(ctx, o, args[0]); err != nil {
		return err
	}
	all, meta, err := o.Client.NodePools().Nodes(ctx, args[0], page.Query())
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(data, all); done {
		return err
	}
	rows := base.Rows(all, func(x *model.NodeListStub) []string {
		return []string{base.ShortID(x.ID, data.Verbose), x.Datacenter, x.Name, base.Dash(x.NodeClass), x.SchedulingEligibility, x.Status}
	})
	o.TableOr("No nodes", []string{"ID", "DC", "Name", "Class", "Eligibility", "Status"}, rows)
	return nil
}

func exists(ctx context.Context, o *base.IO, pool string) error {
	_, _, err := o.Client.NodePools().Get(ctx, pool, nil)
	return err
}

// Jobs is "node pool jobs".
var Jobs = &base.Command{
	Name: "node pool jobs", Synopsis: "List the jobs of a pool", Args: "POOL", MinArgs: 1, MaxArgs: 1,
	Long:    "Lists the jobs that use the pool, in all namespaces unless you give -namespace.",
	Example: "steppe node pool jobs gpu",
	New:     base.WithPages(listJobs),
}

func listJobs(ctx context.Context, o *base.IO, args []string, data base.DataOptions, page base.ListOptions) error {
	if err := exists(ctx, o, args[0]); err != nil {
		return err
	}
	q := page.Query()
	q.Namespace = cmp.Or(o.Client.Config().Namespace, model.AllNamespaces)
	all, meta, err := o.Client.NodePools().Jobs(ctx, args[0], q)
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(data, all); done {
		return err
	}
	standings, err := o.JobStandings(ctx, all)
	if err != nil {
		return err
	}
	var rows [][]string
	for i, x := range all {
		rows = append(rows, []string{x.ID, x.Namespace, x.Type, base.YesNo(x.Stop), standings[i].Word})
	}
	o.TableOr("No jobs", []string{"ID", "Namespace", "Type", "Stopped", "Status"}, rows)
	return nil
}
