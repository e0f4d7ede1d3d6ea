package verdict

import (
	"fmt"
	"time"

	"github.com/steppe-project/steppe/model"
)

// NeededForMajority is the code of Indispensable.
const NeededForMajority Code = "needed_for_majority"

// Indispensable finds that a group that replicates itself would lose its majority without one of its members.
func Indispensable(s Jobs, member *model.Allocation, now time.Time) Finding {
	job := s.Job(member.Namespace, member.JobID)
	g := job.Group(member.TaskGroup)
	if !g.ReplicatesItself() || job.Stop || g.Count <= 2 || !Instance(s, member, now).Reaches(Passing) {
		return Finding{}
	}
	isOther := func(a *model.Allocation) bool {
		return a.TaskGroup == g.Name && a.Name != member.Name && a.Suspended == ""
	}
	short := lacks(s, job, g.Enough(), Passing, now, isOther)
	if short.Code == "" {
		return Finding{}
	}
	cause := fmt.Sprintf("without %s, fewer than %d of the %d members would serve", member.Name, g.Enough(), g.Count)
	return Finding{Code: NeededForMajority, Cause: cause, Cure: explain(job.Namespace, job.ID)}
}
