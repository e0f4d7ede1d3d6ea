package job

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

// Exit codes of job plan, which existing scripts rely on.
const (
	planChanges = 1
	planError   = 255
)

// maxNodes bounds the nodes whose placements are listed without -verbose.
const maxNodes = 20

// Plan is "job plan".
var Plan = &base.Command{
	Name: "job plan", Synopsis: "Show what running a job file would do", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: `Reads a job file (- is standard input) and shows how it differs from the running job, which instances the update would replace, ` +
		`what the scheduler would stop and place in its first step, and what could not be placed and why. ` +
		`It runs the real scheduler on a copy of the current state, and changes nothing. ` +
		`If you pass the printed job modify index to job run -check-index, the job is only updated if nobody has changed it in the meantime.
Exit codes: 0 no instance would be stopped or placed; 1 some would, ` +
		`even if there is no room for them or a failed deployment holds them back; 255 an error occurred.`,
	Example: "steppe job plan web.hcl\nsteppe job plan -var image=v2 -diff=false web.hcl\nsteppe job plan -json web.hcl",
	Fault:   planError,
	New:     func() base.Runner { return &plan{} },
}

type plan struct {
	markdown bool
	file     apply.FileOptions
	diff     bool
	verbose  bool
	keep     keepOptions
	data     base.DataOptions
	regions  region.Names
}

func (p *plan) Flags(fs *flag.FlagSet) {
	fileFlags(fs, &p.file)
	p.keep.register(fs)
	p.regions.Flag(fs)
	fs.Lookup("json").Usage = "Print the plan as JSON. If the job file is the API's JSON, this option only says so, as with job run; use -json-output then."
	fs.BoolVar(&p.data.JSON, "json-output", false, "Print the plan as JSON, whatever form the file has.")
	fs.StringVar(&p.data.Template, "t", "", "Print the plan through a Go `template`.")
	fs.BoolVar(&p.diff, "diff", true, "Show what changes in the job.")
	fs.BoolVar(&p.verbose, "verbose", false, "Show all placements, and the unchanged fields of changed blocks.")
}

func (p *plan) Run(ctx context.Context, o *base.IO, args []string) error {
	if apply.IsBundle(&o.In, args[0]) {
		return p.bundle(ctx, o, apply.Options{}, args)
	}
	req, err := p.keep.request()
	if err != nil {
		return err
	}
	asJSON := p.file.JSON
	p.file.JSON = false // -json selects the output here; the input format is detected
	l, err := p.file.Load(session(o), args[0])
	if err != nil && asJSON && args[0] != "-" { // retry as API JSON, which is not detected if its keys are in lower case
		if forced, failed := (&apply.FileOptions{JSON: true}).Load(session(o), args[0]); failed == nil && forced.Job.ID != "" {
			l = forced
			err = nil
		}
	}
	if err != nil {
		return err
	}
	if err := bare(l.Check(session(o))); err != nil {
		return base.ExitFor(planError, err)
	}
	if l.Region != "" {
		o.Client = o.Client.WithRegion(l.Region)
	}
	if asJSON && l.Parsed != nil {
		p.data.JSON = true
	} else if asJSON && p.data == (base.DataOptions{}) {
		o.Say("-json only says that this file is JSON. For the plan as JSON: -json-output")
	}
	if isSpread(l, p.regions) {
		return p.spread(ctx, o, l, req)
	}
	out, err := p.ask(ctx, o, l.Job, req)
	if err != nil {
		return err
	}
	done, err := o.Data(p.data, out)
	if !done {
		p.print(o, l.Job, out)
		p.printIndex(o, out, args[0])
	}
	if err == nil && changes(out) {
		return &base.Exit{Code: planChanges}
	}
	return err
}

// ask has the servers plan a job, and prints their warnings.
func (p *plan) ask(ctx context.Context, o *base.IO, job *model.Job, req *api.Register) (*api.JobPlan, error) {
	out, err := o.Client.Jobs().PlanWith(ctx, job, req, p.diff, &api.Query{Params: map[string]string{"context": strconv.FormatBool(p.verbose)}})
	if err != nil {
		return nil, err
	}
	warn(o, out.Warnings)
	return out, nil
}

// bundle runs the equivalent of steppe apply -dry-run, but with the exit codes of job plan.
func (p *plan) bundle(ctx context.Context, o *base.IO, options apply.Options, args []string) error {
	if p.data.Template != "" {
		return model.Errorf(model.CodeInvalid, "-t works only with a single job file: steppe convert writes job files")
	}
	options.DryRun = true
	a := &applier{file: File{p.file}, keep: p.keep, options: options, json: p.file.JSON || p.data.JSON, regions: p.regions}
	a.file.options.JSON, a.markdown = false, p.markdown
	if err := a.Run(ctx, o, args); err != nil {
		return base.ExitFor(planError, err)
	}
	if a.changed || a.differs && options.Forecast { // job plan counts only what would be written
		return &base.Exit{Code: planChanges}
	}
	return nil
}

func (p *plan) print(o *base.IO, job *model.Job, out *api.JobPlan) {
	if p.diff && out.Diff != nil {
		countLater(out)
		o.Print("%s", diffText(o, out.Diff, p.verbose))
	}
	if out.Note != "" {
		note(o.Print, out.Note+"\n\n")
	}
	p.dryRun(o, job, out)
	p.replaced(o, out)
	p.placements(o, out)
}

// printIndex prints the command that runs just what was planned.
func (p *plan) printIndex(o *base.IO, out *api.JobPlan, path string) {
	options := map[string]bool{"-preserve-counts": p.keep.counts, "-preserve-resources": p.keep.resources, "-reset-counts": p.keep.reset}
	args := append(slices.DeleteFunc(seq.SortedKeys(options), func(name string) bool { return !options[name] }), path)
	same := ""
	if len(p.file.Vars)+len(p.file.VarFiles) > 0 { // do not print the values, which may be secret
		same = ", with the same -var and -var-file options"
	}
	o.Print("\nJob Modify Index: %d\nTo run just what is shown here%s:\n\n    steppe job run -check-index %[1]d %[3]s",
		out.JobModifyIndex, same, strings.Join(args, " "))
}

// countLater corrects the plan's counts for a rolling update. The scheduler plans only the first step, and counts as ignored
// the instances that later steps will replace.
func countLater(out *api.JobPlan) {
	first := map[string]bool{}
	later := map[string]uint64{}
	for _, s := range out.Stops {
		first[s.ID] = true
	}
	for _, r := range out.Replaced {
		if !first[r.ID] {
			later[r.TaskGroup]++
		}
	}
	for _, g := range out.Diff.TaskGroups {
		if n := min(later[g.Name], g.Updates["ignore"]); n > 0 {
			g.Updates["replaced later"] = n
			g.Updates["ignore"] -= n
			if g.Updates["ignore"] == 0 {
				delete(g.Updates, "ignore")
			}
		}
	}
}

// replaced lists the instances that the whole update replaces.
func (p *plan) replaced(o *base.IO, out *api.JobPlan) {
	if len(out.Replaced) > 0 {
		o.Print("\nTo be replaced (%d):", len(out.Replaced))
	}
	for i, r := range out.Replaced {
		if i == maxNodes && !p.verbose {
			o.Print("  and %d more; -verbose lists them", len(out.Replaced)-i)
			return
		}
		o.Print("  %s (%s) on %s", base.Clean(r.Name), base.ShortID(r.ID, p.verbose), base.Clean(cmp.Or(r.NodeName, r.NodeID)))
	}
}

// changes reports whether the plan would stop or place any instance, counting placements that would fail.
func changes(out *api.JobPlan) bool {
	if len(out.Placements)+len(out.Stops)+len(out.FailedTGAllocs) > 0 {
		return true
	}
	if out.Annotations != nil {
		for _, u := range out.Annotations.DesiredTGUpdates {
			if u.Place+u.Stop+u.Migrate+u.DestructiveUpdate+u.Canary > 0 {
				return true
			}
		}
	}
	return false
}

// rest returns a sentence on what happens to the instances that the first step of a rolling update does not replace.
func rest(job *model.Job, out *api.JobPlan) string {
	rolls := false
	goesOn := false
	edited := out.Diff != nil && out.Diff.Type == jobdiff.Edited
	for _, e := range out.CreatedEvals {
		rolls = rolls || e.TriggeredBy == model.TriggerRollingUpdate
		if e.DeploymentID == "" || out.Annotations == nil {
			continue
		}
		for name, u := range out.Annotations.DesiredTGUpdates {
			if u.Canary > 0 || edited && u.DestructiveUpdate > 0 && replacing(job, name) {
				return "The rest waits until the canaries are promoted."
			}
			goesOn = goesOn || u.DestructiveUpdate > 0
			// New placements count against max_parallel first, so they too can delay replacements.
			rolls = rolls || u.Ignore > 0 && (u.DestructiveUpdate > 0 || u.Place > 0 && edited)
		}
	}
	switch {
	case rolls && len(out.FailedTGAllocs) > 0 && !goesOn:
		return "The update waits until the instances above can be placed, and then replaces the rest."
	case rolls:
		return "The rest is replaced a few at a time, as the update block says."
	}
	return ""
}

// replacing reports whether a group's canaries replace existing instances instead of running beside them, as in system jobs.
// The plan counts such canaries as updates.
func replacing(job *model.Job, group string) bool {
	return rollout.IsPerNode(job) && slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		u := job.DeploymentStrategy(g)
		return g.Name == group && u != nil && u.Canary > 0
	})
}

// dryRun prints whether everything could be placed, and why not.
func (p *plan) dryRun(o *base.IO, job *model.Job, out *api.JobPlan) {
	o.Print("%s", "Scheduler dry-run:")
	var waits []string // instances of stateful groups that wait for others of their group
	for _, e := range out.CreatedEvals {
		waits = append(waits, e.OrdinalWaits()...)
	}
	for _, w := range waits {
		o.Print("%s", o.Paint(base.Yellow, "- "+base.Clean(w)))
	}
	if len(out.FailedTGAllocs)+len(waits) == 0 {
		o.Print("%s", o.Paint(base.Green, "- Everything can be placed."))
	}
	for _, g := range seq.SortedKeys(out.FailedTGAllocs) {
		m := out.FailedTGAllocs[g]
		o.Print("%s", o.Paint(base.Yellow, fmt.Sprintf("- Group %q: %d %s.", base.Clean(g), 1+m.CoalescedFailures, follow.Shortfall(m))))
		for _, l := range why.Lines(m) {
			o.Print("    %s", base.Clean(l))
		}
	}
	if text := rest(job, out); text != "" {
		o.Print("- %s", text)
	}
	if job.Periodic != nil {
		o.Print("- Next launch: %s", nextLaunch(job))
	}
}

// placements lists by node what would be stopped and placed.
func (p *plan) placements(o *base.IO, out *api.JobPlan) {
	byNode := map[string][]string{}
	for _, s := range out.Stops {
		byNode[cmp.Or(s.NodeName, s.NodeID)] = append(byNode[cmp.Or(s.NodeName, s.NodeID)], o.Paint(base.Red, "-"+s.Name))
	}
	for _, a := range out.Placements {
		byNode[cmp.Or(a.NodeName, a.NodeID)] = append(byNode[cmp.Or(a.NodeName, a.NodeID)], o.Paint(base.Green, "+"+a.Name))
	}
	if len(byNode) == 0 {
		return
	}
	o.Print("\nBy node:")
	for i, node := range seq.SortedKeys(byNode) {
		if i == maxNodes && !p.verbose {
			o.Print("  and %d more nodes; -verbose lists them", len(byNode)-maxNodes)
			return
		}
		o.Print("  %s: %s", base.Clean(node), strings.Join(byNode[node], " "))
	}
}
