// Package explain implements the commands that explain placements and connections.
//
// Invariant: nothing is changed.
package explain

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/route"
	"github.com/steppe-project/steppe/command/service"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/standing"
)

const long = `For each group of a job, shows how the best nodes score for its instances, why the other nodes are ruled out, ` +
	`and which resource is in short supply. It then suggests the smallest changes that would let all missing instances be placed. ` +
	`Each suggestion is tested by running the real scheduler on a copy of the state, and nothing is changed.`

const codes = "\n\nExit codes: 0 everything is placed; 2 some instances cannot be placed; 1 an error occurred."

// Explain is "explain".
var Explain = &base.Command{
	Name: "explain", Synopsis: "Explain why a job does not run, a URL does not answer, or a connection is refused",
	Args: "JOB|SERVICE|URL|ALLOC|EVAL | FROM TO:PORT", MinArgs: 1, MaxArgs: 2,
	Long: long +
		" For services, it says why instances get no connections and what would help. " +
		"For a URL, it says which route would answer or why none does, where the name points, and why a certificate is missing. " +
		"The argument is a job, a service, a URL, or the id of an allocation or evaluation, or a prefix of one." + codes +
		" For a service or URL, 2 means that no instance would answer." + connectionHelp,
	Example: "steppe explain web\nsteppe explain https://shop.example.com/cart\nsteppe explain 8f2c\nsteppe explain -json web\nsteppe explain web db:5432",
	New:     func() base.Runner { return &command{} },
}

// Eval is "eval explain".
var Eval = &base.Command{
	Name: "eval explain", Synopsis: "Explain what an evaluation could not place", Args: "EVAL", MinArgs: 1, MaxArgs: 1,
	Long:    long + codes,
	Example: "steppe eval explain 1c2d",
	New:     func() base.Runner { return &command{evalOnly: true} },
}

type command struct {
	base.DataOptions
	evalOnly bool
}

func (c *command) Flags(fs *flag.FlagSet) { c.DataFlags(fs) }

func (c *command) Run(ctx context.Context, o *base.IO, args []string) error {
	if len(args) == 2 {
		return c.connection(ctx, o, args[0], args[1])
	}
	if !c.evalOnly && route.IsURL(args[0]) {
		return route.Explain(ctx, o, args[0], c.DataOptions)
	}
	if s := c.service(ctx, o, args[0]); s != nil {
		return c.explainService(o, s)
	}
	if !c.evalOnly {
		sayFailedDeploy(ctx, o, args[0])
	}
	e, err := c.ask(ctx, o, args[0])
	if err != nil && model.CodeOf(err) == model.CodeNotFound && !c.evalOnly && strings.Contains(args[0], ".") {
		return fmt.Errorf("%w. For a host name, give a URL: steppe explain https://%s", err, base.Clean(args[0]))
	}
	if err != nil {
		return err
	}
	if done, err := o.Data(c.DataOptions, e); done {
		if err != nil {
			return err
		}
		return missing(e)
	}
	status, err := standings(ctx, o, e)
	if err != nil {
		return err
	}
	c.print(o, e, status)
	return missing(e)
}

// service returns the service with exactly the given name, unless a job has that name too. It ignores errors, because the later
// call of the ask method reports them.
func (c *command) service(ctx context.Context, o *base.IO, name string) *insight.Service {
	if c.evalOnly || name == "" {
		return nil
	}
	if _, _, err := o.Client.Jobs().Get(ctx, name, nil); err == nil || model.CodeOf(err) != model.CodeNotFound {
		return nil
	}
	found, _, err := o.Client.Services().Status(ctx, name, "", nil)
	if err != nil || len(found.Services) != 1 {
		return nil
	}
	return found.Services[0]
}

func (c *command) explainService(o *base.IO, s *insight.Service) error {
	done, err := o.Data(c.DataOptions, s)
	if !done {
		service.Show(o, s, s.Instances, c.Verbose)
	}
	if err == nil && s.Ready == 0 {
		return &base.Exit{Code: base.ExitPlacement}
	}
	return err
}

// missing returns the placement exit code if any of the job's instances is not placed.
func missing(e *insight.Explanation) error {
	for _, g := range e.Groups {
		if g.Missing > 0 {
			return &base.Exit{Code: base.ExitPlacement}
		}
	}
	return nil
}

// ask resolves text as an exact job id, then as a prefix of an allocation, evaluation or job id, and returns the
// explanation.
func (c *command) ask(ctx context.Context, o *base.IO, text string) (*insight.Explanation, error) {
	if c.evalOnly {
		return c.eval(ctx, o, text)
	}
	e, _, err := o.Client.Forecasts().ExplainJob(ctx, text, nil)
	if err == nil || model.CodeOf(err) != model.CodeNotFound {
		return e, err
	}
	if strings.Trim(text, "0123456789abcdefABCDEF-") == "" {
		a, err := o.Alloc(ctx, text)
		if err == nil {
			e, _, err = o.Client.Forecasts().ExplainAllocation(ctx, a.ID, nil)
			return e, err
		}
		if model.CodeOf(err) != model.CodeNotFound {
			return nil, err
		}
		if e, err = c.eval(ctx, o, text); err == nil || model.CodeOf(err) != model.CodeNotFound {
			return e, err
		}
	}
	found, err := o.Job(ctx, text)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, model.Errorf(model.CodeNotFound, "no job, allocation or evaluation %q. See: steppe job status, steppe service list", text)
	}
	if err != nil {
		return nil, err
	}
	e, _, err = o.Client.Forecasts().ExplainJob(ctx, found.ID, &api.Query{Namespace: found.Namespace})
	return e, err
}

func (c *command) eval(ctx context.Context, o *base.IO, text string) (*insight.Explanation, error) {
	found, err := o.Eval(ctx, text)
	if err != nil {
		return nil, err
	}
	e, _, err := o.Client.Forecasts().ExplainEvaluation(ctx, found.ID, nil)
	return e, err
}

// status holds the overall status of the job and of the allocation that are being explained.
type status struct{ job, alloc standing.Standing }

func standings(ctx context.Context, o *base.IO, e *insight.Explanation) (s status, err error) {
	if s.job, err = o.JobStanding(ctx, e.Namespace, e.JobID); err != nil && model.CodeOf(err) != model.CodeNotFound {
		return s, err
	}
	if e.AllocID == "" {
		return s, nil
	}
	a, _, err := o.Client.Allocations().Get(ctx, e.AllocID, nil)
	s.alloc = standing.OfAlloc(standing.Stub(a))
	return s, err
}

func (c *command) print(o *base.IO, e *insight.Explanation, s status) {
	fields := []string{"Job", e.JobID, "Namespace", e.Namespace, "Type", base.Dash(e.JobType), "Version", fmt.Sprint(e.JobVersion),
		"Status", base.Dash(s.job.String()), "Priority", fmt.Sprint(e.Priority)}
	if e.AllocID != "" {
		fields = append(fields, "Allocation", e.AllocID, "Its Status", s.alloc.String())
	}
	if e.EvalID != "" {
		fields = append(fields, "Evaluation", e.EvalID)
	}
	o.Fields(fields...)
	for _, n := range e.Notes {
		o.Print("* %s", base.Clean(n))
	}
	for _, g := range e.Groups {
		c.group(o, e, g)
	}
	for _, s := range e.Services {
		o.Title(service.Line(s))
		service.Problems(o.Print, s)
	}
}

// counts summarizes a group's instance counts in one line.
func counts(e *insight.Explanation, g *insight.Group) string {
	wanted := fmt.Sprintf("%d wanted, ", g.Count)
	if e.JobType == model.JobTypeSystem || e.JobType == model.JobTypeSysbatch {
		wanted = "one a node, "
	}
	text := wanted + fmt.Sprintf("%d placed (%d running)", g.Live, g.Running)
	if g.Waiting > 0 {
		text += fmt.Sprintf(", %d about to be placed", g.Waiting)
	}
	if g.Missing > 0 && len(g.Waits) > 0 {
		text += fmt.Sprintf(", %d not begun", g.Missing)
	} else if g.Missing > 0 {
		text += fmt.Sprintf(", %d cannot be placed", g.Missing)
	}
	return text
}

func (c *command) group(o *base.IO, e *insight.Explanation, g *insight.Group) {
	o.Title(fmt.Sprintf("Group %q: %s", g.Name, counts(e, g)))
	for _, w := range g.Waits {
		o.Print("* It %s", base.Clean(w))
	}
	c.chosen(o, e, g)
	if len(g.Excluded) > 0 || g.Fits > 0 {
		o.Print("Nodes for one more: %s", why.Nodes(g.Fits))
	}
	if len(g.Excluded) > 0 {
		rows := base.Rows(g.Excluded, func(x *insight.Exclusion) []string {
			return []string{"  " + fmt.Sprint(x.Nodes), base.Dash(x.Class), x.Datacenter, x.Pool, x.Kind, x.Reason, x.Example}
		})
		o.Table([]string{"  Excluded", "Class", "DC", "Pool", "By", "Reason", "Such As"}, rows)
	}
	for _, b := range g.Binds {
		o.Print("* Binding: %s", base.Clean(binding(b)))
	}
	if g.Then != nil && c.Verbose {
		o.Print("At the time of the evaluation:")
		for _, l := range why.Lines(g.Then) {
			o.Print("  %s", base.Clean(l))
		}
	}
	if len(g.Remedies) == 0 {
		return
	}
	o.Print("What would let all of it be placed:")
	for _, r := range g.Remedies {
		text := r.Text
		if !r.Tried {
			text += " (could not be tried)"
		}
		o.Print("- %s", base.Clean(text))
	}
}

// binding describes the resource that is in short supply.
func binding(b *insight.Binding) string {
	unit := map[string]string{"cpu": " MHz", "memory": " MB", "disk": " MB"}[b.Resource]
	text := fmt.Sprintf("%s, on %s that would otherwise fit", b.Resource, why.Nodes(b.Nodes))
	if b.Asked > 0 {
		text += fmt.Sprintf("; %d%s asked for, at most %d%s free (node %s)", b.Asked, unit, max(b.MostFree, 0), unit, b.On)
	}
	return text
}

// chosen shows why instances were placed on their nodes.
func (c *command) chosen(o *base.IO, e *insight.Explanation, g *insight.Group) {
	is := "is on"
	if e.AllocID != "" {
		is = "was placed on" // past tense, because the allocation may have ended
	}
	for _, x := range g.Chosen {
		o.Print("%s %s node %s (allocation %s, placed %s)",
			base.Clean(x.Name), is, base.Clean(x.NodeName), base.ShortID(x.AllocID, c.Verbose), base.Ago(x.Placed.UnixNano()))
		if c.Verbose && len(x.Then) > 0 {
			scores(o, x.Then, "when its group was placed")
		}
		if len(x.Now) > 0 {
			scores(o, x.Now, "now, without it")
		}
		if x.Unfit != "" {
			o.Print("  It would not be placed on this node today: %s", base.Clean(x.Unfit))
		}
		if !c.Verbose {
			if more := len(g.Chosen) - 1; more > 0 {
				o.Print("  -verbose shows %d more, and the scores at the time of placement.", more)
			}
			return
		}
	}
}

// scores prints a table of node scores, and marks the chosen node.
func scores(o *base.IO, list []*insight.Score, when string) {
	names := map[string]bool{}
	for _, s := range list {
		for n := range s.Components {
			names[n] = true
		}
	}
	components := seq.SortedKeys(names)
	var rows [][]string
	for _, s := range list {
		mark := "  "
		if s.Chosen {
			mark = "  * "
		}
		row := []string{mark + cmp.Or(s.NodeName, base.ShortID(s.NodeID, false))}
		for _, n := range components {
			row = append(row, fmt.Sprintf("%.3g", s.Components[n]))
		}
		rows = append(rows, append(row, fmt.Sprintf("%.3g", s.Final)))
	}
	o.Table(append(append([]string{"  Score " + when}, components...), "final"), rows)
}
