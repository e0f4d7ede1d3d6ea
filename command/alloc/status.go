// Package alloc implements the commands for allocations.
package alloc

import (
	"context"
	"flag"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Status is "alloc status".
var Status = &base.Command{
	Name: "alloc status", Synopsis: "Show an allocation", Args: "[ALLOC]", MaxArgs: 1,
	Long: "Shows an allocation's node, resources, services and checks, and what happened to its tasks. -verbose adds the scores " +
		"of the best nodes from when it was placed. ALLOC is an id or a prefix of one. Without ALLOC, -json and -t list all allocations.",
	Example: "steppe alloc status 8f3a\nsteppe alloc status -stats 8f3a",
	New:     func() base.Runner { return &status{} },
}

type status struct {
	base.DataOptions
	stats, short bool
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.BoolVar(&s.stats, "stats", false, "Show the tasks' resource usage.")
	fs.BoolVar(&s.short, "short", false, "Show tasks without their events.")
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	if len(args) == 0 {
		return s.list(ctx, o)
	}
	a, err := o.Alloc(ctx, args[0])
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, a.Public()); done {
		return err
	}
	current := standing.OfAlloc(standing.Stub(a))
	if current.Word != a.ClientStatus {
		a.ClientDescription = "" // it describes the API's raw status, which differs from the status shown
	}
	id := func(id string) string { return base.ShortID(id, s.Verbose) }
	fields := []string{
		"ID", a.ID, "Eval ID", id(a.EvalID), "Name", a.Name, "Node ID", id(a.NodeID), "Node Name", a.NodeName,
		"Job ID", a.JobID, "Job Version", fmt.Sprint(a.JobVersion), "Client Status", current.String(),
		"Client Description", base.Dash(a.ClientDescription), "Desired Status", a.DesiredStatus,
		"Desired Description", base.Dash(a.DesiredDescription), "Created", base.Ago(a.CreateTime), "Modified", base.Ago(a.ModifyTime),
	}
	if a.UnknownSince != 0 {
		fields = append(fields, "Unknown Since", base.Ago(a.UnknownSince), "Lost", a.Job.Group(a.TaskGroup).LostInText(a.UnknownSince, base.Now()))
	}
	if a.PreviousAllocation != "" {
		fields = append(fields, "Replaces", id(a.PreviousAllocation))
	}
	if a.NextAllocation != "" {
		fields = append(fields, "Replaced By", id(a.NextAllocation))
	}
	if a.PreemptedByAllocation != "" {
		fields = append(fields, "Preempted By", id(a.PreemptedByAllocation))
	}
	for _, victim := range a.PreemptedAllocations {
		fields = append(fields, "Preempted", id(victim))
	}
	if a.FollowupEvalID != "" {
		fields = append(fields, "Follow-up Eval", id(a.FollowupEvalID))
	}
	if a.DeploymentID != "" {
		fields = append(fields, "Deployment ID", base.ShortID(a.DeploymentID, s.Verbose), "Deployment Health", standing.Health(a.DeploymentStatus))
	}
	o.Fields(append(fields, refused(ctx, o, a)...)...)
	ports(o, a)
	services(o, a)
	csiVolumes(ctx, o, a)
	if s.Verbose && a.Metrics != nil && len(a.Metrics.ScoreMetaData) > 0 {
		o.Title("Placement Metrics")
		o.Table(scores(a.Metrics.ScoreMetaData))
	}
	return s.tasks(ctx, o, a)
}

// refusedPatience bounds the wait for a node's dropped-packet counters, because the rest of the status does not need the node.
const refusedPatience = 2 * time.Second

// refused returns a field for the packets that network policies have dropped, if the node knows of any.
func refused(ctx context.Context, o *base.IO, a *model.Allocation) []string {
	if a.ClientStatus != model.ClientRunning || len(a.NetworkStatus.OwnAddresses()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, refusedPatience)
	defer cancel()
	r, err := o.Client.Network().Refused(ctx, a.ID)
	if err != nil || r.Inbound+r.Outbound == 0 {
		return nil
	}
	return []string{"Refused Packets", fmt.Sprintf("%d inbound, %d outbound (steppe explain FROM TO:PORT says why)", r.Inbound, r.Outbound)}
}

func ports(o *base.IO, a *model.Allocation) {
	if a.AllocatedResources == nil || len(a.AllocatedResources.Shared.Ports) == 0 {
		return
	}
	o.Title("Allocation Addresses")
	var rows [][]string
	for _, p := range a.AllocatedResources.Shared.Ports {
		to := "-"
		if p.To > 0 {
			to = fmt.Sprint(p.To)
		}
		host, port := a.NetworkStatus.ReachedAt(p)
		rows = append(rows, []string{p.Label, net.JoinHostPort(host, fmt.Sprint(port)), to})
	}
	o.Table([]string{"Label", "Address", "To"}, rows)
}

// csiVolumes prints the allocation's CSI and NFS volumes, and whether they are attached to its node yet.
func csiVolumes(ctx context.Context, o *base.IO, a *model.Allocation) {
	var rows [][]string
	for _, c := range a.Volumes {
		if !c.IsCSI() {
			continue
		}
		state := "-"
		if !a.ClientTerminal() {
			state = attachmentState(ctx, o, a, c.Name)
		}
		rows = append(rows, []string{c.Request, c.Name, c.PluginID, c.AccessMode, base.YesNo(c.ReadOnly), state})
	}
	o.Section("CSI Volumes", []string{"Name", "ID", "Plugin", "Access Mode", "Read Only", "State"}, rows)
}

func attachmentState(ctx context.Context, o *base.IO, a *model.Allocation, id string) string {
	v, _, err := o.Client.CSI().Volume(ctx, id, &api.Query{Namespace: a.Namespace})
	if err != nil { // the token may lack permission to read volumes
		return "unknown: " + err.Error()
	}
	problem := v.Problem
	for _, at := range v.Attachments {
		if at.NodeID == a.NodeID {
			return strings.TrimSuffix(at.State+": "+at.Problem, ": ")
		}
		if at.Problem != "" {
			problem = "on node " + at.NodeName + ": " + at.Problem
		}
	}
	return strings.TrimSuffix("waiting: "+problem, ": ")
}

// scores builds a table of nodes with their score components and final score.
func scores(list []*model.NodeScoreMeta) (header []string, rows [][]string) {
	components := make(map[string]bool)
	for _, n := range list {
		for name := range n.Scores {
			components[name] = true
		}
	}
	names := seq.SortedKeys(components)
	for _, n := range list {
		row := []string{n.NodeID}
		for _, name := range names {
			row = append(row, fmt.Sprintf("%.3g", n.Scores[name]))
		}
		rows = append(rows, append(row, fmt.Sprintf("%.3g", n.NormScore)))
	}
	return append(append([]string{"Node"}, names...), "Final Score"), rows
}

func (s *status) tasks(ctx context.Context, o *base.IO, a *model.Allocation) error {
	var used *api.AllocUsage
	if s.stats {
		var err error
		if used, err = o.Client.Allocations().Stats(ctx, a.ID); err != nil {
			return err
		}
	}
	for _, name := range tasks(a) {
		st := a.TaskStates[name]
		if st == nil {
			st = &model.TaskState{State: model.TaskPending}
		}
		current := standing.OfTask(standing.Stub(a), name)
		current.Word = strconv.Quote(current.Word)
		o.Title(fmt.Sprintf("Task %q is %s", name, current))
		if a.AllocatedResources != nil && a.AllocatedResources.Tasks[name] != nil {
			r := a.AllocatedResources.Tasks[name]
			o.Print("Granted: %d MHz, %d MB%s", r.Cpu.CpuShares, r.Memory.MemoryMB, usage(used, name))
		}
		follow.PrintTask(o, st, !s.short)
	}
	return nil
}

// usage formats a task's resource usage as a line suffix. It returns "" if usage was not requested or the task is
// not running.
func usage(used *api.AllocUsage, task string) string {
	if used == nil || used.Tasks[task] == nil {
		return ""
	}
	r := used.Tasks[task].ResourceUsage
	if r == nil || r.CpuStats == nil || r.MemoryStats == nil {
		return ""
	}
	return fmt.Sprintf("; uses %.0f MHz, %s", r.CpuStats.TotalTicks, base.Bytes(int64(max(r.MemoryStats.RSS, r.MemoryStats.Usage))))
}

func (s *status) list(ctx context.Context, o *base.IO) error {
	if !s.JSON && s.Template == "" {
		return model.Errorf(model.CodeInvalid, "Too few arguments: alloc status takes ALLOC. With -json or -t it lists all")
	}
	all, _, err := o.Client.Allocations().List(ctx, nil)
	if err == nil {
		_, err = o.Data(s.DataOptions, all)
	}
	return err
}
