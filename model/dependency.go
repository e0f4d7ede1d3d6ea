package model

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Conditions of a dependency.
const (
	// ConditionStarted requires count running instances. Finished instances of a batch job count too.
	ConditionStarted = "started"
	// ConditionHealthy requires count healthy instances. It is the default.
	ConditionHealthy = "healthy"
	// ConditionCompleted requires that all instances of a batch job have completed.
	ConditionCompleted = "completed"
)

// DependencyConditions lists the valid conditions.
func DependencyConditions() []string {
	return []string{ConditionStarted, ConditionHealthy, ConditionCompleted}
}

// Dependency is the depends_on block. It names a group of the same job, or groups of another job,
// that must meet a condition before a group first starts. Package sched/readiness decides which
// groups wait.
//
//	web ──depends_on──► db          web is started after db, updated after db, and
//	                                stopped before db
type Dependency struct {
	Name      string // the block's label: a group of this job, or any name if Job is set
	Job       string // "" means the same job
	Namespace string // namespace of Job; "" for the dependent job's own
	Group     string // group of Job; "" for all of its groups
	Condition string // "" means ConditionHealthy
}

// Asks returns the condition, or the default if none is set.
func (d *Dependency) Asks() string { return cmp.Or(d.Condition, ConditionHealthy) }

// MaxReachedGroups limits the groups that CheckDependencyCycle visits, so that it takes
// milliseconds.
const MaxReachedGroups = 10_000

// GroupKey names a group.
type GroupKey struct{ Namespace, Job, Group string }

// HasDependencies reports whether the job or one of its groups has a depends_on block.
func (j *Job) HasDependencies() bool {
	return j != nil && (len(j.DependsOn) > 0 || slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool { return len(g.DependsOn) > 0 }))
}

// DependenciesOf returns a group's dependencies: first the job's, then its own.
func (j *Job) DependenciesOf(g *TaskGroup) []*Dependency {
	return slices.Concat(j.DependsOn, g.DependsOn)
}

// DependencyTarget returns the job that d points to.
func (j *Job) DependencyTarget(d *Dependency) NamespacedID {
	return NamespacedID{Namespace: cmp.Or(d.Namespace, j.Namespace), ID: cmp.Or(d.Job, j.ID)}
}

// IsLocalDependency reports whether d points to a group of j itself.
func (j *Job) IsLocalDependency(d *Dependency) bool {
	return j.DependencyTarget(d) == NamespacedID{Namespace: j.Namespace, ID: j.ID}
}

// GroupName returns the group that d points to, or "" for all groups of the target job.
func (d *Dependency) GroupName() string {
	if d.Job == "" {
		return d.Name
	}
	return d.Group
}

// DependencyText names the target of d for users: "group db", "group db of job postgres".
func (j *Job) DependencyText(d *Dependency) string {
	id, group := j.DependencyTarget(d), d.GroupName()
	if group != "" && j.IsLocalDependency(d) {
		return "group " + group
	}
	name := "job " + id.ID
	if id.Namespace != j.Namespace {
		name += " in namespace " + id.Namespace
	}
	if group != "" {
		name = "group " + group + " of " + name
	}
	return name
}

// DependencyGroups returns the groups that d selects, in job order. The receiver is the job that d
// points to.
func (j *Job) DependencyGroups(d *Dependency) []*TaskGroup {
	name := d.GroupName()
	return seq.Select(j.TaskGroups, func(g *TaskGroup) bool { return name == "" || g.Name == name })
}

// CheckDependencyCycle refuses a job whose dependencies lead into a cycle. lookup returns nil for a
// job that does not exist. Such a job is checked when it is registered.
func (j *Job) CheckDependencyCycle(lookup func(namespace, id string) *Job) error {
	if !j.HasDependencies() {
		return nil // no cycle can pass through j
	}
	s := &cycleSearch{start: j, lookup: lookup, state: make(map[GroupKey]visitState)}
	for _, g := range j.TaskGroups {
		s.from(GroupKey{j.Namespace, j.ID, g.Name})
		if s.cycle != nil {
			return Errorf(CodeInvalid, "job %q would wait for itself: %s; take one of these dependencies away", j.ID, s.describeCycle())
		}
	}
	if len(s.state) > MaxReachedGroups {
		return Errorf(CodeInvalid, "job %q depends, over others, on more than %d groups, too many to be sure that none waits for itself",
			j.ID, MaxReachedGroups)
	}
	return nil
}

// visitState is how far a cycleSearch has got with a group.
type visitState uint8

const (
	visitOpen visitState = iota + 1 // on the current path
	visitDone                       // leads to no cycle
)

// cycleSearch follows dependencies depth first.
type cycleSearch struct {
	start  *Job
	lookup func(namespace, id string) *Job
	state  map[GroupKey]visitState
	path   []GroupKey
	cycle  []GroupKey
}

func (s *cycleSearch) job(namespace, id string) *Job {
	if namespace == s.start.Namespace && id == s.start.ID {
		return s.start
	}
	return s.lookup(namespace, id)
}

func (s *cycleSearch) from(k GroupKey) {
	if s.state[k] == visitOpen {
		s.cycle = append(slices.Clone(s.path[slices.Index(s.path, k):]), k)
	}
	if s.state[k] != 0 || s.cycle != nil || len(s.state) > MaxReachedGroups {
		return
	}
	s.state[k] = visitOpen
	s.path = append(s.path, k)
	if j := s.job(k.Namespace, k.Job); j != nil {
		if g := j.Group(k.Group); g != nil {
			s.along(j, g)
		}
	}
	s.path = s.path[:len(s.path)-1]
	s.state[k] = visitDone
}

// along visits every group that g depends on.
func (s *cycleSearch) along(j *Job, g *TaskGroup) {
	for _, d := range j.DependenciesOf(g) {
		id := j.DependencyTarget(d)
		target := s.job(id.Namespace, id.ID)
		if target == nil {
			continue
		}
		for _, t := range target.DependencyGroups(d) {
			s.from(GroupKey{id.Namespace, id.ID, t.Name})
			if s.cycle != nil {
				return
			}
		}
	}
}

func (s *cycleSearch) describeCycle() string {
	return strings.Join(seq.Map(s.cycle, func(k GroupKey) string { return k.Text(s.start) }), " → ")
}

// Text names a group as seen from a job: web, postgres.db, other/postgres.db.
func (k GroupKey) Text(from *Job) string {
	switch {
	case k.Namespace != from.Namespace:
		return k.Namespace + "/" + k.Job + "." + k.Group
	case k.Job != from.ID:
		return k.Job + "." + k.Group
	}
	return k.Group
}
