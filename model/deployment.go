package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// Deployment statuses.
const (
	DeploymentRunning    = "running"
	DeploymentPaused     = "paused"
	DeploymentFailed     = "failed"
	DeploymentSuccessful = "successful"
	DeploymentCancelled  = "cancelled"
)

// Deployment is the roll-out of one version of a service or system job, gated by health.
//
//	            ┌─ paused ◄─► running ─┐
//	created ────┤                      ├─► successful | failed | cancelled
//	            └──────────────────────┘
//
// A job has at most one active deployment, which belongs to its newest version. A group with
// canaries waits for promotion, which makes them ordinary instances. The canaries of a system job
// replace instances instead of running beside them.
type Deployment struct {
	ID                 string
	Namespace          string
	JobID              string
	JobVersion         uint64
	JobModifyIndex     uint64
	JobSpecModifyIndex uint64
	JobCreateIndex     uint64
	IsMultiregion      bool
	TaskGroups         map[string]*DeploymentState
	Status             string
	StatusDescription  string
	CreateIndex        uint64
	ModifyIndex        uint64
	CreateTime         int64
	ModifyTime         int64
	HealthIndex        uint64 `json:"-"` // log index of the last change that may let the rollout proceed
}

// DeploymentState is one group's progress.
type DeploymentState struct {
	PlacedCanaries    []string
	AutoRevert        bool
	AutoPromote       bool
	ProgressDeadline  time.Duration
	RequireProgressBy time.Time
	Promoted          bool
	DesiredCanaries   int
	DesiredTotal      int
	PlacedAllocs      int
	HealthyAllocs     int
	UnhealthyAllocs   int
	LiveAllocs        int `json:"-"` // placed, and neither terminal nor unknown
	// PullOn lists the nodes that must pull the new images before any instance is replaced, and is cleared once
	// they have. PullError is why the last attempt failed.
	PullOn    []string `msg:",omitempty" json:",omitempty"`
	PullError string   `msg:",omitempty" json:",omitempty"`
}

// Pulling reports whether the group, which may be nil, waits for its new images.
func (s *DeploymentState) Pulling() bool { return s != nil && len(s.PullOn) > 0 }

// Values of Deployment.StatusDescription.
const (
	DeploymentDescRunning        = "Deployment is running"
	DeploymentDescNeedsPromotion = "Deployment is running, and waits for its canaries to be promoted"
	DeploymentDescPulling        = "Deployment is running, and pulls the new image before it stops an instance"
	DeploymentDescPullFailed     = "Failed before an instance was stopped, because the new image could not be pulled"
	DeploymentDescPaused         = "Deployment is paused"
	DeploymentDescSuccessful     = "Deployment completed: all instances are of the new version, and healthy"
	DeploymentDescNewer          = "Cancelled because the job has a newer version"
	DeploymentDescStopped        = "Cancelled because the job is stopped"
	DeploymentDescUnhealthy      = "Failed because of an unhealthy allocation"
	DeploymentDescDeadline       = "Failed because a group made no progress within progress_deadline"
	DeploymentDescOperator       = "Failed because an operator said so"
)

// DeploymentStrategy returns the update block that governs a group's deployments, or nil if it has
// no deployments. With max_parallel = 0 all instances are replaced at once, without one.
func (j *Job) DeploymentStrategy(g *TaskGroup) *UpdateStrategy {
	if j.Type != JobTypeService && j.Type != JobTypeSystem {
		return nil
	}
	u := cmp.Or(g.Update, j.Update)
	if u == nil || u.MaxParallel <= 0 {
		return nil
	}
	return u
}

// HealthCheckChecks is the health_check value that waits for service checks to pass.
const HealthCheckChecks = "checks"

// HealthCheckManual is the health_check with which an operator sets health.
const HealthCheckManual = "manual"

// NewDeployment returns the deployment for a job version, or nil if no group takes part. The function waits
// reports whether a group begins with canaries.
func NewDeployment(id string, job *Job, now time.Time, waits func(g *TaskGroup) bool) *Deployment {
	d := &Deployment{
		ID: id, Namespace: job.Namespace, JobID: job.ID, JobVersion: job.Version, JobModifyIndex: job.ModifyIndex,
		JobSpecModifyIndex: job.JobModifyIndex, JobCreateIndex: job.CreateIndex, Status: DeploymentRunning,
		TaskGroups: make(map[string]*DeploymentState), CreateTime: now.UnixNano(), ModifyTime: now.UnixNano(),
	}
	for _, g := range job.TaskGroups {
		u := job.DeploymentStrategy(g)
		if u == nil || g.Count <= 0 {
			continue
		}
		s := &DeploymentState{
			AutoRevert: u.AutoRevert, AutoPromote: u.AutoPromote, ProgressDeadline: u.ProgressDeadline, DesiredTotal: g.Count,
		}
		if u.Canary > 0 && waits(g) {
			s.DesiredCanaries = min(u.Canary, g.Count)
		}
		if job.Type == JobTypeSystem && s.ProgressDeadline > 0 {
			s.ProgressDeadline += u.Stagger // each rollout step may also wait for the stagger delay
		}
		s.ResetDeadline(now)
		d.TaskGroups[g.Name] = s
	}
	if len(d.TaskGroups) == 0 {
		return nil
	}
	d.StatusDescription = d.Describe()
	return d
}

// ResetDeadline restarts the group's progress_deadline.
func (s *DeploymentState) ResetDeadline(now time.Time) {
	s.RequireProgressBy = time.Time{}
	if s.ProgressDeadline > 0 {
		s.RequireProgressBy = now.Add(s.ProgressDeadline).UTC()
	}
}

// Active reports whether a deployment has not ended.
func (d *Deployment) Active() bool {
	return d != nil && (d.Status == DeploymentRunning || d.Status == DeploymentPaused)
}

// IsOf reports whether the deployment belongs to this version of the job.
func (d *Deployment) IsOf(job *Job) bool {
	return d != nil && job != nil && d.JobVersion == job.Version && d.JobCreateIndex == job.CreateIndex
}

// NeedsPromotion reports whether a group has canaries that are not promoted.
func (s *DeploymentState) NeedsPromotion() bool {
	return s != nil && s.DesiredCanaries > 0 && !s.Promoted
}

// GroupNames returns the sorted names of the deployment's groups.
func (d *Deployment) GroupNames() []string { return seq.SortedKeys(d.TaskGroups) }

// UnpromotedGroups returns the groups that wait for a promotion.
func (d *Deployment) UnpromotedGroups() []string {
	return slices.DeleteFunc(d.GroupNames(), func(g string) bool { return !d.TaskGroups[g].NeedsPromotion() })
}

// EvalDescStopsFirst describes an evaluation that has found no room for a canary, and does without.
const EvalDescStopsFirst = "no room for a second instance: the old one stops first, if the new one then fits"

// SkipCanaries lets a group's instances be replaced without canaries.
func (d *Deployment) SkipCanaries(group string) {
	d.TaskGroups[group].DesiredCanaries = 0
	d.StatusDescription = d.Describe()
}

// CountsAwaitPromotion reports whether the deployment's version of a job has lowered a count of an earlier one, which has not taken
// effect, because its canaries are not promoted. d may be nil.
func (d *Deployment) CountsAwaitPromotion(job, earlier *Job) bool {
	return d != nil && slices.ContainsFunc(job.TaskGroups, func(g *TaskGroup) bool {
		was := earlier.Group(g.Name)
		return was != nil && g.Count < was.Count && d.TaskGroups[g.Name].NeedsPromotion()
	})
}

// Describe returns the StatusDescription of an active deployment.
func (d *Deployment) Describe() string {
	switch {
	case d.Status == DeploymentPaused:
		return DeploymentDescPaused
	case len(d.UnpromotedGroups()) > 0:
		return DeploymentDescNeedsPromotion
	}
	for _, name := range d.GroupNames() {
		if s := d.TaskGroups[name]; s.PullError != "" {
			return DeploymentDescPulling + "; it tries again after: " + s.PullError
		} else if s.Pulling() {
			return DeploymentDescPulling
		}
	}
	return DeploymentDescRunning
}

// Copy returns a deep copy.
func (d *Deployment) Copy() *Deployment {
	next := *d
	next.TaskGroups = make(map[string]*DeploymentState, len(d.TaskGroups))
	for name, s := range d.TaskGroups {
		own := *s
		own.PlacedCanaries = slices.Clone(s.PlacedCanaries)
		next.TaskGroups[name] = &own
	}
	return &next
}

// Healthy reports whether the allocation was judged healthy and is not unknown. Before the first
// verdict it is neither Healthy nor Unhealthy.
func (a *Allocation) Healthy() bool {
	return hasHealthVerdict(a) && *a.DeploymentStatus.Healthy && a.ClientStatus != ClientUnknown
}

// Unhealthy reports whether the allocation was judged unhealthy.
func (a *Allocation) Unhealthy() bool { return hasHealthVerdict(a) && !*a.DeploymentStatus.Healthy }

func hasHealthVerdict(a *Allocation) bool {
	return a.DeploymentStatus != nil && a.DeploymentStatus.Healthy != nil
}

// IsCanary reports whether an allocation is a canary that was not promoted.
func (a *Allocation) IsCanary() bool { return a.DeploymentStatus != nil && a.DeploymentStatus.Canary }

// HealthyCanaries counts the group's canaries that are healthy and not terminal.
func (s *DeploymentState) HealthyCanaries(alloc func(id string) *Allocation) int {
	n := 0
	for _, id := range s.PlacedCanaries {
		if a := alloc(id); a != nil && !a.Terminal() && a.Healthy() {
			n++
		}
	}
	return n
}

// RolledOut reports whether the group needs no promotion and all its new instances are placed.
func (s *DeploymentState) RolledOut() bool {
	return !s.NeedsPromotion() && s.LiveAllocs >= s.DesiredTotal
}

// Done reports whether the group needs no promotion and all its new instances are healthy.
func (s *DeploymentState) Done() bool {
	return !s.NeedsPromotion() && s.HealthyAllocs >= s.DesiredTotal
}

// AutoReverts reports whether the job is reverted when the deployment fails.
func (d *Deployment) AutoReverts() bool {
	return slices.ContainsFunc(d.GroupNames(), func(g string) bool { return d.TaskGroups[g].AutoRevert })
}
