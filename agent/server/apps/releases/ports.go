package releases

import (
	"slices"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// listening reports whether the release need not wait for a Compose service to open a port.
func (p *pass) listening(job *model.Job, live []*model.Allocation) bool {
	if !verdict.IsCompose(job) || p.Status != apps.Starting {
		return true
	}
	for _, a := range live {
		closed, restarts := verdict.Deaf(a), verdict.RestartsEarly(a, p.now) && verdict.IsBackend(p.snap, job)
		switch {
		case closed == nil && !restarts || a.CreateIndex <= p.Work.Since:
		case !verdict.IsCalled(p.snap, job):
		case closed == nil:
			return false
		case verdict.MayStillListen(closed, p.now):
			p.say("waiting for %s to open its port: %s", job.ID, closed.Output)
			return false
		default:
			p.say("WARNING: %s has opened no port within a minute: see steppe logs %s", job.ID, hint.InNamespace(job.Namespace, job.ID))
		}
	}
	return true
}

// crashWhileWaiting returns the failure of a Compose service that has passed for healthy, since the watch does not look back. A restart
// counts only for a backend that has worked before.
func (p *pass) crashWhileWaiting(job *model.Job, current, live []*model.Allocation) *failure {
	if !verdict.IsCompose(job) || !p.Work.Watch || p.Status != apps.Starting {
		return nil
	}
	worked, backend := slices.Contains(p.Work.Working, job.ID), verdict.IsBackend(p.snap, job)
	if worked && backend || len(live) == 0 && (worked || backend) {
		return p.firstCrash(job, current)
	}
	return nil
}
