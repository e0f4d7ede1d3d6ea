package verdict

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps/listening"
	"github.com/steppe-project/steppe/model/links"
)

// This file is about Compose services without checks, which pass for healthy before they listen.

// Deaf returns its node's report that an instance listens nowhere, or nil. One that has checks of its own is judged by those.
func Deaf(a *model.Allocation) (report *model.CheckState) {
	for _, s := range a.Services {
		for _, c := range s.Checks {
			if c.Name != listening.PortCheck || c.Status != model.CheckPending || !c.Ignored {
				return nil
			}
			report = c
		}
	}
	return report
}

// RestartsEarly reports whether an instance has lost its services soon after it was healthy. The report of Deaf goes with them,
// and that may arrive before the word of a crash.
func RestartsEarly(a *model.Allocation, now time.Time) bool {
	isFresh := a.Healthy() && now.Sub(a.DeploymentStatus.Timestamp) < listening.Time
	hasResult := func(s *model.AllocService) bool { return s.Status != model.CheckPending }
	return isFresh && len(a.Job.ServiceNames()) > 0 && !slices.ContainsFunc(a.Services, hasResult)
}

// MayStillListen reports whether a report of Deaf is young enough to be waited for.
func MayStillListen(report *model.CheckState, now time.Time) bool {
	return now.Sub(time.Unix(0, report.Since)) < listening.Time
}

// IsCalled reports whether the port of a job is worth a wait. That of a worker is not: it has the ports of the web server whose image it shares.
func IsCalled(s State, job *model.Job) bool { return isPublished(job) || IsBackend(s, job) }

// IsBackend reports whether a published service of a job's set, such as the app's own nginx, depends on it.
func IsBackend(s State, job *model.Job) bool {
	return slices.ContainsFunc(links.To(s, job), func(l links.Inbound) bool {
		caller := l.From.Job
		isSibling := caller.Namespace == job.Namespace && caller.ID != job.ID && caller.Meta[model.MetaSet] == job.Meta[model.MetaSet]
		return l.Orders() && isSibling && isPublished(caller)
	})
}

func isPublished(job *model.Job) bool {
	return slices.ContainsFunc(job.TaskGroups, listening.IsPublished)
}
