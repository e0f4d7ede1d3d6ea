package releases

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/probe"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// This file judges a service without a route by the pages of those that call it, such as the app's own nginx.

// callerDelay is how long after a release its services may take to answer their callers, which no health check may tell.
const callerDelay = WatchTime / 2

// workingPages returns the first pages of the app's unchanged services that worked when the release began. The first call asks for them.
// A new leader asks again, and then finds none that the release has broken.
func (p *pass) workingPages() (pages []probe.Page) {
	asked := map[string]bool{}
	for _, id := range p.Work.Working {
		a := seq.Find(p.snap.AllocsByJob(p.Namespace, id), func(a *model.Allocation) bool {
			return a.CreateIndex <= p.Work.Since && !a.Terminal() && a.ClientStatus == model.ClientRunning
		})
		if prior := p.priorJob(id); a == nil || prior != nil && Replaces(prior.Job, p.snap.Job(p.Namespace, id)) {
			continue
		}
		for e := range p.snap.RoutesOfJob(p.Namespace, id) {
			page, serves := PageOf(e, a)
			if key := id + page.Port + page.Path; serves && !asked[key] && len(asked) < maxPages {
				asked[key] = true
				if outcome := p.probes.Confirm(page, fmt.Sprint("before ", p.Number)); outcome.Done && outcome.Text == "" {
					pages = append(pages, page)
				}
			}
		}
	}
	return pages
}

// askCallers has those pages asked for before a release replaces a service that has no route.
func (p *pass) askCallers() {
	isBehind := func(id string) bool {
		job, prior := p.snap.Job(p.Namespace, id), p.priorJob(id)
		return job != nil && prior != nil && Replaces(prior.Job, job) && !job.HasRoutes()
	}
	if p.Work.Watch && !p.Work.Rollback && slices.ContainsFunc(p.Work.Working, isBehind) {
		p.workingPages()
	}
}

// brokenCaller fails a job without a route if a page of its callers has worked before the release, and now keeps failing.
func (p *pass) brokenCaller(job *model.Job, fresh []*model.Allocation) *failure {
	if job.HasRoutes() || len(fresh) == 0 {
		return nil
	}
	for _, page := range p.workingPages() {
		if p.now.Before(time.Unix(0, p.Work.Began).Add(callerDelay)) {
			continue
		}
		if outcome := p.probes.Confirm(page, fmt.Sprint("after ", p.Number)); outcome.Done && outcome.Failed && !outcome.Starting {
			return failed(job.ID, "at GET %s, %s %s since %s was changed", page.Path, page.Host, outcome.Text, job.ID).blaming(fresh[0], "")
		}
	}
	return nil
}
