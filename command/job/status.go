package job

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/deployment"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/command/route"
	"github.com/steppe-project/steppe/command/service"
	"github.com/steppe-project/steppe/command/stats"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Status is "job status".
var Status = &base.Command{
	Name: "job status", Synopsis: "Show a job", Args: "[JOB]", MaxArgs: 1,
	Long: "For one job, shows the counts of its groups, its addresses and services, its allocations, and why any have failed or could not be placed. " +
		"For a periodic or parameterized job, it shows the children. Work that has ended is complete (it finished successfully), " +
		"failed, stopped (it was told to stop) or lost (its node is down).",
	Example: "steppe job status web\nsteppe job status -evals web",
	New:     func() base.Runner { return &status{} },
}

// List is "job list".
var List = &base.Command{
	Name: "job list", Synopsis: "List jobs",
	Long:    "Lists the jobs of a namespace, including stopped ones.",
	Example: "steppe job list",
	New:     Status.Without("all-allocs", "evals", "short"),
}

// Delete is "job delete".
var Delete = &base.Command{
	Name: "job delete", Synopsis: "Stop jobs, and move them to the trash", Args: "JOB...", MinArgs: 1, MaxArgs: -1,
	Long:    "Stops the jobs, and deletes them with their history. Their volumes stay. For seven days, steppe undo brings a job back.",
	Example: "steppe job delete web\nsteppe job delete -app shop",
	New:     Stop.Without("purge=true"),
}

type status struct {
	base.DataOptions
	base.ListOptions
	allAllocs, allLaunches, evals, short bool
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	s.ListFlags(fs)
	fs.BoolVar(&s.allAllocs, "all-allocs", false, "Include the allocations of an earlier, purged job with the same id.")
	fs.BoolVar(&s.allLaunches, "all-launches", false, "Also list the launches of periodic jobs that have completed.")
	fs.BoolVar(&s.evals, "evals", false, "Show evaluations.")
	fs.BoolVar(&s.short, "short", false, "Show the job only.")
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	o.SayHold(ctx)
	if len(args) == 0 {
		return s.list(ctx, o)
	}
	job, err := region.Job(ctx, o, args[0])
	if err != nil {
		return err
	}
	if job.Rollout() > 0 {
		o.Client = o.Client.WithRegion(job.Region)
	}
	if done, err := o.Data(s.DataOptions, job); done {
		return err
	}
	q := &api.Query{Namespace: job.Namespace, Params: map[string]string{"resources": "true"}}
	allocs, _, err := o.Client.Jobs().Allocations(ctx, job.ID, s.allAllocs, q)
	if err != nil {
		return err
	}
	fields := []string{
		"ID", job.ID, "Name", job.Name, "Submit Date", base.Time(time.Unix(0, job.SubmitTime)), "Type", job.Type,
		"Priority", fmt.Sprint(job.Priority), "Datacenters", strings.Join(job.Datacenters, ","), "Namespace", job.Namespace,
		"Node Pool", job.NodePool, "Status", standing.OfJob(job, allocs).String(), "Version", fmt.Sprint(job.Version),
	}
	if job.Rollout() > 0 {
		fields = append(fields, "Region", job.Region)
	}
	if len(job.Idle) > 0 {
		fields = append(fields, "Idle Groups", strings.Join(job.Idle, ", ")+" (until the next request)")
	}
	o.Fields(append(fields, launches(job)...)...)
	var warnings []string
	if ns, _, err := o.Client.Namespaces().Get(ctx, job.Namespace, nil); err == nil { // the token may lack permission to read the namespace
		warnings = ns.Warnings(job)
	}
	for _, text := range append(warnings, standing.Notices(allocs)...) {
		o.Say("Warning: %s", base.Clean(text))
	}
	region.Section(ctx, o, job)
	if s.short {
		return nil
	}
	if job.IsTemplate() {
		return s.children(ctx, o, job)
	}
	return s.details(ctx, o, job, allocs)
}

func (s *status) list(ctx context.Context, o *base.IO) error {
	jobs, meta, err := o.Client.Jobs().List(ctx, s.Query())
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(s.DataOptions, jobs); done {
		return err
	}
	if len(jobs) == 0 {
		o.Print("No running jobs")
		return nil
	}
	standings, err := o.JobStandings(ctx, jobs)
	if err != nil {
		return err
	}
	if s.ListOptions == (base.ListOptions{}) && !s.allLaunches {
		total := len(jobs)
		jobs, standings = withoutCompleteLaunches(jobs, standings)
		if hidden := total - len(jobs); hidden > 0 {
			defer o.Say("\nLaunches that have completed are not listed (%d): add -all-launches, or name their job.", hidden)
		}
	}
	var rows [][]string
	for i, j := range jobs {
		rows = append(rows, []string{j.ID, j.Namespace, j.Type, fmt.Sprint(j.Priority), standings[i].Word, base.Ago(j.SubmitTime)})
	}
	o.CauseTable([]string{"ID", "Namespace", "Type", "Priority", "Status", "Submitted"}, rows, standings)
	return nil
}

func (s *status) details(ctx context.Context, o *base.IO, job *model.Job, list []*model.AllocListStub) error {
	q := &api.Query{Namespace: job.Namespace}
	summary, _, err := o.Client.Jobs().Summary(ctx, job.ID, q)
	if err != nil {
		return err
	}
	stopped := map[string]int{} // counted here, because the job summary lists stopped instances as complete
	for _, a := range list {
		if standing.OfAlloc(a).Word == standing.Stopped {
			stopped[a.TaskGroup]++
		}
	}
	o.Title("Summary")
	var rows [][]string
	for _, g := range seq.SortedKeys(summary.Summary) {
		c := summary.Summary[g]
		rows = append(rows, []string{
			g, fmt.Sprint(c.Queued), fmt.Sprint(c.Starting), fmt.Sprint(c.Running), fmt.Sprint(c.Failed), fmt.Sprint(max(0, c.Complete-stopped[g])),
			fmt.Sprint(c.Lost), fmt.Sprint(c.Unknown), fmt.Sprint(stopped[g]),
		})
	}
	o.Table([]string{"Task Group", "Queued", "Starting", "Running", "Failed", "Complete", "Lost", "Unknown", "Stopped"}, rows)
	bounds(o, job)
	autoscalingLines(ctx, o, job)
	s.addresses(o, list)
	if services := service.OfJob(ctx, o, job); len(services) > 0 {
		o.Title("Services")
		service.Table(o, services, s.Verbose)
	}
	if routes := route.OfJob(ctx, o, job); routes != nil {
		o.Title("Routes")
		route.Table(o, routes)
	}
	actions(o, job)
	evals, _, err := o.Client.Jobs().Evaluations(ctx, job.ID, q)
	if err != nil {
		return err
	}
	s.evaluations(ctx, o, evals)
	waits(o, job, evals)
	s.changes(o, job, list)
	placementNotes(ctx, o, job, list)
	stats.Advise(ctx, o, job)
	s.retries(o, list, evals)
	d, _, err := o.Client.Jobs().Deployment(ctx, job.ID, q)
	if err != nil {
		return err
	}
	if d != nil {
		o.Title("Latest Deployment")
		o.Fields("ID", base.ShortID(d.ID, s.Verbose), "Version", fmt.Sprint(d.JobVersion), "Status", d.Status, "Description", d.StatusDescription)
		o.Title("Deployed")
		deployment.Groups(o, d)
	}
	o.Title("Allocations")
	AllocTable(o, list, s.Verbose)
	s.unknown(o, job, list)
	return nil
}

// addresses prints where the ports of live instances are reached.
func (s *status) addresses(o *base.IO, list []*model.AllocListStub) {
	var rows [][]string
	for _, a := range slices.SortedFunc(slices.Values(list), standing.CompareInstances) {
		if !standing.Live(a) || a.DesiredStatus != model.DesiredRun || a.AllocatedResources == nil {
			continue
		}
		for _, p := range a.AllocatedResources.Shared.Ports {
			rows = append(rows, []string{a.Name, p.Label, address(a, p), fmt.Sprint(cmp.Or(max(0, p.To), p.Value)), a.NodeName, base.ShortID(a.ID, s.Verbose)})
		}
	}
	o.Section("Addresses", []string{"Instance", "Label", "Address", "To", "Node", "Allocation"}, rows)
}

// retries prints when failed instances are replaced.
func (s *status) retries(o *base.IO, list []*model.AllocListStub, evals []*model.Evaluation) {
	due := map[string]time.Time{}
	for _, e := range evals {
		if e.Status == model.EvalPending && !e.WaitUntil.IsZero() {
			due[e.ID] = e.WaitUntil
		}
	}
	var rows [][]string
	for _, a := range standing.Newest(list) {
		if at, ok := due[a.FollowupEvalID]; ok && a.ClientStatus == model.ClientFailed && a.DesiredStatus == model.DesiredRun {
			rows = append(rows, []string{a.Name, base.ShortID(a.ID, s.Verbose), base.Age(at.Sub(base.Now()))})
		}
	}
	o.Section("Next Attempts", []string{"Instance", "Replaces", "In"}, rows)
}

// unknown prints since when instances have had an unknown status, and when they will be considered lost.
func (s *status) unknown(o *base.IO, job *model.Job, list []*model.AllocListStub) {
	var rows [][]string
	for _, a := range list {
		if a.UnknownSince != 0 {
			rows = append(rows, []string{
				base.ShortID(a.ID, s.Verbose), a.NodeName, a.TaskGroup, base.Ago(a.UnknownSince),
				job.Group(a.TaskGroup).LostInText(a.UnknownSince, base.Now()), base.Dash(base.ShortID(a.NextAllocation, s.Verbose)),
			})
		}
	}
	if len(rows) == 0 {
		return
	}
	o.Title("Unknown")
	o.Print("These allocations are on nodes that do not answer, but may come back.")
	o.Table([]string{"ID", "Node", "Task Group", "Since", "Lost", "Replaced By"}, rows)
}

// waits prints what the numbered instances of stateful groups are waiting for, according to the latest evaluation.
func waits(o *base.IO, job *model.Job, evals []*model.Evaluation) {
	var newest *model.Evaluation
	for _, e := range evals {
		if e.SnapshotIndex > 0 && e.Status == model.EvalComplete && (newest == nil || e.SnapshotIndex > newest.SnapshotIndex) {
			newest = e
		}
	}
	if newest == nil || !job.HasStatefulGroup() || len(newest.OrdinalWaits()) == 0 {
		return
	}
	o.Title("Waiting")
	for _, w := range newest.OrdinalWaits() {
		o.Print("%s", base.Clean(w))
	}
}

// evaluations lists the evaluations if asked to, and always reports placement failures.
func (s *status) evaluations(ctx context.Context, o *base.IO, evals []*model.Evaluation) {
	sort.Slice(evals, func(i, j int) bool { return evals[i].CreateIndex > evals[j].CreateIndex })
	if s.evals || s.Verbose {
		o.Title("Evaluations")
		var rows [][]string
		for _, e := range evals {
			rows = append(rows, []string{
				base.ShortID(e.ID, s.Verbose), fmt.Sprint(e.Priority), e.TriggeredBy, e.Status, base.YesNo(len(e.FailedTGAllocs) > 0),
			})
		}
		o.Table([]string{"ID", "Priority", "Triggered By", "Status", "Placement Failures"}, rows)
	}
	for _, e := range evals {
		if e.Status != model.EvalBlocked || len(e.FailedTGAllocs) == 0 {
			continue
		}
		o.Title("Placement Failure")
		reasons := why.Advised(ctx, o.Client, e.Namespace, e.JobID, e.FailedTGAllocs)
		for _, g := range seq.SortedKeys(reasons) {
			o.Print("Task Group %q:", base.Clean(g))
			for _, l := range why.Lines(reasons[g]) {
				o.Print("  %s", base.Clean(l))
			}
		}
		return
	}
}

// actions lists what steppe action can run.
func actions(o *base.IO, job *model.Job) {
	const mostShown = 60 // truncate, because an argument may be a whole script
	var rows [][]string
	for _, a := range job.Actions() {
		line := []rune(strings.Join(strings.Fields(strings.Join(a.CommandLine(), " ")), " "))
		if len(line) > mostShown {
			line = append(line[:mostShown], '…')
		}
		rows = append(rows, []string{a.Name, a.TaskGroupName, a.TaskName, string(line)})
	}
	if rows != nil {
		o.Title("Actions")
		o.Table([]string{"Action", "Task Group", "Task", "Command"}, rows)
	}
}
