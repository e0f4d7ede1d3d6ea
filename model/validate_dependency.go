package model

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// MaxDependencies limits the depends_on blocks of a job or group. The scheduler checks each at
// every decision.
const MaxDependencies = 64

// DependencyProblems validates the depends_on, uses and offer blocks of a canonical job, without reading other jobs.
func (j *Job) DependencyProblems() []Problem {
	c := &dependencyChecker{job: j}
	c.list(JobPath, nil, j.DependsOn)
	for _, g := range j.TaskGroups {
		p := JobPath.Label("group", g.Name)
		c.list(p, g, g.DependsOn)
		c.uses(p, g)
		c.offers(p, g)
	}
	if len(c.problems) == 0 {
		if err := j.CheckDependencyCycle(func(string, string) *Job { return nil }); err != nil {
			c.add(JobPath, err.(*Error).Message, "")
		}
	}
	return c.problems
}

type dependencyChecker struct {
	job      *Job
	problems []Problem
}

func (c *dependencyChecker) add(p Path, message, hint string) {
	c.problems = append(c.problems, Problem{Path: string(p), Message: message, Hint: hint})
}

// list validates the depends_on blocks of a group, or those of the job itself if the group is nil.
func (c *dependencyChecker) list(p Path, g *TaskGroup, list []*Dependency) {
	if len(list) > MaxDependencies {
		c.add(p, fmt.Sprintf("%d depends_on blocks are too many", len(list)), fmt.Sprintf("at most %d", MaxDependencies))
		return
	}
	seen := map[string]bool{}
	for _, d := range list {
		at := p.Label("depends_on", d.Name)
		if seen[d.Name] {
			c.add(at, fmt.Sprintf("the label %q is used twice", d.Name), "")
		}
		seen[d.Name] = true
		if !slices.Contains(DependencyConditions(), d.Asks()) {
			c.add(at.Attr("condition"), fmt.Sprintf("%q is not a valid value", d.Condition), "one of: "+strings.Join(DependencyConditions(), ", "))
			continue
		}
		for _, s := range []string{d.Name, d.Job, d.Namespace, d.Group} {
			if len(s) > MaxNameLength || strings.ContainsFunc(s, unicode.IsControl) {
				c.add(at, fmt.Sprintf("%.40q is no name", s), fmt.Sprintf("at most %d bytes, no control characters", MaxNameLength))
			}
		}
		c.target(at, g, d)
	}
}

// target checks the job and group that a dependency points to.
func (c *dependencyChecker) target(at Path, g *TaskGroup, d *Dependency) {
	switch {
	case d.Name == "":
		c.add(at, "a dependency needs a label", `depends_on "db" { ... }: a group of this job, or any name with job = "..." in it`)
	case d.Job == "" && (d.Namespace != "" || d.Group != ""):
		c.add(at, "namespace and group say more of another job, and none is named", `job = "..."; a group of this job is named by the label alone`)
	case d.Job == "" && g == nil:
		c.add(at, "a dependency of the whole job is one on another job", `job = "..."; what is between groups of this job is written in the groups`)
	case !c.job.IsLocalDependency(d):
	case g == nil || d.GroupName() == "":
		c.add(at, "the job would wait for itself", "name another job, or write it in a group and name a group of this job")
	default:
		c.own(at, g, d)
	}
}

// own checks a dependency on a group of the same job.
func (c *dependencyChecker) own(at Path, g *TaskGroup, d *Dependency) {
	name := d.GroupName()
	switch {
	case c.job.Group(name) == nil:
		var names []string
		for _, other := range c.job.TaskGroups {
			if other != g {
				names = append(names, other.Name)
			}
		}
		hint := `another job is named with job = "..."`
		if len(names) > 0 {
			hint = "the job's other groups: " + strings.Join(names[:min(len(names), 10)], ", ") + "; " + hint
		}
		c.add(at, fmt.Sprintf("the job has no group %q", name), hint)
	case name == g.Name:
		c.add(at, fmt.Sprintf("group %q would wait for itself", name), "name another group")
	default:
		if message, hint := c.job.ConditionProblem(d.Asks()); message != "" {
			c.add(at.Attr("condition"), message, hint)
		}
	}
}

// ConditionProblem returns why the job's groups can never meet a condition, and returns "" if they
// can.
func (j *Job) ConditionProblem(condition string) (message, hint string) {
	batch := j.Type == JobTypeBatch || j.Type == JobTypeSysbatch
	switch {
	case condition == ConditionCompleted && !batch:
		return fmt.Sprintf("a %s job does not complete", j.Type), `condition = "healthy" or "started"`
	case condition == ConditionHealthy && batch:
		return fmt.Sprintf("nothing of a %s job is ever called healthy", j.Type), `condition = "completed" or "started"`
	}
	return "", ""
}

// CheckConditions refuses a dependency whose condition the target job can never meet. lookup
// returns nil for a job that does not exist.
func (j *Job) CheckConditions(lookup func(namespace, id string) *Job) error {
	for _, g := range j.TaskGroups {
		for _, d := range j.DependenciesOf(g) {
			id := j.DependencyTarget(d)
			target := lookup(id.Namespace, id.ID)
			if target == nil || j.IsLocalDependency(d) {
				continue
			}
			if message, hint := target.ConditionProblem(d.Asks()); message != "" {
				return Errorf(CodeInvalid, "group %q depends on job %q being %s, and %s: write %s", g.Name, id.ID, d.Asks(), message, hint)
			}
		}
	}
	return nil
}
