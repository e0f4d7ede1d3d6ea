package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/route"
	"github.com/steppe-project/steppe/command/service"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

const (
	// maxFailed is the most failed instances that are described in full.
	maxFailed = 3
	// lastEvents is the number of events shown for a failed task.
	lastEvents = 4
)

// conclude reports the outcome, its cause and what to do about it, and returns the command's result.
func (f *Follower) conclude(ctx context.Context, v *rollout.View, p *rollout.Progress) error {
	id, job := base.Clean(f.jobID), base.InNamespace(f.namespace, f.jobID)
	switch p.Outcome {
	case rollout.Reached:
		if p.NothingRan() {
			f.display.Final(base.Yellow, "Nothing ran: job %q has completed before, and its tasks have not changed. %s", id, runAgain(v.Job))
			return nil
		}
		f.display.Final(base.Green, "%s", success(v.Job, p))
		f.services(ctx, v.Job, p)
		return nil
	case rollout.Stopped:
		what := "is stopped"
		if v.Job == nil {
			what = "is stopped and deleted"
		}
		if v.Eval.TriggeredBy != model.TriggerJobDeregister && (v.Job == nil || v.Job.JobModifyIndex > v.Eval.JobModifyIndex) {
			f.display.Final(base.Yellow, "Job %q %s: somebody stopped it meanwhile, or its release has failed", id, what)
			return &base.Exit{Code: base.ExitError}
		}
		f.display.Final(base.Green, "Job %q %s", id, what)
		return nil
	case rollout.EvalFailed:
		f.display.Final(base.Red, "The evaluation failed: %s", base.Clean(v.Eval.StatusDescription))
		return &base.Exit{Code: base.ExitError}
	case rollout.DeploymentFailed:
		f.display.Final(base.Red, "Job %q, deployment of version %d: %s", id, p.Deployment.JobVersion, base.Clean(p.Deployment.StatusDescription))
		if p.Count[rollout.Failed]+p.Count[rollout.RetriedLater] > 0 {
			f.failing(ctx, p)
		}
		f.unhealthy(p)
		f.unplaced(ctx, p)
		if rollout.AutoReverts(p.Deployment) || p.Deployment.JobVersion == 0 {
			return &base.Exit{Code: base.ExitError}
		}
		f.o.Say("\nNo more instances are updated to this version. Change the job and run it again, or go back to the last stable version: steppe job revert %s",
			job)
		return &base.Exit{Code: base.ExitError}
	case rollout.AwaitsPromotion:
		f.display.Final(base.Green,
			"Job %q, version %d: its canaries are healthy. Promote them with steppe job promote %s, or end this with steppe deployment fail %s",
			id, p.Deployment.JobVersion, job, base.InNamespace(f.namespace, base.ShortID(p.Deployment.ID, f.display.verbose)))
		return nil
	case rollout.Superseded:
		f.display.Final(base.Yellow, "Version %d of job %q was registered meanwhile. See: steppe job status %s", v.Job.Version, id, job)
		return &base.Exit{Code: base.ExitError}
	case rollout.Unplaced:
		f.display.Final(base.Red, "Job %q: not everything could be placed; %s", id, base.Clean(p.Summary()))
		f.unplaced(ctx, p)
		return &base.Exit{Code: base.ExitPlacement}
	case rollout.TasksFailed:
		f.display.Final(base.Red, "Job %q: tasks failed; %s", id, base.Clean(p.Summary()))
		f.failing(ctx, p)
		f.unplaced(ctx, p)
		if p.NothingRan() {
			f.o.Say("\nNothing ran: job %q has failed before, and its tasks have not changed. %s", id, runAgain(v.Job))
		} else if slices.ContainsFunc(p.Instances, givenUp) {
			f.o.Say("\nFailed instances are not retried automatically. To replace them: steppe job eval -force-reschedule %s", job)
		}
		return &base.Exit{Code: base.ExitError}
	}
	f.display.Final(base.Red, "Job %q makes no progress: %s of %d wanted. See: steppe job status %s", id, base.Clean(p.Summary()), p.Desired, job)
	return &base.Exit{Code: base.ExitError}
}

// services prints the addresses of the job's services and routes, and why any instance gets no traffic.
func (f *Follower) services(ctx context.Context, job *model.Job, p *rollout.Progress) {
	if job.RunsToCompletion() || p.Desired == 0 {
		return
	}
	list := service.OfJob(ctx, f.o, job)
	for _, s := range list {
		f.o.Say("%s", service.Line(s))
	}
	service.Problems(f.o.Say, list...)
	route.Announce(f.o, route.OfJob(ctx, f.o, job))
}

// runAgain returns the hint on how to run a finished job again.
func runAgain(job *model.Job) string {
	if job.ParentID != "" {
		return fmt.Sprintf("Launch job %q anew to run it again.", job.ParentID)
	}
	return "To run it again: steppe job start " + base.InNamespace(job.Namespace, job.ID)
}

// givenUp reports whether an instance has failed and nothing is to take its place.
func givenUp(i rollout.Instance) bool {
	return i.Phase == rollout.Failed && i.ClientStatus == model.ClientFailed && i.RetryDelay == 0 && i.NextAllocation == ""
}

func success(job *model.Job, p *rollout.Progress) string {
	id := base.Clean(job.ID)
	n := p.Count
	version := ""
	if job.Version > 0 {
		version = fmt.Sprintf(", version %d", job.Version)
	}
	switch {
	case p.Desired == 0 && rollout.IsPerNode(job):
		return fmt.Sprintf("Job %q%s runs on no node yet: it starts on every suitable node that joins", id, version)
	case p.Desired == 0 && job != nil && job.AllIdle():
		return fmt.Sprintf("Job %q%s is idle: its next request starts it", id, version)
	case p.Desired == 0:
		return fmt.Sprintf("Job %q%s has no instances: its groups have count 0", id, version)
	case job.RunsToCompletion():
		return fmt.Sprintf("Job %q%s has completed: %d of %d", id, version, min(n[rollout.Completed], p.Desired), p.Desired)
	case n[rollout.Outdated] > 0:
		return fmt.Sprintf("Job %q runs: %d of %d%s; %d of an older version on nodes that take no new work",
			id, n[rollout.Running], p.Desired, version, n[rollout.Outdated])
	case n[rollout.Partitioned] > 0:
		return fmt.Sprintf("Job %q runs: %d of %d%s: %s", id, n[rollout.Running]+n[rollout.Partitioned], p.Desired, version, partitions(job, p))
	}
	return fmt.Sprintf("Job %q runs: %d of %d%s", id, n[rollout.Running], p.Desired, version)
}

// partitions describes, for each stateful group with a partitioned update, the lowest instance index that was updated.
func partitions(job *model.Job, p *rollout.Progress) string {
	var out []string
	for _, g := range job.TaskGroups {
		switch {
		case !slices.ContainsFunc(p.Instances, func(i rollout.Instance) bool { return i.Phase == rollout.Partitioned && i.TaskGroup == g.Name }):
		case g.Stateful.OnDelete:
			out = append(out, fmt.Sprintf("each instance of group %q is updated when you stop it", base.Clean(g.Name)))
		case g.Stateful.Partition >= g.Count:
			out = append(out, fmt.Sprintf("the partition of group %q keeps all instances at their old version", base.Clean(g.Name)))
		default:
			out = append(out, fmt.Sprintf("group %q is updated from ordinal %d on", base.Clean(g.Name), g.Stateful.Partition))
		}
	}
	return strings.Join(out, ", ")
}

// unplaced prints why not everything could be placed, and what would help.
func (f *Follower) unplaced(ctx context.Context, p *rollout.Progress) {
	if len(p.Missing) > 0 {
		p.Missing = why.Advised(ctx, f.o.Client, f.namespace, f.jobID, p.Missing)
	}
	for _, g := range seq.SortedKeys(p.Missing) {
		m := p.Missing[g]
		f.o.Say("\nGroup %q: %d %s.", base.Clean(g), 1+m.CoalescedFailures, Shortfall(m))
		for _, l := range why.Lines(m) {
			f.o.Say("  %s", base.Clean(l))
		}
	}
	if p.BlockedEval != "" {
		f.o.Say("\nEvaluation %s waits, and places them as soon as that is possible.", base.ShortID(p.BlockedEval, f.display.verbose))
	}
}

// Shortfall returns the phrase for instances that an evaluation did not place.
func Shortfall(m *model.AllocationMetric) string {
	if len(m.Waits) > 0 {
		return "not begun yet"
	}
	return "could not be placed"
}

// failing prints how instances failed and where to look.
func (f *Follower) failing(ctx context.Context, p *rollout.Progress) {
	shown, where := 0, ""
	for _, i := range p.Instances {
		if i.Phase != rollout.Failed && i.Phase != rollout.RetriedLater {
			continue
		}
		shown++
		if shown > maxFailed {
			continue
		}
		if where == "" {
			where = base.InNamespace(f.namespace, base.ShortID(i.ID, false))
		}
		f.o.Say("\n%s on node %s, allocation %s:", base.Clean(i.Name), base.Clean(i.NodeName), base.ShortID(i.ID, f.display.verbose))
		for _, t := range seq.SortedKeys(i.TaskStates) {
			f.task(ctx, i, t, shown == 1)
		}
		if i.RetryDelay > 0 {
			f.o.Say("  Another one is started %s after the failure.", base.Age(i.RetryDelay.Round(time.Second)))
		}
	}
	if shown > maxFailed {
		f.o.Say("\n... and %d more.", shown-maxFailed)
	}
	f.o.Say("\nLook at: steppe alloc status %s; steppe logs %s", where, where)
}

// unhealthy names the check of the first instance that was not healthy in time.
func (f *Follower) unhealthy(p *rollout.Progress) {
	for _, i := range p.Instances {
		for _, name := range seq.SortedKeys(i.TaskStates) {
			for _, e := range slices.Backward(i.TaskStates[name].Events) {
				if e.Type == model.EventUnhealthy && i.JobVersion == p.Deployment.JobVersion {
					f.o.Say("\n%s on node %s: %s\nLook at: steppe alloc checks %s",
						base.Clean(i.Name), base.Clean(i.NodeName), base.Clean(e.DisplayMessage), base.InNamespace(f.namespace, base.ShortID(i.ID, false)))
					return
				}
			}
		}
	}
}

// task prints a task's last events and, with withLog, the end of its stderr.
func (f *Follower) task(ctx context.Context, i rollout.Instance, name string, withLog bool) {
	st := i.TaskStates[name]
	for _, e := range st.Events[max(0, len(st.Events)-lastEvents):] {
		f.o.Say("  task %q  %s: %s", base.Clean(name), e.Type, base.Clean(e.DisplayMessage))
	}
	if !withLog || st.StartedAt.IsZero() || !st.Failed && st.Restarts == 0 {
		return
	}
	lines := outcome.LastLines(ctx, f.o.Client, i.ID, name, true)
	if len(lines) > 0 {
		f.o.Say("  the end of its standard error:")
	}
	for _, l := range lines {
		f.o.Say("    | %s", base.Clean(l))
	}
}
