package model

import (
	"fmt"
)

// GangFitsText returns a message that says how many instances of an all-or-nothing group (a gang) can be placed.
func GangFitsText(count, fit int) string {
	return fmt.Sprintf("gang of %d: %d of %d fit", count, fit, count)
}

// GangWaitsText returns the status description of the evaluation that waits for an incomplete gang. size is the number of
// instances that the gang needs, and the parameter named there is the number it has.
func GangWaitsText(group string, there, size int) string {
	return fmt.Sprintf("gang %q has %d of %d instances: the rest is stopped if it is not whole by then", group, there, size)
}

// GangProblems validates a group's gang block.
func (j *Job) GangProblems(g *TaskGroup) []AttrProblem {
	if g.Gang == nil {
		return nil
	}
	var out []AttrProblem
	if j.Type == JobTypeSystem || j.Type == JobTypeSysbatch {
		out = append(out, AttrProblem{"", "a " + j.Type + " job runs once on every node, and cannot have gangs",
			`delete the block, or make it a job of type = "service" or "batch" with a count`})
	}
	if u := j.DeploymentStrategy(g); u != nil && u.Canary > 0 {
		out = append(out, AttrProblem{"", "a gang is updated as a whole, and cannot have canaries", "delete canary from the update block, or the gang block"})
	}
	if g.Gang.MaxPartial < 0 {
		out = append(out, AttrProblem{"max_partial", "must not be negative, but is " + g.Gang.MaxPartial.String(), `such as "5m"; "0s" stops the rest at once`})
	}
	return out
}
