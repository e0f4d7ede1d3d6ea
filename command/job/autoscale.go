package job

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/standing"
)

// Autoscale is "job autoscale".
var Autoscale = &base.Command{
	Name: "job autoscale", Synopsis: "Let a group's count follow its load", Args: "JOB [GROUP]", MinArgs: 1, MaxArgs: 2,
	Long: "Sets the bounds and targets in a group's scaling block, and switches it on. What you leave out stays as it is, and a target of 0 is removed. " +
		"No instance is restarted. You can leave out GROUP if the job has only one. " +
		"The change stays until the job's file changes its scaling block, or until steppe set -unset autoscale. " +
		"A change makes a new version of the job, so it starts an idle group, and is refused while a deployment is paused, has canaries or has failed.\n\n" +
		"Without such options, it shows the settings, the current readings, and why the count is what it is.",
	Example: "steppe job autoscale web -min 2 -max 10 -cpu 70\nsteppe job autoscale web\nsteppe job autoscale web -off",
	New:     func() base.Runner { return &autoscaling{} },
}

type autoscaling struct {
	base.DataOptions
	flags *flag.FlagSet
	given model.ScalingPolicy
	off   bool
}

func (a *autoscaling) Flags(fs *flag.FlagSet) {
	a.flags = fs
	a.DataFlags(fs)
	fs.Int64Var(&a.given.Min, "min", 0, "The lowest `count`. In a new scaling block it is the present count by default.")
	fs.Int64Var(&a.given.Max, "max", 0, "The highest `count`. A new scaling block needs it.")
	fs.IntVar(&a.given.CPU, "cpu", 0, "The target for processor use, in `percent` of what the tasks ask for.")
	fs.IntVar(&a.given.Memory, "memory", 0, "The target for memory use, in `percent` of what the tasks ask for.")
	fs.Float64Var(&a.given.Requests, "requests", 0, "The target `number` of requests a second for each instance.")
	fs.Float64Var(&a.given.InFlight, "in-flight", 0, "The target `number` of requests that an instance answers at once.")
	fs.BoolVar(&a.off, "off", false, "Switch autoscaling off. The count stays as it is, and the settings are kept.")
}

// settings returns the names of the bounds and targets that were given.
func (a *autoscaling) settings() []string {
	var names []string
	a.flags.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"min", "max", "cpu", "memory", "requests", "in-flight"}, f.Name) {
			names = append(names, f.Name)
		}
	})
	return names
}

func (a *autoscaling) Run(ctx context.Context, o *base.IO, args []string) error {
	settings := a.settings()
	if a.off && len(settings) > 0 {
		return model.Errorf(model.CodeInvalid, "-off and -%s exclude each other", settings[0])
	}
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	changes := a.off || len(settings) > 0
	group := ""
	if len(args) == 2 {
		group = args[1]
	}
	if group != "" || changes {
		if group, err = groupOf(job, group); err != nil {
			return err
		}
	}
	if !changes {
		return a.show(ctx, o, job, group)
	}
	// The workloads of Kubernetes keep no settings.
	if app, _, err := o.Client.Apps().Get(ctx, apps.NameOf(job), &api.Query{Namespace: job.Namespace}); err == nil && app.Locked == "" {
		g := job.Group(group)
		apps.Unit{Job: job, Group: g, Task: apps.MainTask(g)}.Mark(apps.KindAutoscale, "")
	}
	if err := a.edit(job.Group(group), settings); err != nil {
		return err
	}
	return a.register(ctx, o, job, job.Group(group))
}

// edit applies the flags to a group.
func (a *autoscaling) edit(g *model.TaskGroup, settings []string) error {
	switch {
	case a.off && !g.Scaling.Automatic():
		return model.Errorf(model.CodeInvalid, "group %q is not autoscaled", g.Name)
	case g.Scaling == nil && !slices.Contains(settings, "max"):
		return model.Errorf(model.CodeInvalid, "group %q has no scaling block yet: give -max, the highest count", g.Name)
	case g.Scaling == nil:
		g.Scaling = &model.ScalingPolicy{Min: min(max(1, int64(g.Count)), a.given.Max)}
	}
	p := g.Scaling
	p.Enabled = !a.off
	for _, name := range settings {
		metric := name
		switch name {
		case "min":
			p.Min = a.given.Min
		case "max":
			p.Max = a.given.Max
		case "cpu":
			p.CPU = a.given.CPU
		case "memory":
			p.Memory = a.given.Memory
		case "requests":
			p.Requests = a.given.Requests
		case "in-flight":
			p.InFlight = a.given.InFlight
			metric = model.MetricInFlight
		}
		// Also remove metric blocks that set the same target in its long form.
		p.Metrics = slices.DeleteFunc(p.Metrics, func(m *model.ScalingMetric) bool { return m.Name == metric && m.Task+m.Port+m.Query == "" })
	}
	if len(p.AllMetrics())+len(p.Schedules) == 0 {
		return model.Errorf(model.CodeInvalid,
			"group %q would have no target: give -cpu, -memory, -requests or -in-flight, or switch autoscaling off with -off", g.Name)
	}
	if !(p.Requests >= 0 && p.InFlight >= 0 && p.Requests+p.InFlight <= math.MaxFloat64) { // JSON has no NaN or infinity
		return model.Errorf(model.CodeInvalid, "-requests and -in-flight take a number, 0 or more")
	}
	// Clamp the count. It can be out of bounds if the scaling block was disabled, and registering the job would then fail.
	g.Count = int(min(max(int64(g.Count), p.Min), p.Max))
	return nil
}

func (a *autoscaling) register(ctx context.Context, o *base.IO, job *model.Job, g *model.TaskGroup) error {
	if job.Stop {
		return model.Errorf(model.CodeInvalid, "job %q is stopped, and a change would start it; start it first: steppe job start %[1]s", job.ID)
	}
	if err := checkDeployment(ctx, o, job); err != nil {
		return err
	}
	req := &api.Register{EnforceIndex: true, JobModifyIndex: job.JobModifyIndex, PreserveCounts: true}
	if len(job.Settings) > 0 { // the file, if the job has one, stays its source
		req.Submission, _, _ = o.Client.Jobs().Submission(ctx, job.ID, job.Version, &api.Query{Namespace: job.Namespace})
	}
	out, err := o.Client.Jobs().Register(ctx, job, req)
	if err != nil {
		return err
	}
	note(o.Say, out.Warnings)
	if a.off {
		o.Print("Autoscaling of group %q is switched off. To set its count: steppe job scale %s %[1]s COUNT", base.Clean(g.Name), base.Clean(job.ID))
	} else {
		o.Print("Group %q is autoscaled from %d to %d instances. To see its readings: steppe job autoscale %s",
			base.Clean(g.Name), g.Scaling.Min, g.Scaling.Max, base.Clean(job.ID))
	}
	if len(job.Settings) == 0 {
		o.Say("Running or applying the job's file again replaces this with what the file says. To keep it, write it into the file.")
	}
	return nil
}

// checkDeployment refuses a new version of a job that would resume an update which was halted.
func checkDeployment(ctx context.Context, o *base.IO, job *model.Job) error {
	q := &api.Query{Namespace: job.Namespace}
	d, _, err := o.Client.Jobs().Deployment(ctx, job.ID, q)
	switch {
	case err != nil && model.CodeOf(err) != model.CodeNotFound:
		return err
	case !d.IsOf(job):
		return nil
	case d.Active() && (d.Status == model.DeploymentPaused || len(d.UnpromotedGroups()) > 0):
		return model.Errorf(model.CodeConflict,
			"the deployment of job %q is paused or has canaries, and a change would begin it again: promote, resume or revert it first", job.ID)
	case d.Status != model.DeploymentFailed:
		return nil
	}
	allocs, _, err := o.Client.Jobs().Allocations(ctx, job.ID, false, q)
	if slices.ContainsFunc(allocs, func(a *model.AllocListStub) bool { return standing.Live(a) && a.JobVersion != job.Version }) {
		return model.Errorf(model.CodeConflict, "the deployment of job %q has failed, and a change would begin it again: "+
			"run a corrected job first, or go back with steppe job revert %[1]s", job.ID)
	}
	return err
}

func (a *autoscaling) show(ctx context.Context, o *base.IO, job *model.Job, group string) error {
	statuses, _, err := o.Client.Jobs().Autoscaling(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	statuses = slices.DeleteFunc(statuses, func(s *autoscale.Status) bool { return group != "" && s.Group != group })
	if done, err := o.Data(a.DataOptions, statuses); done {
		return err
	}
	if len(statuses) == 0 {
		o.Print("Nothing is autoscaled there. To begin: steppe job autoscale %s -min 2 -max 10 -cpu 70", base.Clean(job.ID))
	}
	for i, s := range statuses {
		if i > 0 {
			o.Print("")
		}
		o.Fields("Group", s.Group, "Count", strconv.Itoa(s.Count), "Min", strconv.Itoa(s.Min), "Max", strconv.Itoa(s.Max), "Reason", s.Reason)
		if g := job.Group(s.Group); g != nil && g.Scaling != nil {
			showPolicy(o, g.Scaling, s)
		}
	}
	return nil
}

func showPolicy(o *base.IO, p *model.ScalingPolicy, s *autoscale.Status) {
	metrics := s.Metrics
	if len(metrics) == 0 { // autoscaling is off, so list the configured metrics without readings
		metrics = seq.Map(p.AllMetrics(), autoscale.StatusOf)
	}
	var rows [][]string
	for _, m := range metrics {
		row := []string{m.Label(), "-", m.Format(m.Target), "-", m.Caveat()}
		if m.Value != nil {
			row[1], row[3] = m.Format(*m.Value), strconv.Itoa(m.Wanted)
		}
		rows = append(rows, row)
	}
	o.Section("Metrics", []string{"Metric", "Reading", "Target", "Calls For", "Note"}, rows)
	rows = nil
	for _, schedule := range p.Schedules {
		days := cmp.Or(strings.Join(schedule.Days, ","), "all")
		rows = append(rows, []string{days, schedule.From, schedule.To, cmp.Or(schedule.TimeZone, "UTC"), strconv.Itoa(schedule.Min)})
	}
	o.Section("Schedules", []string{"Days", "From", "To", "Time Zone", "Min"}, rows)
	o.Section("Pace", []string{"Direction", "Window", "Tolerance", "Limits"},
		[][]string{paceRow("up", autoscale.UpPace(p)), paceRow("down", autoscale.DownPace(p))})
}

func paceRow(direction string, pace model.ScalingPace) []string {
	limits := strings.Join(seq.Map(pace.Limits, func(l *model.ScalingLimit) string {
		if l.Percent != 0 {
			return fmt.Sprintf("%d %% in %s", l.Percent, model.FormatDuration(l.Per))
		}
		return fmt.Sprintf("%d in %s", l.Instances, model.FormatDuration(l.Per))
	}), " or ")
	switch {
	case pace.Select == model.SelectDisabled:
		limits = "disabled"
	case len(pace.Limits) == 1:
	case pace.Select == model.SelectMin:
		limits += ", whichever is less"
	default:
		limits += ", whichever is more"
	}
	return []string{direction, model.FormatDuration(pace.Window), fmt.Sprintf("%.4g %%", 100*pace.Tolerance), limits}
}

// noteEndedAutoscaling says which groups of a job were autoscaled before a revert, and no longer are.
func noteEndedAutoscaling(ctx context.Context, o *base.IO, before *model.Job) {
	if !slices.ContainsFunc(before.TaskGroups, (*model.TaskGroup).Autoscaled) {
		return
	}
	after, _, err := o.Client.Jobs().Get(ctx, before.ID, &api.Query{Namespace: before.Namespace})
	if err != nil {
		return // the revert succeeded, and this note is optional
	}
	for _, g := range after.TaskGroups {
		if before.Group(g.Name).Autoscaled() && !g.Autoscaled() {
			o.Say("In that version, group %q is not autoscaled. It has %d instances. For the other versions: steppe job history %s",
				base.Clean(g.Name), g.Count, base.Clean(after.ID))
		}
	}
}

// autoscalingLines prints a line for each autoscaled group in job status.
func autoscalingLines(ctx context.Context, o *base.IO, job *model.Job) {
	if !slices.ContainsFunc(job.TaskGroups, (*model.TaskGroup).Autoscaled) {
		return
	}
	o.Title("Autoscaling")
	statuses, _, err := o.Client.Jobs().Autoscaling(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		o.Print("Not known: %s", base.Clean(err.Error()))
	}
	for _, s := range statuses {
		o.Print("%s: %d (min %d, max %d); %s", base.Clean(s.Group), s.Count, s.Min, s.Max, base.Clean(s.Reason))
	}
}
