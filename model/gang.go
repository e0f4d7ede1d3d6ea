// This file holds the rules of gangs: groups of which all instances run, or none.
// It is part of the model: pure data and rules.
//
//	nothing ──all fit──► whole ──loses some──► partial ──all that is missing fits──► whole
//	   ▲                                          │
//	   └──── the rest is stopped: max_partial ────┘
//
// Contract: what is missing of a gang is placed together, in one plan, or not at all.
// One that has lost instances may go on without them for max_partial; then the rest is
// stopped, and all wait together. One that has lost an instance for good (its attempts
// to reschedule are used up, or its time is over) is stopped at once and stays so.
// What has completed of a batch counts as there.
//
// Example:
//
//	if c := Gang(job, "train"); c != nil { /* all or none */ }

package model

import (
	"fmt"
)

// Gang is the gang block of a job's group; nil when it is none.
func (j *Job) Gang(group string) *GangConfig {
	if j == nil {
		return nil
	}
	for _, g := range j.TaskGroups {
		if g.Name == group {
			return g.Gang
		}
	}
	return nil
}

// GangFitsText says how many instances of a gang fit.
func GangFitsText(count, fit int) string {
	return fmt.Sprintf("gang of %d: %d of %d fit", count, fit, count)
}

// GangWaitsText says what the evaluation of a partial gang waits for.
func GangWaitsText(group string, there, size int) string {
	return fmt.Sprintf("gang %q has %d of %d instances: the rest is stopped if it is not whole by then", group, there, size)
}

// GangProblems finds what is wrong with a group's gang block.
func (j *Job) GangProblems(g *TaskGroup) []AttrProblem {
	if g.Gang == nil {
		return nil
	}
	var out []AttrProblem
	if j.Type == JobTypeSystem || j.Type == JobTypeSysbatch {
		out = append(out, AttrProblem{"", "a " + j.Type + " job runs once on every node, and cannot have gangs", `delete the block, or make it a job of type = "service" or "batch" with a count`})
	}
	if u := j.DeploymentStrategy(g); u != nil && u.Canary > 0 {
		out = append(out, AttrProblem{"", "a gang is updated as a whole, and cannot have canaries", "delete canary from the update block, or the gang block"})
	}
	if g.Gang.MaxPartial < 0 {
		out = append(out, AttrProblem{"max_partial", "must not be negative, but is " + g.Gang.MaxPartial.String(), `such as "5m"; "0s" stops the rest at once`})
	}
	return out
}
