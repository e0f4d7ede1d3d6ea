// Package node implements the commands for nodes.
package node

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/standing"
)

// Status is "node status".
var Status = &base.Command{
	Name: "node status", Synopsis: "Show a node", Args: "[NODE]", MaxArgs: 1,
	Long:    "NODE is a node's name, its id or a prefix of the id. -verbose adds the node's attributes, which you can use in constraints.",
	Example: "steppe node status -self\nsteppe node status -stats node-3",
	New:     func() base.Runner { return &status{} },
}

// List is "node list".
var List = &base.Command{
	Name: "node list", Synopsis: "List nodes",
	Long:    "Lists the machines that run tasks. For the servers, see steppe server list.",
	Example: "steppe node list",
	New:     Status.Without("self", "stats", "short"),
}

type status struct {
	base.DataOptions
	self, allocs, stats, short bool
	quiet, os                  bool
	base.ListOptions
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.BoolVar(&s.self, "self", false, "Show the node of the agent that the command connects to.")
	fs.BoolVar(&s.allocs, "allocs", false, "In the list, count the running allocations of each node.")
	s.ListFlags(fs)
	fs.BoolVar(&s.quiet, "quiet", false, "Print only the whole ids of the nodes.")
	fs.BoolVar(&s.os, "os", false, "In the list, show each node's operating system.")
	fs.BoolVar(&s.stats, "stats", false, "Show the machine's resource usage.")
	fs.BoolVar(&s.short, "short", false, "Show the node without its allocations.")
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	o.SayHold(ctx)
	if len(args) == 0 && !s.self {
		return s.list(ctx, o)
	}
	n, err := chosen(ctx, o, s.self, args)
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, n.Public()); done {
		return err
	}
	if s.quiet {
		o.Print("%s", n.ID)
		return nil
	}
	return s.show(ctx, o, n)
}

func (s *status) show(ctx context.Context, o *base.IO, n *model.Node) error {
	o.Fields(
		"ID", n.ID, "Name", n.Name, "Node Pool", n.NodePool, "Class", base.Dash(n.NodeClass), "DC", n.Datacenter,
		"Drain", base.YesNo(n.DrainStrategy != nil), "Eligibility", n.SchedulingEligibility, "Status", n.Status,
		"Status Description", base.Dash(n.StatusDescription), "Address", base.Dash(n.HTTPAddr), "Version", base.Dash(n.Attributes[model.AttrSteppeVersion]),
	)
	problems(o, n)
	if problem := n.Attributes[model.AttrServicesProblem]; problem != "" {
		o.Title("Services")
		if _, ports, ok := strings.Cut(problem, "closed node ports: "); ok {
			o.Print("Some node ports are closed here: %s", base.Clean(ports))
		} else {
			o.Print("This node cannot balance connections: %s", base.Clean(problem))
		}
	}
	if problem := n.Attributes[mesh.AttrProblem]; problem != "" {
		o.Title("Cluster Network")
		o.Print("It does not work here: %s", base.Clean(problem))
	} else if len(mesh.Unreached(n)) > 0 {
		o.Title("Cluster Network")
		o.Print("It works only in part: %s", standing.UnreachedText)
	}
	if problem := n.Attributes[routing.AttrProblem]; problem != "" {
		o.Title("Ingress")
		o.Print("Routes are not fully served here: %s", base.Clean(problem))
	}
	if problem := n.Attributes[model.AttrLogsProblem]; problem != "" {
		o.Title("Log Shipping")
		o.Print("%s", base.Clean(problem))
	}
	if d := n.LastDrain; d != nil {
		o.Title("Last Drain")
		fields := []string{"Status", d.Status, "Began", base.Time(d.StartedAt), "Changed", base.Time(d.UpdatedAt)}
		for _, k := range seq.SortedKeys(d.Meta) {
			fields = append(fields, base.Clean(k), d.Meta[k])
		}
		o.Fields(fields...)
	}
	o.Title("Drivers")
	var rows [][]string
	for _, name := range seq.SortedKeys(n.Drivers) {
		d := n.Drivers[name]
		rows = append(rows, []string{name, base.YesNo(d.Detected), base.YesNo(d.Healthy), base.Dash(d.HealthDescription)})
	}
	o.Table([]string{"Driver", "Detected", "Healthy", "Message"}, rows)
	hostVolumes(o, n)
	csiPlugins(o, n)
	if !s.short {
		csiVolumes(ctx, o, n)
		if err := s.work(ctx, o, n); err != nil {
			return err
		}
	}
	deviceProblems(o, n)
	rows = nil
	for _, e := range slices.Backward(n.Events) {
		rows = append(rows, []string{base.Time(e.Timestamp), e.Subsystem, e.Message})
	}
	o.Section("Node Events", []string{"Time", "Subsystem", "Message"}, rows)
	if s.stats {
		if err := usage(ctx, o, n.ID); err != nil {
			return err
		}
	}
	if s.Verbose {
		pairs(o, "Attributes", n.Attributes)
		pairs(o, "Meta", n.Meta)
	}
	return nil
}

// problems prints the node's named networks and storage plugins, its failed self-tests, and any limitations of its network.
func problems(o *base.IO, n *model.Node) {
	if problem := n.DiskProblem(); problem != "" {
		o.Title("Disk")
		o.Print("The node takes no new work: %s", base.Clean(problem))
	}
	if problem := n.MemoryProblem(); problem != "" {
		o.Title("Memory")
		o.Print("The node takes no new work: %s", base.Clean(problem))
	}
	var named []string
	for _, attr := range seq.SortedKeys(n.Attributes) {
		if mode, ok := strings.CutPrefix(attr, model.AttrNetworkMode); ok {
			named = append(named, "network "+mode)
		} else if name, ok := strings.CutPrefix(attr, model.AttrStoragePlugin); ok {
			named = append(named, "storage "+name)
		}
	}
	if len(named) > 0 {
		o.Title("Plugins")
		o.Print("%s", base.Clean(strings.Join(named, ", ")))
	}
	if lines := standing.NodeProblems(n); len(lines) > 0 {
		o.Title("Problems")
		for _, line := range lines {
			o.Print("%s", base.Clean(line))
		}
		o.Print("Work that needs this is not placed here. The node tries again by itself, and at once with: steppe doctor")
	}
	note := n.Attributes[model.AttrNetworkNote]
	if without := n.Attributes[model.AttrWithoutIPv4]; without != "" {
		note = strings.TrimSuffix("no port can be published on host network "+without+", which has no IPv4 address; "+note, "; ")
	}
	if note != "" {
		o.Title("Network")
		o.Print("%s", base.Clean(note))
	}
}

// pairs prints a map under a heading.
func pairs(o *base.IO, title string, m map[string]string) {
	o.Title(title)
	var out []string
	for _, k := range seq.SortedKeys(m) {
		out = append(out, base.Clean(k), m[k])
	}
	o.Fields(out...)
}

func usage(ctx context.Context, o *base.IO, id string) error {
	st, err := o.Client.Nodes().Stats(ctx, id)
	if err != nil {
		return err
	}
	var cpu float64
	for _, c := range st.CPU {
		cpu += c.TotalPercent
	}
	o.Title("Usage of the machine")
	o.Print("CPU %.1f %% of %d cores, memory %d of %d MB", cpu/float64(max(len(st.CPU), 1)), len(st.CPU), st.Memory.Used>>20, st.Memory.Total>>20)
	return nil
}

// work prints the node's allocated resources and its allocations.
func (s *status) work(ctx context.Context, o *base.IO, n *model.Node) error {
	everywhere := &api.Query{Namespace: model.AllNamespaces}
	all, _, err := o.Client.Standings().Allocations(ctx, api.AllocFilter{NodeID: n.ID, All: true}, everywhere)
	if err != nil {
		return err
	}
	slices.SortStableFunc(all, func(a, b *standing.AllocRow) int { return cmp.Compare(b.CreateTime, a.CreateTime) })
	var rows [][]string
	for _, a := range all {
		rows = append(rows, []string{
			base.ShortID(a.ID, s.Verbose), o.Name(a.Namespace, a.JobID), a.TaskGroup, fmt.Sprint(a.JobVersion),
			a.DesiredStatus, a.Standing.Word, base.Ago(a.CreateTime), base.Ago(a.ModifyTime),
		})
	}
	sums, _, err := o.Client.Standings().Nodes(ctx, n.ID, nil)
	if err != nil {
		return err
	}
	if n.NodeResources != nil && len(sums) > 0 {
		r := sums[0]
		o.Title("Allocated Resources")
		o.Table([]string{"CPU", "Memory", "Disk"}, [][]string{{
			fmt.Sprintf("%d/%d MHz", r.CPU.Reserved, r.CPU.Total), fmt.Sprintf("%d/%d MB", r.Memory.Reserved, r.Memory.Total),
			fmt.Sprintf("%d/%d MB", r.Disk.Reserved, r.Disk.Total),
		}})
	}
	var holders []*model.Allocation // whole allocations are many times larger than rows
	if len(sums) > 0 && sums[0].Devices > 0 {
		if holders, _, err = o.Client.Nodes().Allocations(ctx, n.ID, everywhere); err != nil {
			return err
		}
	}
	s.devices(o, n, holders)
	o.Title("Allocations")
	o.TableOr("No allocations", []string{"ID", "Job ID", "Task Group", "Version", "Desired", "Status", "Created", "Modified"}, rows)
	return nil
}

// hostVolumes prints the host volumes from the agent's configuration.
func hostVolumes(o *base.IO, n *model.Node) {
	var rows [][]string
	for _, name := range seq.SortedKeys(n.HostVolumes) {
		if v := n.HostVolumes[name]; v != nil {
			rows = append(rows, []string{name, base.YesNo(v.ReadOnly), v.Path})
		}
	}
	o.Section("Host Volumes", []string{"Name", "Read Only", "Path"}, rows)
}
