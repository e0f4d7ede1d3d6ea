package model

import (
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// TriggerOrdinal marks evaluations caused by a change that an instance of a stateful group may be waiting for.
const TriggerOrdinal = "stateful-order"

// endSlack is the extra time that a node gets to stop an instance, beyond its tasks' own timeouts.
const endSlack = 10 * time.Second

// OrdinalWaitPrefix begins the StatusDescription of an evaluation in which instances of a stateful group are
// waiting.
const OrdinalWaitPrefix = "Stateful: "

// Stateful returns the stateful block of a job's group; nil for none.
func (j *Job) Stateful(name string) *StatefulConfig {
	if g := j.Group(name); g != nil {
		return g.Stateful
	}
	return nil
}

// IsStateful reports whether the allocation's group is stateful in the job version that it runs.
func (a *Allocation) IsStateful() bool { return a.Job.Stateful(a.TaskGroup) != nil }

// HasStatefulGroup reports whether a group of a job is stateful.
func (j *Job) HasStatefulGroup() bool {
	return j != nil && slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool { return g != nil && g.Stateful != nil })
}

// EndWithin returns how long an ordered group waits for one instance to stop before it stops the
// next.
func (g *TaskGroup) EndWithin() time.Duration {
	delay := time.Duration(0)
	for _, t := range g.Tasks {
		delay = max(delay, t.ShutdownDelay)
	}
	return g.ShutdownDelay + delay + g.StopDuration() + endSlack
}

// EndsBy returns when the scheduler gives up waiting for a stopping allocation.
func (a *Allocation) EndsBy(g *TaskGroup) time.Time {
	return time.Unix(0, a.ModifyTime).UTC().Add(g.EndWithin())
}

// FirstUpdated returns the lowest ordinal that updates replace. c may be nil.
func (c *StatefulConfig) FirstUpdated() int {
	switch {
	case c == nil:
		return math.MinInt
	case c.OnDelete:
		return math.MaxInt
	}
	return c.Partition
}

// PartitionSpares reports whether updates skip the allocation, because of the partition or on_delete setting of its stateful group.
func (j *Job) PartitionSpares(a *Allocation) bool {
	return a.Index() < j.Stateful(a.TaskGroup).FirstUpdated()
}

// OrdinalHolder describes the allocation that still occupies an index (ordinal) of a stateful group, or returns ""
// if the index is free. It is free once all its allocations have ended, or are marked lost in stops. versions
// holds the plan's job version, then any newer one. The rule applies if the group is stateful in any of them.
func OrdinalHolder(versions []*Job, group string, index int, allocs iter.Seq[*Allocation], stops []*PlanStop) string {
	if !slices.ContainsFunc(versions, func(job *Job) bool { return job.Stateful(group) != nil }) {
		return ""
	}
	name := AllocName(versions[0].ID, group, index)
	for a := range allocs {
		if a.Name == name && !a.ClientTerminal() && !markedLost(a, stops) {
			return "allocation " + a.ID + " of the stateful instance " + name + " has not ended"
		}
	}
	return ""
}

func markedLost(a *Allocation, stops []*PlanStop) bool {
	return slices.ContainsFunc(stops, func(s *PlanStop) bool { return s != nil && s.ID == a.ID && s.ClientStatus == ClientLost })
}

// WithoutPartitioned excludes from a new deployment the stateful instances that the partition setting keeps on an older
// version. It modifies d, which may be nil. It returns nil if nothing is left to deploy.
func (d *Deployment) WithoutPartitioned(job *Job, allocs iter.Seq[*Allocation]) *Deployment {
	if d == nil || !job.HasStatefulGroup() {
		return d
	}
	stay := make(map[string]map[int]bool)
	for a := range allocs {
		g := job.Group(a.TaskGroup)
		if a.Job == nil || a.Job.CreateIndex != job.CreateIndex || a.JobVersion == job.Version || a.NextAllocation != "" ||
			!job.PartitionSpares(a) || a.Index() < 0 || a.Index() >= g.Count {
			continue
		}
		if stay[g.Name] == nil {
			stay[g.Name] = make(map[int]bool)
		}
		stay[g.Name][a.Index()] = true
	}
	for name, ordinals := range stay {
		if s := d.TaskGroups[name]; s != nil {
			s.DesiredTotal -= len(ordinals)
			if s.DesiredTotal <= 0 {
				delete(d.TaskGroups, name)
			}
		}
	}
	if len(d.TaskGroups) == 0 {
		return nil
	}
	return d
}

// OrdinalsComplete reports whether all stateful instances that a deployment must replace are healthy and run its version.
// Groups that are not stateful count as complete.
func (d *Deployment) OrdinalsComplete(job *Job, allocs iter.Seq[*Allocation]) bool {
	want := make(map[string]int)
	for _, g := range job.TaskGroups {
		if g.Stateful != nil && d.TaskGroups[g.Name] != nil {
			want[g.Name] = max(0, g.Count-g.Stateful.FirstUpdated())
		}
	}
	if len(want) == 0 {
		return true
	}
	for a := range allocs {
		if _, ok := want[a.TaskGroup]; ok && a.DeploymentID == d.ID && !a.Terminal() && a.Healthy() && !job.PartitionSpares(a) {
			want[a.TaskGroup]--
		}
	}
	return !seq.Any(maps.Values(want), func(n int) bool { return n > 0 })
}

// OrdinalWaits returns the reasons why instances of stateful groups are waiting, parsed from the evaluation's StatusDescription.
func (e *Evaluation) OrdinalWaits() []string {
	text, ok := strings.CutPrefix(e.StatusDescription, OrdinalWaitPrefix)
	if !ok {
		return nil
	}
	return strings.Split(text, "; ")
}
