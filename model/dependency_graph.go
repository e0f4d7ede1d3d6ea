// This file is the order that dependencies give to the groups of jobs: which
// group comes after which, and that none comes after itself. It is part of the model:
// pure rules.
//
//	web ──depends_on──► db          web is started after db, updated after db, and
//	                                stopped before db
//
// Contract and invariants:
//
//   - A group's dependencies are those of its job, then its own.
//   - What Problems and Check let pass has no cycle: Problems sees one job, Check all that
//     can be reached from it, at most MaxReached groups.
//   - A dependency on what does not exist is none yet: a job that comes later is checked
//     when it comes.
//
// Example:
//
//	if err := CheckDependencyCycle(job, state.Job); err != nil { ... } // web → postgres.db → web

package model

import (
	"cmp"
	"slices"
	"strings"
)

// MaxReachedGroups bounds the groups that Check looks at: far more than a person can think of
// as one thing, and milliseconds.
const MaxReachedGroups = 10_000

// GroupKey names a group.
type GroupKey struct{ Namespace, Job, Group string }

// HasDependencies tells whether anything of a job depends on something.
func (j *Job) HasDependencies() bool {
	return j != nil && (len(j.DependsOn) > 0 || slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool { return len(g.DependsOn) > 0 }))
}

// DependenciesOf are the dependencies of a group: its job's, then its own.
func (j *Job) DependenciesOf(g *TaskGroup) []*Dependency {
	return slices.Concat(j.DependsOn, g.DependsOn)
}

// DependencyTarget is the job that a dependency of j is about.
func (j *Job) DependencyTarget(d *Dependency) NamespacedID {
	return NamespacedID{Namespace: cmp.Or(d.Namespace, j.Namespace), ID: cmp.Or(d.Job, j.ID)}
}

// OwnsDependency tells whether a dependency is about a group of the same job.
func (j *Job) OwnsDependency(d *Dependency) bool {
	return j.DependencyTarget(d) == NamespacedID{Namespace: j.Namespace, ID: j.ID}
}

// GroupName is the group that a dependency names; "" for all of its job.
func (d *Dependency) GroupName() string {
	if d.Job == "" {
		return d.Name
	}
	return d.Group
}

// DependencyText name what a dependency of j is about: "group db", "group db of job postgres".
func (j *Job) DependencyText(d *Dependency) string {
	id, group := j.DependencyTarget(d), d.GroupName()
	if group != "" && j.OwnsDependency(d) {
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

// DependencyGroups are the groups of a job that a dependency on it is about, in the job's order.
func (target *Job) DependencyGroups(d *Dependency) []*TaskGroup {
	name := d.GroupName()
	var out []*TaskGroup
	for _, g := range target.TaskGroups {
		if name == "" || g.Name == name {
			out = append(out, g)
		}
	}
	return out
}

// GroupsBefore are the groups of a job that come before one of them, each with the condition
// that has to be met: what it depends on, what that depends on, and so on. A group that
// is reached twice has the condition of the shorter way.
func (j *Job) GroupsBefore(group string) map[string]string {
	out := make(map[string]string)
	for next := []string{group}; len(next) > 0; {
		g := findGroup(j, next[0])
		next = next[1:]
		if g == nil {
			continue
		}
		for _, d := range j.DependenciesOf(g) {
			if !j.OwnsDependency(d) {
				continue
			}
			for _, t := range j.DependencyGroups(d) {
				if out[t.Name] == "" {
					out[t.Name] = d.Asks()
					next = append(next, t.Name)
				}
			}
		}
	}
	return out
}

func findGroup(j *Job, group string) *TaskGroup {
	for _, g := range j.TaskGroups {
		if g.Name == group {
			return g
		}
	}
	return nil
}

// Dependents are the groups of other jobs that depend on a group of this one, in words;
// at most limit of them.
func (j *Job) Dependents(others func(yield func(*Job) bool), limit int) []string {
	var out []string
	id := NamespacedID{Namespace: j.Namespace, ID: j.ID}
	for o := range others {
		if o.Stop || o.Namespace == j.Namespace && o.ID == j.ID || !o.HasDependencies() {
			continue
		}
		for _, g := range o.TaskGroups {
			on := func(d *Dependency) bool { return o.DependencyTarget(d) == id }
			if len(out) < limit && slices.ContainsFunc(o.DependenciesOf(g), on) {
				out = append(out, GroupKey{o.Namespace, o.ID, g.Name}.text(j))
			}
		}
	}
	return out
}

// CheckDependencyCycle finds a cycle that a job is part of among those that lookup knows (nil: there is
// no such job).
func (j *Job) CheckDependencyCycle(lookup func(namespace, id string) *Job) error {
	if !j.HasDependencies() {
		return nil // nothing can lead back from what leads nowhere
	}
	s := &cycleSearch{start: j, lookup: lookup, state: make(map[GroupKey]visitState)}
	for _, g := range j.TaskGroups {
		if s.from(GroupKey{j.Namespace, j.ID, g.Name}); s.cycle != nil {
			return Errorf(CodeInvalid, "job %q would wait for itself: %s; take one of these dependencies away", j.ID, s.words())
		}
	}
	if len(s.state) > MaxReachedGroups {
		return Errorf(CodeInvalid, "job %q depends, over others, on more than %d groups, too many to be sure that none waits for itself", j.ID, MaxReachedGroups)
	}
	return nil
}

// visitState of a search with a group.
type visitState uint8

const (
	open visitState = iota + 1 // on the way that is looked at
	done                       // leads to no cycle
)

// cycleSearch goes along dependencies, depth first.
type cycleSearch struct {
	start  *Job
	lookup func(namespace, id string) *Job
	state  map[GroupKey]visitState
	way    []GroupKey
	cycle  []GroupKey
}

func (s *cycleSearch) job(namespace, id string) *Job {
	if namespace == s.start.Namespace && id == s.start.ID {
		return s.start
	}
	return s.lookup(namespace, id)
}

func (s *cycleSearch) from(k GroupKey) {
	if s.state[k] == open {
		s.cycle = append(slices.Clone(s.way[slices.Index(s.way, k):]), k)
	}
	if s.state[k] != 0 || s.cycle != nil || len(s.state) > MaxReachedGroups {
		return
	}
	s.state[k] = open
	s.way = append(s.way, k)
	if j := s.job(k.Namespace, k.Job); j != nil {
		if g := findGroup(j, k.Group); g != nil {
			s.along(j, g)
		}
	}
	s.way = s.way[:len(s.way)-1]
	s.state[k] = done
}

// along goes to all that a group depends on.
func (s *cycleSearch) along(j *Job, g *TaskGroup) {
	for _, d := range j.DependenciesOf(g) {
		id := j.DependencyTarget(d)
		target := s.job(id.Namespace, id.ID)
		if target == nil {
			continue
		}
		for _, t := range target.DependencyGroups(d) {
			if s.from(GroupKey{id.Namespace, id.ID, t.Name}); s.cycle != nil {
				return
			}
		}
	}
}

func (s *cycleSearch) words() string {
	names := make([]string, len(s.cycle))
	for i, k := range s.cycle {
		names[i] = k.text(s.start)
	}
	return strings.Join(names, " → ")
}

// text names a group as seen from a job: web, postgres.db, other/postgres.db.
func (k GroupKey) text(from *Job) string {
	switch {
	case k.Namespace != from.Namespace:
		return k.Namespace + "/" + k.Job + "." + k.Group
	case k.Job != from.ID:
		return k.Job + "." + k.Group
	}
	return k.Group
}
