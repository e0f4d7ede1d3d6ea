package model

import (
	"slices"
)

// CheckCount compares a count with the group's scaling bounds.
func (g *TaskGroup) CheckCount(count int) error {
	if count < 0 {
		return Errorf(CodeInvalid, "scaling action count can't be negative")
	}
	if g.Scaling == nil || !g.Scaling.Enabled {
		return nil
	}
	if int64(count) < g.Scaling.Min {
		return Errorf(CodeInvalid, "group count was less than scaling policy minimum: %d < %d", count, g.Scaling.Min)
	}
	if int64(count) > g.Scaling.Max {
		return Errorf(CodeInvalid, "group count was greater than scaling policy maximum: %d > %d", count, g.Scaling.Max)
	}
	return nil
}

// Counts are the counts of a job's groups by name; nil has none.
func (job *Job) Counts() map[string]int {
	counts := map[string]int{}
	if job != nil {
		for _, g := range job.TaskGroups {
			counts[g.Name] = g.Count
		}
	}
	return counts
}

// SettleCounts decides the counts of a job that replaces now, and which origins still hold. It
// changes none of its arguments.
//
// With keep the job comes from a file: a group that repeats the count of its origin keeps the
// scaled count, within its new bounds. Without keep every count is taken as sent, and an origin
// holds where the count stays: a program may have read the job to change something else.
func SettleCounts(job, now *Job, origins map[string]CountOrigin, keep bool) (*Job, map[string]CountOrigin) {
	if len(origins) == 0 || job.Type != now.Type {
		return job, nil
	}
	next, counts, held := *job, now.Counts(), map[string]CountOrigin{}
	next.TaskGroups = slices.Clone(job.TaskGroups)
	for i, g := range job.TaskGroups {
		origin, scaled := origins[g.Name]
		count, exists := counts[g.Name]
		switch {
		case !scaled || !exists:
		case keep && g.Count == origin.Count:
			group := *g
			group.Count = g.ClampCount(count)
			next.TaskGroups[i], held[g.Name] = &group, origin
		case !keep && g.Count == count:
			held[g.Name] = origin
		}
	}
	return &next, held
}
