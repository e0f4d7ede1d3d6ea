// Package stats is the command that shows what jobs and nodes use.
package stats

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/model/verdict"
)

// Stats is "stats".
var Stats = &base.Command{
	Name: "stats", Synopsis: "Show what jobs and nodes use, with charts", Args: "[APP|JOB]", MaxArgs: 1,
	Long: "Without a job, lists the groups and routes of all jobs, and the nodes if the token may read them. " +
		"For one app or job, shows every figure of its groups, its routes and its instances, and advice on requests that do not fit. " +
		"Figures are sampled every 10 seconds and kept for 30 days. Beyond a day, they are means of hours, and include jobs that are gone. " +
		"A chart goes from zero to its own peak, and is blank where nothing was measured.",
	Example: "steppe stats\nsteppe stats -since 30d shop\nsteppe stats -by namespace -since 30d\nsteppe stats -node worker-3",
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
	sinceText, node, by string
	since               time.Duration
}

// result is what -json prints.
type result struct {
	Groups []*usage.Group
	Routes []*usage.Route
	Nodes  []*usage.Node

	Namespaces []*usage.Namespace `json:",omitempty"`
}

func (s *stats) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.StringVar(&s.sinceText, "since", "1h", "Show the history from this `time` on: "+when.Examples+".")
	fs.StringVar(&s.by, "by", "", "With `namespace`, show what each namespace has reserved and used.")
	fs.StringVar(&s.node, "node", "", "Show every figure of the `node` with this name or id.")
}

func (s *stats) Run(ctx context.Context, o *base.IO, args []string) error {
	since, err := when.Ago(s.sinceText, time.Now())
	if err != nil {
		return model.Errorf(model.CodeInvalid, "-since: %w", err)
	}
	if since < 0 {
		return model.Errorf(model.CodeInvalid, "-since: %q is in the future: give a time such as 15m or 30d", s.sinceText)
	}
	s.since = since.Round(time.Second)
	if err := s.window(0).Validate(); err != nil {
		return err
	}
	switch {
	case s.by != "" && s.by != "namespace":
		return model.Errorf(model.CodeInvalid, "-by takes namespace, not %q", s.by)
	case s.by != "" && (len(args) > 0 || s.node != ""):
		return model.Errorf(model.CodeInvalid, "-by namespace covers all jobs: name no job and no node")
	case s.by != "":
		return s.namespaces(ctx, o)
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
	if done, err := o.Data(s.DataOptions, result{Groups: groups, Routes: routes, Nodes: nodes}); done {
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

// groups returns the groups of the app or job that a name stands for, and the id and query that select them.
func (s *stats) groups(ctx context.Context, o *base.IO, name string) (groups []*usage.Group, id string, q *api.Query, err error) {
	job, unknown := o.Job(ctx, name)
	// The name of an app, or of a job that is gone, counts for more than the start of an id.
	if own := o.Client.Config().Namespace; (unknown != nil || job.ID != name) && own != model.AllNamespaces {
		q = &api.Query{Namespace: own, Params: map[string]string{"app": "true"}}
		if groups, err = o.Client.Usage().Groups(ctx, name, s.window(wideChart), q); model.CodeOf(err) != model.CodeNotFound {
			return groups, name, q, err
		}
	}
	if model.CodeOf(unknown) == model.CodeNotFound && s.since <= usage.Kept {
		unknown = fmt.Errorf("%w. If it has been purged, try -since 30d", unknown)
	}
	if unknown != nil {
		return nil, "", nil, unknown
	}
	q = &api.Query{Namespace: job.Namespace, Params: map[string]string{"app": strconv.FormatBool(apps.NameOf(job) == name)}}
	id = job.ID
	if job.ParentID != "" {
		id = job.ParentID
		o.Say("Launches are counted together, as job %s.", base.Clean(id))
	}
	groups, err = o.Client.Usage().Groups(ctx, id, s.window(wideChart), q)
	return groups, id, q, err
}

func (s *stats) job(ctx context.Context, o *base.IO, name string) error {
	groups, id, q, err := s.groups(ctx, o, name)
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
		if g.JobID == id {
			o.Print("Group %s", base.Clean(g.Group))
		} else {
			o.Print("Group %s of job %s", base.Clean(g.Group), base.Clean(g.JobID))
		}
		s.details(o, g.Now, g.Requested, g.History)
		instances = append(instances, g.Instances...)
	}
	s.printRoutes(o, routes, true)
	day := *s
	day.since = min(s.since, usage.Kept) // nodes keep no more
	day.instances(ctx, o, instances, &api.Query{Namespace: q.Namespace})
	for i, text := range usage.Waits(instances) {
		if i == 0 {
			o.Title("Held Back")
		}
		o.Print("Now, %s.", base.Clean(text))
	}
	printAdvice(o, groups, func(id string) *model.Job {
		job, _, _ := o.Client.Jobs().Get(ctx, id, &api.Query{Namespace: q.Namespace}) // without it, only the command is missing
		return job
	})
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
		printAdvice(o, groups, func(string) *model.Job { return job })
	}
}

func printAdvice(o *base.IO, groups []*usage.Group, jobOf func(id string) *model.Job) {
	if slices.ContainsFunc(groups, func(g *usage.Group) bool { return len(g.Advice) > 0 }) {
		o.Title("Resources")
	}
	for _, g := range groups {
		for _, a := range g.Advice {
			o.Print("%s", base.Clean(a.Sentence(g.Group)+setCommand(jobOf(g.JobID), g, a)))
		}
	}
}

// setCommand returns a sentence with the command that follows the advice, or "" if the task is no service that it can change.
func setCommand(job *model.Job, g *usage.Group, a *usage.Advice) string {
	if job == nil || job.ActsFor != nil || job.ParentID != "" {
		return ""
	}
	unit := slices.IndexFunc(apps.Units(job), func(u apps.Unit) bool { return u.Group.Name == g.Group && u.Task.Name == a.Task })
	if unit < 0 {
		return ""
	}
	text := " Or run: steppe set " + base.InNamespace(g.Namespace, apps.NameOf(job))
	if name := apps.Units(job)[unit].Name(); name != apps.NameOf(job) {
		text += "/" + name
	}
	if a.CPU != nil {
		text += fmt.Sprintf(" -cpu %d", a.CPU.Advised)
	}
	switch {
	case a.Memory == nil:
	case verdict.IsDatabase(job):
		text += fmt.Sprintf(" -memory %dm", a.Memory.Advised)
	default: // the limit stays, so a peak that was not seen cannot kill the task
		text += fmt.Sprintf(" -reserve-memory %dm", a.Memory.Advised)
	}
	return text
}

// namespaces prints what each namespace has reserved beside what it has used.
func (s *stats) namespaces(ctx context.Context, o *base.IO) error {
	list, err := o.Client.Usage().Namespaces(ctx, s.window(chartWidth), &api.Query{Namespace: cmp.Or(o.Client.Config().Namespace, model.AllNamespaces)})
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, result{Namespaces: list}); done {
		return err
	}
	header := []string{"Namespace", "Measured", "CPU Reserved", "Used", s.span(), "Memory Reserved", "Used", s.span()}
	o.TableOr(nothingYet, header, base.Rows(list, func(n *usage.Namespace) []string {
		used := cells(n.MeanUsed, n.MeanReserved, n.Used)
		return slices.Concat([]string{n.Namespace, usage.Span(n.Measured), figure(n.MeanReserved, usage.CPU)}, used[:2],
			[]string{figure(n.MeanReserved, usage.Memory)}, used[2:])
	}))
	return nil
}
