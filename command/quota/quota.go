// Package quota implements the commands for quotas.
package quota

import (
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/tenantspec"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/tenancy"
)

var resource = base.Resource[tenancy.Quota]{
	Noun:    "quota",
	API:     func(c *api.Client) base.Endpoint[tenancy.Quota] { return c.Quotas() },
	Parse:   tenantspec.Quota,
	Name:    func(q *tenancy.Quota) string { return q.Name },
	Columns: []string{"Name", "Description"},
	Row:     func(q *tenancy.Quota) []string { return []string{q.Name, base.Dash(q.Description)} },
	Empty:   "No quotas",
}

// Apply is "quota apply".
var Apply = &base.Command{
	Name: "quota apply", Synopsis: "Create or change a quota", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: "Reads a file in HCL or JSON; - is standard input. A limit below the current use is refused. " +
		"Each region stores its own quotas, and you can apply the same file to each.",
	Example: "steppe quota init && steppe quota apply quota.hcl\nsteppe namespace apply -quota team-a team-a",
	New:     resource.Apply,
}

// Delete is "quota delete".
var Delete = &base.Command{
	Name: "quota delete", Synopsis: "Delete a quota", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long:    "This is refused while a namespace uses the quota.",
	Example: "steppe quota delete team-a",
	New:     resource.Delete,
}

// Init is "quota init".
var Init = &base.Command{
	Name: "quota init", Synopsis: "Write an example quota file", Args: "[FILE]", MaxArgs: 1, Offline: true,
	Long:    "The default name is quota.hcl. An existing file is not overwritten.",
	Example: "steppe quota init team-a.hcl",
	New:     resource.Init("quota.hcl", example),
}

const example = `name        = "team-a"
description = "What team A may ask for"

limit {
  # Without a region, the one that is asked.
  region = "global"

  # Of each: 0, or nothing said, is as much as one likes; below 0 is nothing at all.
  region_limit {
    cpu        = 20000 # MHz
    cores      = 0
    memory     = 32768 # MB
    memory_max = 0     # MB
    disk       = 0     # MB
    count      = 200   # allocations
  }
}
`

// List is "quota list".
var List = &base.Command{
	Name: "quota list", Synopsis: "List quotas",
	Long:    "Lists all quotas of the region.",
	Example: "steppe quota list",
	New:     resource.List,
}

// Inspect is "quota inspect".
var Inspect = &base.Command{
	Name: "quota inspect", Synopsis: "Print a quota as JSON, with what is in use", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long:    "In the output, Spec is the quota in the form that quota apply accepts, and UsageLimits is the current use.",
	Example: "steppe quota inspect team-a",
	New:     resource.Inspect(specAndUsage),
}

func specAndUsage(ctx context.Context, o *base.IO, q *tenancy.Quota) (any, error) {
	use, _, err := o.Client.Quotas().Usage(ctx, q.Name, nil)
	if err != nil {
		return nil, err
	}
	return struct {
		Spec        *tenancy.Quota
		UsageLimits map[string]*tenancy.Limit
	}{q, use.Used}, nil
}

// Status is "quota status".
var Status = &base.Command{
	Name: "quota status", Synopsis: "Show a quota and what is in use of it", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long: "The use is the total that the jobs in the quota's namespaces ask for, whether or not they are placed. " +
		"Batch jobs count with their unfinished instances, and system jobs with one instance for each node in their pool.",
	Example: "steppe quota status team-a",
	New:     resource.Status(status, usage),
}

func usage(ctx context.Context, o *base.IO, q *tenancy.Quota) (any, error) {
	use, _, err := o.Client.Quotas().Usage(ctx, q.Name, nil)
	return use, err
}

func status(ctx context.Context, o *base.IO, q *tenancy.Quota) error {
	spaces, _, err := o.Client.Namespaces().List(ctx, nil)
	if err != nil {
		return err
	}
	var names []string
	for _, n := range spaces {
		if n.Quota == q.Name {
			names = append(names, n.Name)
		}
	}
	o.Fields("Name", q.Name, "Description", base.Dash(q.Description), "Namespaces", base.Dash(strings.Join(names, ", ")))
	return show(ctx, o, q)
}

// ShowUse prints how much of a quota is in use.
func ShowUse(ctx context.Context, o *base.IO, name string) error {
	q, _, err := o.Client.Quotas().Get(ctx, name, nil)
	if err != nil {
		return err
	}
	return show(ctx, o, q)
}

// show prints the limits of each region. Usage is known only for the region that answered.
func show(ctx context.Context, o *base.IO, q *tenancy.Quota) error {
	use, _, err := o.Client.Quotas().Usage(ctx, q.Name, nil)
	if err != nil {
		return err
	}
	var rows, stored, images [][]string
	for _, l := range q.Limits {
		limit := l.RegionLimit
		used := &tenancy.Resources{}
		if u := use.Used[l.Region]; u != nil {
			used = u.RegionLimit
		}
		rows = append(rows, []string{
			l.Region, share(used.CPU, limit.CPU), share(used.Cores, limit.Cores), share(used.MemoryMB, limit.MemoryMB),
			share(used.MemoryMaxMB, limit.MemoryMaxMB), share(used.DiskMB, limit.DiskMB), share(used.Count, limit.Count), fmt.Sprint(use.Jobs[l.Region]),
		})
		if limit.LimitsStored() {
			stored = append(stored, []string{
				l.Region, share(used.Objects, limit.Objects), share(used.Variables, limit.Variables), share(used.Volumes, limit.Volumes),
				share(used.VolumeSizeMB, limit.VolumeSizeMB), share(used.StateMB, limit.StateMB),
			})
		}
		if limit.ImagesMB != 0 {
			images = append(images, []string{l.Region, share(used.ImagesMB, limit.ImagesMB)})
		}
	}
	o.Title("Used / Limit")
	o.Table([]string{"Region", "CPU (MHz)", "Cores", "Memory (MB)", "Memory Max (MB)", "Disk (MB)", "Count", "Jobs"}, rows)
	o.Section("Stored / Limit", []string{"Region", "Objects", "Variables", "Volumes", "Volume Size (MB)", "State (MB)"}, stored)
	o.Section("Images / Limit", []string{"Region", "Built and Pushed (MB)"}, images)
	return nil
}

func share(used, limit int) string {
	if tenancy.Boundless(int64(used)) && limit == 0 {
		return "inf / inf"
	}
	switch {
	case limit == 0:
		return fmt.Sprintf("%d / inf", used)
	case limit < 0:
		return fmt.Sprintf("%d / none", used)
	}
	return fmt.Sprintf("%d / %d", used, limit)
}
