package model

// EnvReplacement is "true" in a member of a self-replicating group whose volume was made when the group had been running already.
const EnvReplacement = "STEPPE_REPLACEMENT"

// ReplicatesItself reports whether the group, which may be nil, is stateful and self_replicating.
func (g *TaskGroup) ReplicatesItself() bool {
	return g != nil && g.Stateful != nil && g.Stateful.SelfReplicating
}

// IsMember reports whether the allocation is of a group that replicates itself.
func (a *Allocation) IsMember() bool { return a.Job.Group(a.TaskGroup).ReplicatesItself() }

// Majority returns more than half of a count.
func Majority(count int) int { return count/2 + 1 }

// Enough returns the fewest instances with which the group serves.
func (g *TaskGroup) Enough() int {
	if g.ReplicatesItself() {
		return Majority(g.Count)
	}
	return 1
}

// BudgetKeepsMajority reports whether the group's disruption budget does so at a count. One or two members can spare none.
func (g *TaskGroup) BudgetKeepsMajority(count int) bool {
	return count <= 2 || g.DisruptionBudget.Keeps(count) >= Majority(count)
}

// CheckMembers refuses a new count that would take the majority of a group that replicates itself. Stopping all members is allowed.
func (g *TaskGroup) CheckMembers(count int) error {
	if !g.ReplicatesItself() || count == 0 || count >= Majority(g.Count) || g.Count <= 2 {
		return nil
	}
	return Errorf(CodeConflict, "group %q replicates itself, and %d of its %d members are no majority: go to %d first, "+
		"and have its software forget the members that have left", g.Name, count, g.Count, Majority(g.Count))
}
