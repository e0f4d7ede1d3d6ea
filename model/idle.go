package model

import (
	"slices"
	"time"
)

// MinIdle is the shortest idle time of a route. Nodes report their requests this often.
const MinIdle = 10 * time.Second

// IdleTime returns how long the group keeps running without a request, or 0 if it is never stopped for being idle. It is the
// longest idle time among the group's routes. Every route must set one, except routes that only redirect.
func (g *TaskGroup) IdleTime() time.Duration {
	var longest time.Duration
	for _, s := range g.EachService {
		for _, r := range s.Routes {
			switch {
			case r == nil || r.Redirect != nil:
			case r.Idle <= 0:
				return 0
			default:
				longest = max(longest, r.Idle)
			}
		}
	}
	return longest
}

// IsIdle reports whether a group is scaled to zero until a request arrives for one of its routes. The job may be nil.
func (j *Job) IsIdle(group string) bool { return j != nil && slices.Contains(j.Idle, group) }

// AllIdle reports whether the job runs nothing only because its groups are idle.
func (j *Job) AllIdle() bool {
	return len(j.Idle) > 0 && !slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool { return g.Count > 0 && !j.IsIdle(g.Name) })
}

// WithoutIdle returns the job with the count of each idle group set to 0. The job may be nil.
func (j *Job) WithoutIdle() *Job {
	if j == nil || len(j.Idle) == 0 {
		return j
	}
	out := *j
	out.TaskGroups = slices.Clone(j.TaskGroups)
	for i, g := range j.TaskGroups {
		if j.IsIdle(g.Name) {
			empty := *g
			empty.Count = 0
			out.TaskGroups[i] = &empty
		}
	}
	return &out
}
