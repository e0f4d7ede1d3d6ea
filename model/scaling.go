package model

import (
	"slices"
)

// ScalingEvent is one scaling action on a group: a change of its count, or only a message from an
// autoscaler. Time is in unix ns.
type ScalingEvent struct {
	Count         *int64 // nil: the count was left as it is
	PreviousCount int64
	Error         bool
	Message       string
	Meta          RawJSON // an object, as it was sent; nil for none
	EvalID        *string // nil: no evaluation
	Time          uint64
	CreateIndex   uint64
}

// CountOrigin records a group's count from before it was scaled.
type CountOrigin struct {
	Count   int    // the count that the job was registered with
	Version uint64 // the job's first version with a scaled count
}

// RawJSON is a JSON value that is kept byte for byte. Autoscalers put nanosecond times in their
// meta data, which a float64 would round.
type RawJSON []byte

// MarshalJSON returns the value, null for none.
func (r RawJSON) MarshalJSON() ([]byte, error) {
	if len(r) == 0 {
		return []byte("null"), nil
	}
	return r, nil
}

// UnmarshalJSON keeps the value; null is none.
func (r *RawJSON) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		*r = nil
		return nil
	}
	*r = append((*r)[:0], b...)
	return nil
}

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

// Counts returns the count of each group by name. j may be nil.
func (j *Job) Counts() map[string]int {
	counts := map[string]int{}
	if j != nil {
		for _, g := range j.TaskGroups {
			counts[g.Name] = g.Count
		}
	}
	return counts
}

// SettleCounts decides the group counts of job, which replaces the current version (the parameter now). It also
// returns the origins, the counts from before scaling, that remain valid. It modifies none of its arguments.
//
// If keep is set, the job comes from a file. A group then keeps its scaled count, clamped to its new bounds, if the file still
// has the count from before scaling or the group is autoscaled. Without keep, every count is used as sent. An origin then
// remains if the count is unchanged, since a program may have read the job and resubmitted it only to change something else.
func SettleCounts(job, now *Job, origins map[string]CountOrigin, keep bool) (*Job, map[string]CountOrigin) {
	if now == nil || job.Type != now.Type || len(origins) == 0 && !slices.ContainsFunc(job.TaskGroups, (*TaskGroup).Autoscaled) {
		return job, nil
	}
	next := *job
	counts := now.Counts()
	held := map[string]CountOrigin{}
	next.TaskGroups = slices.Clone(job.TaskGroups)
	for i, g := range job.TaskGroups {
		origin, scaled := origins[g.Name]
		count, exists := counts[g.Name]
		switch {
		case !exists:
		case keep && (g.Autoscaled() || scaled && g.Count == origin.Count):
			group := *g
			group.Count = g.ClampCount(count)
			next.TaskGroups[i] = &group
			if scaled {
				held[g.Name] = CountOrigin{Count: g.Count, Version: origin.Version}
			}
		case !keep && scaled && g.Count == count:
			held[g.Name] = origin
		}
	}
	return &next, held
}

// ScalingPolicyStub is a policy as lists show it.
type ScalingPolicyStub struct {
	ID          string
	Enabled     bool
	Type        string
	Target      map[string]string // Namespace, Job, Group
	CreateIndex uint64
	ModifyIndex uint64
}

// Stub returns a policy as lists show it.
func (p *ScalingPolicy) Stub() *ScalingPolicyStub {
	return &ScalingPolicyStub{ID: p.ID, Enabled: p.Enabled, Type: p.Type, Target: p.Target, CreateIndex: p.CreateIndex, ModifyIndex: p.ModifyIndex}
}

// ClampCount limits count to the group's scaling bounds.
func (g *TaskGroup) ClampCount(count int) int {
	if g.Scaling == nil || !g.Scaling.Enabled {
		return count
	}
	return int(min(max(int64(count), g.Scaling.Min), g.Scaling.Max))
}
