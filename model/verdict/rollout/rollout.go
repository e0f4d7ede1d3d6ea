// Package rollout measures how far a job has come since an evaluation: which instances run, which
// are missing, and whether there is anything left to wait for. It is pure, so that clients and
// servers can both use it.
//
// Texts may contain the output of tasks. Escape them before showing them.
//
// Example:
//
//	p := rollout.Measure(&rollout.View{Eval: eval, Job: job, Evals: evals, Allocs: allocs})
//	if p.Outcome == rollout.Waiting {
//		fmt.Println(p.Summary()) // 2 start, 3 run
//	}
package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/standing"
)

// maxRetryDelay is the longest wait for a replacement. An instance that is retried later than that counts as failed.
const maxRetryDelay = 10 * time.Second

// View is the state of a job at one moment.
type View struct {
	Eval   *model.Evaluation   // the evaluation that began the rollout
	Job    *model.Job          // nil if it was purged
	Evals  []*model.Evaluation // all evaluations of the job
	Allocs []*model.AllocListStub
	// Restarts is the result of RestartCounts at the beginning. Those restarts do not count as failures.
	Restarts map[string]uint64
	// Deployment is the deployment for the evaluation's job version, or nil.
	Deployment *model.Deployment
	// Waits lists what each group is waiting for now. If it is nil, the evaluation's own list is used.
	Waits map[string][]string
}

// Outcome is the result of a rollout so far. Every outcome but Waiting ends it.
type Outcome int

// The outcomes.
const (
	Waiting          Outcome = iota
	Reached                  // all instances run, or have completed in a batch job
	Stopped                  // the job is stopped or purged, and nothing runs any more
	Superseded               // somebody registered another version
	EvalFailed               // the evaluation itself failed
	TasksFailed              // instances failed, and are not replaced soon
	Unplaced                 // some instances could not be placed
	Stalled                  // instances are missing, and nothing is under way
	DeploymentFailed         // the deployment failed
	AwaitsPromotion          // the canaries are healthy, and somebody has to promote them
)

// Instance is the newest allocation of one instance, or an allocation that is being stopped.
type Instance struct {
	*model.AllocListStub
	State string // a description for users
	Phase Phase
	// RetryDelay is the time from its failure to its replacement, if one is scheduled.
	RetryDelay time.Duration
}

// Phase is how far an instance has come.
type Phase int

// The phases, in the order in which Summary lists them.
const (
	Starting Phase = iota
	Running
	Completed
	Outdated     // runs an older version, and is to be replaced
	Partitioned  // stays on an older version because of its group's partition setting
	Failed       // failed, and will not be tried again
	RetriedLater // failed, and will be tried again after more than maxRetryDelay
	Stopping
)

// Progress is the result of Measure.
type Progress struct {
	Outcome   Outcome
	Desired   int
	Instances []Instance
	Count     map[Phase]int
	// Missing holds the groups that could not be placed completely.
	Missing     map[string]*model.AllocationMetric
	BlockedEval string // the id of the evaluation that waits to place them
	Deployment  *model.Deployment
	Since       uint64 // the index at which the rollout began
}

// Measure returns the progress of a rollout.
func Measure(v *View) *Progress {
	p := &Progress{Count: map[Phase]int{}, Deployment: v.Deployment, Since: v.Eval.CreateIndex}
	p.collect(v)
	for _, i := range p.Instances {
		p.Count[i.Phase]++
	}
	p.Missing, p.BlockedEval = Missing(v)
	p.Outcome = p.withDeployment(p.judge(v))
	return p
}

// withDeployment adjusts an outcome for the deployment's status. The outcome is never Reached while the deployment is active.
func (p *Progress) withDeployment(out Outcome) Outcome {
	d := p.Deployment
	switch {
	case d == nil || out == EvalFailed || out == Stopped:
		return out
	case d.Status == model.DeploymentFailed && out == Reached && d.ModifyIndex < p.Since:
		return Reached // the deployment failed before this rollout, and all instances run now
	case d.Status == model.DeploymentFailed:
		return DeploymentFailed
	case !d.Active() || out == Superseded || out == Unplaced:
		return out
	case out == TasksFailed && !AutoReverts(d):
		return out
	case p.awaitsPromotion():
		return AwaitsPromotion
	}
	return Waiting
}

// AutoReverts reports whether a failure of the deployment reverts the job.
func AutoReverts(d *model.Deployment) bool {
	return d.AutoReverts()
}

// awaitsPromotion reports whether only a manual promotion is missing: the canaries are healthy,
// and so are the groups without canaries.
func (p *Progress) awaitsPromotion() bool {
	healthy := map[string]int{}
	for _, i := range p.Instances {
		if s := i.DeploymentStatus; s != nil && s.Canary && s.Healthy != nil && *s.Healthy && i.Phase == Running {
			healthy[i.TaskGroup]++
		}
	}
	waits := p.Deployment.UnpromotedGroups()
	for _, g := range waits {
		if s := p.Deployment.TaskGroups[g]; s.AutoPromote || healthy[g] < s.DesiredCanaries {
			return false
		}
	}
	for name, s := range p.Deployment.TaskGroups {
		if !slices.Contains(waits, name) && !s.Done() {
			return false
		}
	}
	return len(waits) > 0
}

// judge returns the outcome without regard to the deployment.
func (p *Progress) judge(v *View) Outcome {
	n := p.Count
	live := n[Starting] + n[Running] + n[Outdated] + n[Partitioned] + n[Stopping]
	switch {
	case v.Eval.Status == model.EvalFailed:
		return EvalFailed
	case v.Job == nil || v.Job.Stop:
		if live == 0 && v.Eval.Terminal() {
			return Stopped
		}
		return Waiting
	case v.Eval.JobModifyIndex > 0 && v.Job.JobModifyIndex > v.Eval.JobModifyIndex:
		return Superseded
	case undecided(v) || n[Starting] > 0:
		return Waiting
	case n[Failed]+n[RetriedLater] > 0:
		return TasksFailed
	case len(p.Missing) > 0 && (waitsForOwnGroups(v.Job, p.Missing) || p.awaitsReplica(v.Job)):
		return Waiting
	case len(p.Missing) > 0:
		return Unplaced
	case n[Stopping] > 0:
		return Waiting
	case v.Job.RunsToCompletion():
		if n[Completed] >= p.Desired {
			return Reached
		}
		if n[Running] > 0 {
			return Waiting
		}
	case n[Running]+n[Partitioned]+n[Completed] >= p.Desired:
		return Reached
	}
	if scheduled(v) {
		return Waiting
	}
	if n[Running]+n[Outdated] >= p.Desired && IsPerNode(v.Job) {
		return Reached // nodes that accept no new work keep their outdated instances
	}
	return Stalled
}

// awaitsReplica reports whether a database's primary runs. The leader gives its replica a volume, and so a node, only after that.
func (p *Progress) awaitsReplica(job *model.Job) bool {
	return apps.Replicated(job) && p.Count[Running] > 0 && p.Deployment.Active()
}

// waitsForOwnGroups reports whether the missing instances wait only for other groups of the same job.
func waitsForOwnGroups(job *model.Job, missing map[string]*model.AllocationMetric) bool {
	for _, g := range job.TaskGroups {
		m := missing[g.Name]
		if m == nil {
			continue
		}
		other := func(l links.Link) bool { return !l.LeadsTo(job) }
		if len(m.Waits) == 0 || len(m.Remedies) > 0 || slices.ContainsFunc(links.Stated(job, g), other) {
			return false
		}
	}
	return true
}

// scheduled tells whether the scheduler will look at the job again.
func scheduled(v *View) bool {
	return slices.ContainsFunc(v.Evals, func(e *model.Evaluation) bool { return !e.Terminal() })
}

// IsPerNode reports whether the job has one instance on each suitable node.
func IsPerNode(j *model.Job) bool {
	return j.Type == model.JobTypeSystem || j.Type == model.JobTypeSysbatch
}

// undecided reports whether an evaluation is still waiting for the scheduler.
func undecided(v *View) bool {
	if !v.Eval.Terminal() {
		return true
	}
	return slices.ContainsFunc(v.Evals, func(e *model.Evaluation) bool { return e.Status == model.EvalPending && delay(e) == 0 })
}

// delay returns how long an evaluation was postponed. It compares two timestamps from the servers' clock.
func delay(e *model.Evaluation) time.Duration {
	if e.WaitUntil.IsZero() {
		return 0
	}
	return max(e.WaitUntil.Sub(time.Unix(0, e.CreateTime)), 0)
}

// Missing returns the groups that the scheduler's last decision could not place, and the id of
// the blocked evaluation that waits for them.
func Missing(v *View) (map[string]*model.AllocationMetric, string) {
	last := v.Eval
	for _, e := range v.Evals {
		if e.Status == model.EvalComplete && e.ModifyIndex > last.ModifyIndex {
			last = e
		}
	}
	for _, e := range v.Evals {
		if e.Status == model.EvalBlocked && len(e.FailedTGAllocs) > 0 && len(last.FailedTGAllocs) > 0 {
			return v.current(e.FailedTGAllocs), e.ID
		}
	}
	return last.FailedTGAllocs, ""
}

// collect finds the instances: the newest allocation of each name, and those
// that are being stopped.
func (p *Progress) collect(v *View) {
	newest := map[string]*model.AllocListStub{}
	tries := map[string]int{}
	for _, a := range v.Allocs {
		if !expected(v.Job, a) && (a.ClientStatus == model.ClientFailed || a.ClientStatus == model.ClientComplete || a.ClientStatus == model.ClientLost) {
			continue // the job no longer has this instance
		}
		key := a.Name
		if v.Job != nil && IsPerNode(v.Job) {
			key += "@" + a.NodeID
		}
		if a.DeploymentStatus != nil && a.DeploymentStatus.Canary {
			if v.Job != nil && a.JobVersion != v.Job.Version && a.ClientStatus == model.ClientFailed {
				continue // a canary of an abandoned update
			}
			key += " canary"
		}
		if a.ClientStatus == model.ClientFailed && a.CreateIndex >= v.Eval.CreateIndex {
			tries[key]++
		}
		if a.DesiredStatus != model.DesiredRun && !isCutShort(v, a) {
			if a.ClientStatus == model.ClientRunning || a.ClientStatus == model.ClientPending {
				p.Instances = append(p.Instances, stopping(a))
			}
			continue
		}
		if n := newest[key]; n == nil || a.CreateIndex > n.CreateIndex {
			newest[key] = a
		}
	}
	for key, a := range newest {
		p.Instances = append(p.Instances, classify(v, a, tries[key]))
	}
	slices.SortFunc(p.Instances, func(a, b Instance) int { return standing.CompareInstances(a.AllocListStub, b.AllocListStub) })
	switch {
	case v.Job == nil || v.Job.Stop:
	case IsPerNode(v.Job):
		p.Desired = len(newest)
	default:
		for _, g := range v.Job.WithoutIdle().TaskGroups {
			p.Desired += g.Count
		}
	}
}

// NothingRan reports whether every instance had ended before the rollout began.
func (p *Progress) NothingRan() bool {
	return len(p.Instances) > 0 && !slices.ContainsFunc(p.Instances, func(i Instance) bool {
		return standing.Live(i.AllocListStub) || i.ModifyIndex >= p.Since
	})
}

// Summary counts the instances by phase, such as "2 start, 3 run".
func (p *Progress) Summary() string {
	if d := p.Deployment; d.Active() && strings.HasPrefix(d.StatusDescription, model.DeploymentDescPulling) {
		return d.StatusDescription
	}
	words := map[Phase]string{
		Running: "run", Starting: "start", Completed: "have completed", Outdated: "run an older version",
		Partitioned: "keep an older version", Failed: "failed",
		RetriedLater: "failed and are tried again", Stopping: "are being stopped",
	}
	parts := seq.Map(seq.SortedKeys(p.Count), func(phase Phase) string { return fmt.Sprintf("%d %s", p.Count[phase], words[phase]) })
	return cmp.Or(strings.Join(parts, ", "), "nothing runs")
}

// current returns the unplaced groups with up-to-date lists of what they wait for. The lists in a blocked
// evaluation are stale when a dependency has been partly met. A group whose wait is over is left out, because it
// is about to be placed.
func (v *View) current(missing map[string]*model.AllocationMetric) map[string]*model.AllocationMetric {
	out := map[string]*model.AllocationMetric{}
	for group, m := range missing {
		if now, known := v.Waits[group]; !known || m == nil || len(m.Waits) == 0 {
			out[group] = m
		} else if len(now) > 0 || m.NodePool != "" {
			next := *m
			next.Waits = now
			out[group] = &next
		}
	}
	return out
}
