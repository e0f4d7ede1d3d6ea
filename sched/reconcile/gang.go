package reconcile

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// gang fills in out.Gang, the summary of an all-or-nothing group's instances. It must run after the placements have been decided.
func (r *reconciler) gang(out *Group, roll *rollout, slots []slot, allocs []*model.Allocation) {
	if out.Group.Gang == nil || len(slots) == 0 {
		return
	}
	s := &Gang{Broken: roll.broken}
	there := make([]bool, len(slots))
	after := make([]*model.Allocation, 0, len(slots))
	placed := make(map[int]bool, len(out.Places))
	for i := range out.Places {
		placed[out.Places[i].Index] = true
		after = append(after, out.Places[i].Previous) // the replacement runs this version if the update is halted
	}
	for i := range slots {
		a := slots[i].live
		if a == nil {
			a = slots[i].migrating
		}
		there[i] = a != nil || slots[i].done != nil
		if a != nil {
			s.Live = append(s.Live, a)
		}
		if a != nil && !placed[i] {
			after = append(after, a)
		}
	}
	s.Want, s.Size = out.Group.Count, size(out, s.Live)
	if !slices.ContainsFunc(out.Places, func(p Place) bool { return !p.OldVersion }) {
		s.Want = size(out, after)
	}
	for i := range s.Want {
		if there[i] && !placed[i] {
			s.Stays++
		} else if !placed[i] {
			s.Missing++
		}
	}
	r.countCompleted(s, there, allocs)
	for _, yes := range there[:s.Size] {
		if yes {
			s.Present++
		}
	}
	out.Gang = s
}

// cannotRestoreGang reports whether an all-or-nothing group cannot be brought back on its old job version: no instance is left,
// and replacing the ended ones would not reach the full count. Replacements must then use the current version.
func (r *rollout) cannotRestoreGang(slots []slot) bool {
	var ended []*model.Allocation
	for _, s := range slots {
		if s.live != nil || s.fenced != nil || s.migrating != nil || s.disconnected != nil {
			return false
		}
		for _, a := range []*model.Allocation{s.failed, s.gone} {
			if a != nil && r.keepsOldVersion(a) {
				ended = append(ended, a)
				break
			}
		}
	}
	return len(ended) > 0 && len(ended) < min(r.group.Count, groupOf(newest(ended), r.group).Count)
}

// countCompleted counts the completed instances of an all-or-nothing group as present, if the version that it runs is a batch
// job. That holds even for an outdated version, until the current one is placed to repeat the work. An ended service instance
// always counts as missing, even if the job has since become a batch job.
func (r *reconciler) countCompleted(s *Gang, there []bool, allocs []*model.Allocation) {
	if len(s.Live) == 0 {
		return
	}
	runs := newest(s.Live)
	if runs.Job == nil || runs.Job.Type != model.JobTypeBatch {
		return
	}
	for _, a := range allocs {
		if i := a.Index(); i >= 0 && i < len(there) && !there[i] && !a.ServerTerminal() && a.ClientStatus == model.ClientComplete {
			there[i] = interchangeable(a, runs)
		}
	}
}

// interchangeable reports whether two instances could swap job versions without being replaced.
func interchangeable(a, b *model.Allocation) bool {
	if a.Job == nil || b.Job == nil || a.Job.CreateIndex != b.Job.CreateIndex {
		return false
	}
	return a.JobVersion == b.JobVersion || !Changed(a.Job, b.Job, a.TaskGroup)
}

// size returns how many instances an all-or-nothing group (a gang) needs to be complete. That is the count of the running
// version, even if that version was not a gang: if v1 runs with count 3 and v2 with count 5 does not fit, the size is 3. If the
// group became a gang in the middle of an update, several versions may be running. The newest of them decides, because that
// update never finishes.
func size(out *Group, live []*model.Allocation) int {
	g := out.Group
	if len(live) == 0 || len(out.InPlace) > 0 {
		return g.Count
	}
	return min(g.Count, groupOf(newest(live), g).Count)
}

// newest returns one of the allocations that run the newest job version.
func newest(live []*model.Allocation) *model.Allocation {
	return slices.MaxFunc(live, func(a, b *model.Allocation) int {
		if a.Job == nil || b.Job == nil {
			return cmp.Compare(a.JobVersion, b.JobVersion)
		}
		return cmp.Or(cmp.Compare(a.Job.CreateIndex, b.Job.CreateIndex), cmp.Compare(a.JobVersion, b.JobVersion))
	})
}
