package releases

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/probe"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/model/verdict"
)

// Probes tell what the state does not: how instances answer. No method blocks; see probe.Prober.
type Probes interface {
	Compare(fresh, old probe.Page) probe.Outcome
	Worked(page probe.Page) bool
	Confirm(page probe.Page, occasion string) probe.Outcome
	Reach(allocID, occasion string) probe.Outcome
	// Answers returns what the proxies of all nodes have counted for a route.
	Answers(*routing.Entry) []usage.Answers
}

const (
	// maxPages bounds the routes on which one group is compared.
	maxPages = 8
	// A first release waits up to firstPageTime for an answer, and asks once in each firstPagePause.
	firstPageTime, firstPagePause = 30 * time.Second, 2 * time.Second
	// A jump has at least leastErrors errors, and their share has doubled and grown by leastJump.
	leastErrors = 5
	leastJump   = 0.05
	// These are the standard deviations by which each share must be clear of the other: on their own, and if the leader can
	// repeat the error.
	certain, likely = 3, 1.5
)

// PageOf returns the first page of a route on an instance, if that serves the route and can answer without a login.
func PageOf(e *routing.Entry, a *model.Allocation) (page probe.Page, found bool) {
	if !e.Served() || e.Route.Redirect != nil || e.Route.ForwardAuth != nil || a.Terminal() {
		return page, false
	}
	path := cmp.Or(e.Route.Rewrite, e.Route.Path, "/")
	if e.Route.StripPrefix {
		path = "/"
	}
	page = probe.Page{AllocID: a.ID, Host: strings.Replace(e.Host, "*", "www", 1), Path: (&url.URL{Path: path}).EscapedPath(), Route: e.Route}
	for _, target := range append([]routing.Target{{Service: e.Service, Port: e.Port}}, e.Earlier...) {
		only := routing.Entry{Service: target.Service, Port: target.Port}
		if s := seq.Find(slices.Values(a.Services), func(s *model.AllocService) bool { return only.Selects(s.ID, a.JobID) }); s != nil {
			page.Task, page.Port = s.Task, target.Port
			return page, true
		}
	}
	return page, false
}

// blaming names the instance whose output shows a failure.
func (f *failure) blaming(a *model.Allocation, task string) *failure {
	f.alloc, f.task = a.ID, cmp.Or(task, apps.MainTask(a.Job.Group(a.TaskGroup)).Name)
	return f
}

// compare reports whether a group's canary answers no worse than an old instance, or else why it must get no traffic.
func (p *pass) compare(job *model.Job, d *model.Deployment, group string) (passed bool, f *failure) {
	running := seq.Filter(p.snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool {
		return a.TaskGroup == group && !a.Terminal() && a.ClientStatus == model.ClientRunning
	})
	canary := seq.Find(running, func(a *model.Allocation) bool { return a.DeploymentID == d.ID && a.IsCanary() && verdict.IsProven(a) })
	old := seq.Find(running, func(a *model.Allocation) bool {
		return a.DeploymentID != d.ID && !a.IsCanary() && verdict.Reported(a).Reaches(verdict.Passing)
	})
	if canary == nil || old == nil {
		return true, nil
	}
	passed = true
	asked := map[string]bool{} // a page is the same under each of its hosts
	for e := range p.snap.RoutesOfJob(job.Namespace, job.ID) {
		fresh, serves := PageOf(e, canary)
		before, served := PageOf(e, old)
		if !serves || !served || asked[fresh.Port+fresh.Path] || len(asked) == maxPages {
			continue
		}
		asked[fresh.Port+fresh.Path] = true
		switch outcome := p.probes.Compare(fresh, before); {
		case !outcome.Done:
			passed = false
			if p.now.Sub(canary.DeploymentStatus.Timestamp) > checkGrace {
				p.say("waiting for the new instance of %s to answer GET %s without a server error", job.ID, fresh.Path)
			}
		case outcome.Failed:
			return false, failed(job.ID, "at GET %s, the new instance of %s %s, and the old one works. If that is meant, %s",
				fresh.Path, job.ID, outcome.Text, withoutWatch).blaming(canary, fresh.Task)
		case outcome.Text != "":
			p.say("at GET %s, the new instance of %s %s; the release goes on", fresh.Path, job.ID, outcome.Text)
		}
	}
	return passed, nil
}

// triedFirstPage reports whether source code that replaces nothing has been asked for a page. With nothing to go back to, an error
// or silence is only a warning.
func (p *pass) triedFirstPage() bool {
	job := p.snap.Job(p.Namespace, p.App)
	if !p.Work.Watch || len(p.Work.Working) > 0 || job == nil || job.Meta[apps.MetaProcess] == "" {
		return true
	}
	a := seq.Find(p.snap.AllocsByJob(job.Namespace, job.ID), verdict.IsProven)
	if a == nil {
		return true
	}
	waited := p.now.Sub(a.DeploymentStatus.Timestamp)
	for e := range p.snap.RoutesOfJob(job.Namespace, job.ID) {
		if page, serves := PageOf(e, a); serves {
			outcome, answered := p.firstAnswer(page, waited)
			switch {
			case !answered && waited <= firstPageTime:
				return false
			case outcome.Text != "":
				p.say("WARNING: at GET %s, %s %s: see steppe logs %s", page.Path, job.ID, outcome.Text, hint.InNamespace(job.Namespace, job.ID))
			case outcome.Rejected:
				p.say("WARNING: at GET %s, %s answers 400: its code may not allow the host %s", page.Path, job.ID, page.Host)
			}
			return true
		}
	}
	_, runs := verdict.StartedAt(a) // a task that has just ended has no page, and its crash is yet to be reported
	return runs || waited > firstPageTime
}

// firstAnswer asks for a page until the app itself answers, and returns the last outcome. A server such as gunicorn opens its
// port before it loads the app, which may take long, or end it.
func (p *pass) firstAnswer(page probe.Page, waited time.Duration) (last probe.Outcome, answered bool) {
	for attempt := 0; !answered && attempt <= max(0, int(waited/firstPagePause)); attempt++ {
		outcome := p.probes.Confirm(page, fmt.Sprint("first ", attempt))
		if !outcome.Done {
			break
		}
		last, answered = outcome, outcome.Text == "" || outcome.Failed && !outcome.Starting
	}
	return last, answered
}

// sample is a number of answers, and of the server errors among them.
type sample struct{ all, errors float64 }

func (s *sample) add(all, errors uint32) {
	s.all += float64(all)
	s.errors += float64(errors)
}

// bound returns an end of Wilson's interval for the true share of errors: the upper one for a positive number of deviations.
func (s sample) bound(z float64) float64 {
	return (s.errors + z*z/2 + z*math.Sqrt(s.errors*(s.all-s.errors)/s.all+z*z/4)) / (s.all + z*z)
}

// jumps reports whether there are more errors than before, beyond what chance explains.
func (s sample) jumps(before sample, z float64) bool {
	return before.all > 0 && s.errors >= leastErrors && s.errors/s.all >= 2*before.errors/before.all && s.bound(-z) >= before.bound(z)+leastJump
}

// errorJump finds a route that new instances answer worse than the old ones did. One client can provoke errors, so the jump
// must remain without the client that has most of them, or the leader must get an error too, from a page that worked before.
func (p *pass) errorJump(job *model.Job, fresh, old []*model.Allocation) *failure {
	for e := range p.snap.RoutesOfJob(job.Namespace, job.ID) {
		var before, after, ofOthers sample
		var worst usage.Answers
		var culprit *model.Allocation
		wasDown := false
		for _, counts := range p.probes.Answers(e) {
			gave := func(a *model.Allocation) bool { return strings.Contains(counts.Instance, a.ID) }
			if a := seq.Find(slices.Values(fresh), gave); a != nil {
				after.add(counts.All, counts.Errors)
				ofOthers.add(counts.All-counts.OfOneClient, counts.Errors-counts.OfOneClient)
				if worst.BrokenPage == "" && (counts.BrokenPage != "" || counts.Errors > worst.Errors) {
					worst, culprit = counts, a
				}
			} else if slices.ContainsFunc(old, gave) {
				before.add(counts.All, counts.Errors)
				wasDown = wasDown || counts.InARow >= leastErrors
			}
		}
		if wasDown || !after.jumps(before, likely) {
			continue
		}
		page, repeatable := PageOf(e, culprit)
		page.Path = worst.BrokenPage
		if ofOthers.jumps(before, certain) || repeatable && page.Path != "" && p.confirms(page) || p.firstPageBroke(e, fresh) {
			return failed(job.ID, "%s answered %.0f %% of the requests for %s with a server error, and %.0f %% before the release",
				job.ID, 100*after.errors/after.all, e.Host+e.Route.Path, 100*before.errors/before.all).blaming(culprit, page.Task)
		}
	}
	return nil
}

// firstPageBroke reports whether the page fails with which a canary has passed. That tells for a site whose only client sends no plain GET.
func (p *pass) firstPageBroke(e *routing.Entry, fresh []*model.Allocation) bool {
	return slices.ContainsFunc(fresh, func(a *model.Allocation) bool {
		page, found := PageOf(e, a)
		return found && p.probes.Worked(page) && p.confirms(page)
	})
}

// confirms reports whether the leader's own requests for a page fail. It asks anew in each third of the watch.
func (p *pass) confirms(page probe.Page) bool {
	outcome := p.probes.Confirm(page, fmt.Sprint((p.now.UnixNano()-p.Work.Began)/int64(WatchTime/3)))
	return outcome.Done && outcome.Failed
}
