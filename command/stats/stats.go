// Package stats is the command that shows what jobs and nodes use.
package stats

import (
	"context"
	"flag"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// Stats is "stats".
var Stats = &base.Command{
	Name: "stats", Synopsis: "Show what jobs and nodes use, with charts", Args: "[JOB]", MaxArgs: 1,
	Long: "Without a job, lists the groups and routes of all jobs, and the nodes if the token may read them. " +
		"For one job, shows every figure of its groups, its routes and its instances. " +
		"Figures are sampled every 10 seconds and kept for a day. A chart goes from zero to its own peak, and is blank where nothing was measured.",
	Example: "steppe stats\nsteppe stats -since 24h web\nsteppe stats -node worker-3",
	New:     func() base.Runner { return &stats{} },
}

const (
	// chartWidth is the width in characters of a chart in a list, and wideChart that of a chart on a line of its own.
	chartWidth = 15
	wideChart  = 60
	// chartedInstances bounds how many instances get charts, because each is a call to its node.
	chartedInstances = 32
	nodePatience     = 2 * time.Second

	nothingYet = "Nothing has been measured yet. Running tasks are sampled every 10 seconds."
)

type stats struct {
	base.DataOptions
	since time.Duration
	node  string
}

// result is what -json prints.
type result struct {
	Groups []*usage.Group
	Routes []*usage.Route
	Nodes  []*usage.Node
}

func (s *stats) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.DurationVar(&s.since, "since", time.Hour, "Show the history of this `duration`, up to 24h.")
	fs.StringVar(&s.node, "node", "", "Show every figure of the `node` with this name or id.")
}

func (s *stats) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := s.window(0).Validate(); err != nil {
		return err
	}
	switch {
	case len(args) > 0 && s.node != "":
		return model.Errorf(model.CodeInvalid, "name a job or a node, not both")
	case len(args) > 0:
		return s.job(ctx, o, args[0])
	case s.node != "":
		return s.oneNode(ctx, o)
	}
	return s.all(ctx, o)
}

// window returns the range of usage history to request: one point for each character of a chart, or all points for -json and -t.
func (s *stats) window(width int) usage.Window {
	if s.JSON || s.Template != "" {
		width = 0
	}
	return usage.Window{Since: s.since, Points: width}
}

func (s *stats) all(ctx context.Context, o *base.IO) error {
	groups, groupsErr := o.Client.Usage().Groups(ctx, "", s.window(chartWidth), nil)
	if groupsErr != nil && model.CodeOf(groupsErr) != model.CodeDenied {
		return groupsErr
	}
	nodes, err := o.Client.Usage().Nodes(ctx, "", s.window(chartWidth), nil)
	if err != nil && model.CodeOf(err) != model.CodeDenied {
		return err
	}
	if groupsErr != nil && err != nil { // fail only if both reads fail: the token may be allowed just one
		return groupsErr
	}
	if o.LacksLeader() {
		o.Say("Warning: the server that answers knows no leader. If it is cut off, it lacks the newest figures of other machines.")
	}
	routes, err := s.routes(ctx, o, "", nil)
	if err != nil && groupsErr == nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, result{groups, routes, nodes}); done {
		return err
	}
	if groupsErr != nil {
		o.Say("Jobs are not shown: %s", base.Clean(groupsErr.Error()))
	} else {
		o.TableOr(nothingYet, slices.Concat([]string{"Job", "Group", "Instances"}, s.header()), base.Rows(groups, func(g *usage.Group) []string {
			return slices.Concat([]string{o.Name(g.Namespace, g.JobID), g.Group, figure(g.Now, usage.Instances)}, cells(g.Now, g.Requested, g.History))
		}))
	}
	s.printRoutes(o, routes, false)
	o.Section("Nodes", slices.Concat([]string{"Node", "Instances"}, s.header()), base.Rows(nodes, func(n *usage.Node) []string {
		return slices.Concat([]string{n.Name, figure(n.Now, usage.Instances)}, cells(n.Now, n.Capacity, n.History))
	}))
	return nil
}

func (s *stats) oneNode(ctx context.Context, o *base.IO) error {
	node, err := o.Node(ctx, s.node)
	if err != nil {
		return err
	}
	nodes, err := o.Client.Usage().Nodes(ctx, node.ID, s.window(wideChart), nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, result{Nodes: nodes}); done {
		return err
	}
	if len(nodes) == 0 {
		o.Print(nothingYet)
	}
	for _, n := range nodes {
		o.Print("Node %s", base.Clean(n.Name))
		s.details(o, n.Now, n.Capacity, n.History)
	}
	return nil
}

func (s *stats) job(ctx context.Context, o *base.IO, id string) error {
	job, err := o.Job(ctx, id)
	if err != nil {
		return err
	}
	q := &api.Query{Namespace: job.Namespace}
	id = job.ID
	if job.ParentID != "" {
		id = job.ParentID
		o.Say("Launches are counted together, as job %s.", base.Clean(id))
	}
	groups, err := o.Client.Usage().Groups(ctx, id, s.window(wideChart), q)
	if err != nil {
		return err
	}
	routes, err := s.routes(ctx, o, id, q)
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, result{Groups: groups, Routes: routes}); done {
		return err
	}
	if len(groups) == 0 {
		o.Print(nothingYet)
	}
	var instances []*usage.Instance
	for i, g := range groups {
		if i > 0 {
			o.Print("")
		}
		o.Print("Group %s", base.Clean(g.Group))
		s.details(o, g.Now, g.Requested, g.History)
		instances = append(instances, g.Instances...)
	}
	s.printRoutes(o, routes, true)
	s.instances(ctx, o, instances, q)
	printAdvice(o, groups)
	return nil
}

// instances prints a row for each task. If a node does not answer, only its charts are missing.
func (s *stats) instances(ctx context.Context, o *base.IO, list []*usage.Instance, q *api.Query) {
	ctx, cancel := context.WithTimeout(ctx, nodePatience)
	defer cancel()
	histories := make([][]*usage.Task, len(list))
	var wg sync.WaitGroup
	for i, in := range list[:min(len(list), chartedInstances)] {
		wg.Go(func() { histories[i], _ = o.Client.Usage().Tasks(ctx, in.AllocID, s.window(chartWidth), q) })
	}
	wg.Wait()
	var rows [][]string
	for i, in := range list {
		for _, name := range seq.SortedKeys(in.Tasks) {
			var history usage.Series
			if at := slices.IndexFunc(histories[i], func(t *usage.Task) bool { return t.Name == name }); at >= 0 {
				history = histories[i][at].History
			}
			row := []string{in.Name, name, base.ShortID(in.AllocID, s.Verbose), in.NodeName}
			rows = append(rows, append(row, cells(in.Tasks[name], nil, history)...))
		}
	}
	o.Section("Instances", slices.Concat([]string{"Instance", "Task", "Allocation", "Node"}, s.header()), rows)
}

// Advise prints a line for each task of a job that has long asked for far more or less than it uses. It prints
// nothing if the servers cannot say.
func Advise(ctx context.Context, o *base.IO, job *model.Job) {
	if job.Stop {
		return
	}
	groups, err := o.Client.Usage().Groups(ctx, job.ID, usage.Window{Since: usage.Step}, &api.Query{Namespace: job.Namespace})
	if err == nil {
		printAdvice(o, groups)
	}
}

func printAdvice(o *base.IO, groups []*usage.Group) {
	if slices.ContainsFunc(groups, func(g *usage.Group) bool { return len(g.Advice) > 0 }) {
		o.Title("Resources")
	}
	for _, g := range groups {
		for _, a := range g.Advice {
			o.Print("%s", base.Clean(a.Sentence(g.Group)))
		}
	}
}
