package links

import (
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// State is the part of the cluster's state in which links find their providers.
type State interface {
	Job(namespace, id string) *model.Job
	JobsWithService(namespace, name string) iter.Seq[*model.Job]
}

// Index finds the jobs that have a link to a target.
type Index interface {
	JobsLinkedTo(Target) iter.Seq[*model.Job]
}

// End is a group at one end of a link.
type End struct {
	Job   *model.Job
	Group *model.TaskGroup
}

// Key names the group.
func (e End) Key() model.GroupKey {
	return model.GroupKey{Namespace: e.Job.Namespace, Job: e.Job.ID, Group: e.Group.Name}
}

// IsWanted reports whether the group is meant to have instances, be it only when a request wakes it.
func (e End) IsWanted() bool { return !e.Job.Stop && !e.Job.IsTemplate() && e.Group.Count > 0 }

// Targets returns the names by which links lead to a job.
func Targets(job *model.Job) []Target {
	all := []Target{{Namespace: job.Namespace, Job: job.ID}}
	for _, name := range job.ServiceNames() {
		all = append(all, Target{Namespace: job.Namespace, Service: strings.ToLower(name)})
	}
	return all
}

// GroupsIn returns the groups of a job to which the link leads. A service of another namespace counts only if it is offered, so that
// its users learn nothing else of that namespace.
func (l Link) GroupsIn(job *model.Job) []*model.TaskGroup {
	if job == nil || job.Namespace != l.Namespace {
		return nil
	}
	return seq.Select(job.TaskGroups, func(g *model.TaskGroup) bool {
		if l.Service == "" {
			return job.ID == l.Job && (l.Group == "" || l.Group == g.Name)
		}
		offer := g.Offer(l.Service)
		mayUse := l.Namespace == l.User.Namespace || offer != nil && slices.Contains(offer.Namespaces, l.User.Namespace)
		return mayUse && len(job.ServicesNamed(g, l.Service)) > 0
	})
}

// LeadsTo reports whether the link leads to any group of a job.
func (l Link) LeadsTo(job *model.Job) bool { return len(l.GroupsIn(job)) > 0 }

// Providers returns the groups to which the link leads, stopped or not. A job's are all needed, and of a service's any one will do.
func (l Link) Providers(s State) (all []End) {
	var jobs []*model.Job
	if l.Service == "" {
		jobs = append(jobs, s.Job(l.Namespace, l.Job))
	} else {
		jobs = slices.Collect(s.JobsWithService(l.Namespace, l.Service))
	}
	for _, job := range jobs {
		for _, g := range l.GroupsIn(job) {
			all = append(all, End{job, g})
		}
	}
	return all
}

// Inbound is a link as its provider sees it.
type Inbound struct {
	Link
	From End
}

// To returns the links that lead to a job from other jobs, and from its own groups.
func To(index Index, provider *model.Job) (all []Inbound) {
	for _, target := range Targets(provider) {
		for job := range index.JobsLinkedTo(target) {
			for _, l := range Of(job) {
				if l.Target == target && l.LeadsTo(provider) {
					all = append(all, Inbound{l, End{job, job.Group(l.User.Group)}})
				}
			}
		}
	}
	return all
}

// Follows reports whether a group of a job starts after one of another job.
func Follows(user, provider *model.Job) bool {
	isOther := user.Namespace != provider.Namespace || user.ID != provider.ID
	return isOther && slices.ContainsFunc(user.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(Stated(user, g), func(l Link) bool { return l.LeadsTo(provider) })
	})
}

// JobsBefore returns the other jobs after which a job starts.
func JobsBefore(s State, job *model.Job) (jobs []*model.Job) {
	for _, g := range job.TaskGroups {
		for _, l := range Before(s, job, g) {
			for _, p := range l.Providers(s) {
				if p.Job.Namespace != job.Namespace || p.Job.ID != job.ID {
					seq.AddOnce(&jobs, p.Job)
				}
			}
		}
	}
	return jobs
}

// Before returns the links for which a group waits. Services may use each other, so those in a circle wait for none of it.
// A circle of depends_on blocks alone is refused when it is written.
func Before(s State, job *model.Job, g *model.TaskGroup) []Link {
	return slices.DeleteFunc(Stated(job, g), func(l Link) bool { return l.Source == Uses && l.returns(s) })
}

// returns reports whether stated links lead from the link's providers back to its user.
func (l Link) returns(s State) bool {
	seen := map[model.GroupKey]bool{}
	for queue := l.Providers(s); len(queue) > 0; queue = queue[1:] {
		switch key := queue[0].Key(); {
		case key == l.User, len(seen) > model.MaxReachedGroups:
			return true
		case !seen[key] && !queue[0].Job.Stop:
			seen[key] = true
			for _, next := range Stated(queue[0].Job, queue[0].Group) {
				queue = append(queue, next.Providers(s)...)
			}
		}
	}
	return false
}

// alone is a State that has one job, as if it ran.
type alone struct{ job *model.Job }

// Job implements State. GroupsIn checks the name.
func (a alone) Job(string, string) *model.Job { return a.job }

// JobsWithService implements State.
func (a alone) JobsWithService(string, string) iter.Seq[*model.Job] {
	return slices.Values([]*model.Job{a.job})
}

// GroupsBefore returns the groups of its own job after which a group starts, directly or not, each with the condition that it must
// meet. If two paths reach a group, the shorter one sets the condition.
func GroupsBefore(job *model.Job, group string) map[string]string {
	running := *job
	running.Stop = false
	s, out := alone{&running}, map[string]string{}
	for queue := []string{group}; len(queue) > 0; queue = queue[1:] {
		g := job.Group(queue[0])
		if g == nil {
			continue
		}
		for _, l := range Before(s, job, g) {
			for _, p := range l.GroupsIn(job) {
				if out[p.Name] == "" {
					out[p.Name], queue = l.Condition(job), append(queue, p.Name)
				}
			}
		}
	}
	return out
}

// Condition returns what the link's user waits for in a provider.
func (l Link) Condition(provider *model.Job) string {
	switch {
	case l.Dependency != nil:
		return l.Dependency.Asks()
	case provider.RunsToCompletion(): // it is never called healthy
		return model.ConditionStarted
	}
	return model.ConditionHealthy
}

// IsCut reports whether the link's user lacks what it needs when some of its providers are down.
func (l Link) IsCut(down, providers int) bool {
	return down > 0 && (l.Service == "" || down == providers)
}

// WhyAbsent explains a link that has no provider.
func (l Link) WhyAbsent() string {
	switch {
	case l.Service == "":
		return "there is no such job or group"
	case l.Namespace != l.User.Namespace:
		return "that namespace offers no such service to " + l.User.Namespace
	}
	return "no job has such a service"
}
