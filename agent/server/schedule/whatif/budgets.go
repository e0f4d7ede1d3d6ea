package whatif

import (
	"fmt"

	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/disruption"
)

// maxBroken is the maximum number of violated disruption budgets that a what-if answer lists.
const maxBroken = 20

// groupKey names a group of a job.
type groupKey struct{ namespace, job, group string }

// breaks adds a warning for each disruption budget that was met at the start, and is violated once the plan is
// applied. That can result from lost nodes or a forced drain.
func (s *simulation) breaks(basis *fleet.Basis, plan *model.Plan) {
	now := disruption.NewLedger(basis, s.w.Now())
	var order []groupKey
	for _, stop := range plan.Stops {
		a := basis.Alloc(stop.ID)
		if a == nil {
			continue
		}
		if !stop.KeepDesired {
			now.Take(a)
		}
		order = append(order, groupKey{a.Namespace, a.JobID, a.TaskGroup})
	}
	for _, id := range order {
		b := now.Of(id.namespace, id.job, id.group)
		if b == nil || b.Allowed() >= 0 || s.broken[id] {
			continue
		}
		if was := disruption.NewLedger(s.before, s.began).Of(id.namespace, id.job, id.group); was == nil || was.Allowed() < 0 {
			continue
		}
		s.broken[id] = true
		if len(s.broken) <= maxBroken {
			s.answer.Warnings = append(s.answer.Warnings,
				fmt.Sprintf("the disruption_budget of group %q of job %q is broken: %d instances are available then, and %d have to be",
					id.group, id.job, b.Available, b.Keep))
		} else if len(s.broken) == maxBroken+1 {
			s.answer.Warnings = append(s.answer.Warnings, "more disruption budgets are broken")
		}
	}
}
