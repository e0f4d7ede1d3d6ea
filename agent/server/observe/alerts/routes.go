package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// A route is failing while at least errorShare of its responses are errors. It raises an alert once it has been failing for
	// failingFor within errorWindow, with at least leastErrors errors in total. So neither a short burst nor one error on a
	// quiet site raises an alert.
	errorShare  = 0.05
	failingFor  = time.Minute
	errorWindow = 5 * time.Minute
	leastErrors = 5
	// criticalShare is the share of errors at which the alert becomes critical.
	criticalShare = 0.5
	// errorCalm is how long a route must go without failing before it counts as recovered.
	errorCalm = 2 * time.Minute
)

// answers holds a route's rates of responses and of errors at one tick.
type answers struct {
	at          time.Time
	all, errors float64
}

func (a answers) failing() bool { return a.errors > 0 && a.errors >= errorShare*a.all }

// errorLog holds the response rates of each of a job's routes, starting at the route's first failure within errorWindow.
type errorLog map[usage.RouteID][]answers

// noteErrors schedules a check of the jobs whose routes are failing.
func (r *Rules) noteErrors(rates map[usage.RouteID]usage.RouteRates) {
	for id, now := range rates {
		if !(answers{all: now.Requests, errors: now.Errors}).failing() {
			continue
		}
		key := routesKey + state.JobKey(id.Namespace, id.JobID)
		r.touch(key)
		t := r.subjects[key]
		if t.errors == nil {
			t.errors = errorLog{}
		}
		if _, known := t.errors[id]; !known {
			t.errors[id] = nil
		}
	}
}

// routes checks the alert rule for a job's ingress routes. The job is given by its key in the state store. firing may be nil.
func (r *Rules) routes(p *pass, name string, firing *alert.Alert) report {
	namespace, jobID, _ := strings.Cut(name, "/")
	if gone := whyUnwatched(p.snap.Job(namespace, jobID)); gone != "" {
		return report{gone: gone}
	}
	rep := report{about: alert.Alert{Subject: "routes of job " + jobID, Namespace: namespace, JobID: jobID}}
	log := r.subjects[routesKey+name].errors
	if r.hasOutage(p, jobKey+name) {
		clear(log) // ignore route errors during an outage: the job's own alert covers them
		rep.findings = []finding{{kind: alert.RouteErrors, holdsOnly: true}}
		return rep
	}
	var worst, named finding // named is of the route that firing names, until that has recovered
	for id, history := range log {
		history = append(history, answers{p.now, p.rates[id].Requests, p.rates[id].Errors})
		first := slices.IndexFunc(history, func(a answers) bool { return a.failing() && p.now.Sub(a.at) < errorWindow })
		if first < 0 {
			delete(log, id)
			continue
		}
		log[id] = history[first:]
		rep.again = tick
		f, found := routeErrors(id, log[id])
		if found && firing != nil && strings.HasPrefix(firing.Cause, id.Address+" ") {
			named = f
		}
		if found && (worst.kind == "" || worst.holdsOnly || !f.holdsOnly && f.severity == alert.Critical) {
			worst = f
		}
	}
	if named.kind != "" && firing.Covers(worst.severity) {
		worst = named // otherwise the alert would be reworded for another route, of which nobody is then notified
	}
	if worst.kind != "" {
		worst.exact = firing != nil && named.kind == "" && !worst.holdsOnly
		rep.findings = []finding{worst}
		p.blameCause(p.snap.Job(namespace, jobID), &rep)
	}
	return rep
}

// hasOutage reports whether a job has a critical alert, or is about to get one.
func (r *Rules) hasOutage(p *pass, key string) bool {
	t := cmp.Or(r.subjects[key], &tracked{})
	critical := func(a *alert.Alert) bool { return a.Fires() && a.Severity == alert.Critical }
	return !t.seen[alert.NoInstances].IsZero() || seq.Any(p.snap.AlertsAbout(key), critical)
}

// routeErrors decides from a route's recent history whether its errors warrant an alert. The history starts at the first failure.
func routeErrors(id usage.RouteID, history []answers) (f finding, found bool) {
	var sum answers // sum.at is the time of the last failure
	var failed time.Duration
	for _, a := range history {
		sum.all += a.all * tick.Seconds()
		sum.errors += a.errors * tick.Seconds()
		if a.failing() {
			failed += tick
			sum.at = a.at
		}
	}
	now := history[len(history)-1]
	if !sum.failing() || now.at.Sub(sum.at) >= errorCalm {
		return f, false
	}
	f = finding{
		kind: alert.RouteErrors, severity: alert.Warning, holdsOnly: failed < failingFor || sum.errors < leastErrors || !now.failing(),
		cause: fmt.Sprintf("%s has answered about %.0f of its last %.0f requests with a status of 500 or above", id.Address, sum.errors, sum.all),
		next:  command("logs", id.Namespace, id.JobID),
	}
	if sum.errors >= criticalShare*sum.all {
		f.severity = alert.Critical
	}
	return f, true
}
