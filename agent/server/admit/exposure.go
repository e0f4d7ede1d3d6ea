package admit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// maxExposures limits how many ingress routes the warnings of one write name.
const maxExposures = 10

// exposureWarnings compares the routes before and after a job was changed or stopped. It warns about routes that lost an access
// restriction, including those whose requests now go to a broader route, and about other jobs' routes that lost a middleware.
func exposureWarnings(before, after *state.Snapshot, namespace, jobID string) []string {
	job := before.Job(namespace, jobID)
	if job == nil {
		return nil
	}
	hasGuards := seq.Any(before.RoutesOfJob(namespace, jobID), func(e *routing.Entry) bool { return e.Route.Guarded() })
	if !hasGuards && !(before.IngressSettings().Tags && tags.Uses(job)) {
		return nil
	}
	expected := expectedRoutes(after, namespace)
	matcher := routing.NewMatcher(routing.InForce(expected))
	var warnings []string
	for e := range before.Routes() {
		if e.Namespace != namespace || e.IsLoginPage() || !e.Served() && !e.Closes() {
			continue
		}
		now := answering(matcher, e)
		if lost := lostGuard(e, now); lost != "" {
			warnings = append(warnings, fmt.Sprintf("%s%s %s: job %q now serves it to everybody", e.Host, e.Route.Path, lost, now.JobID))
		} else if e.JobID != jobID && e.Served() && (now == nil || now.Closes()) {
			warnings = append(warnings,
				fmt.Sprintf("%s%s of job %q is no longer served, because it uses a middleware in the tags of %q: define it in its own tags",
					e.Host, e.Route.Path, e.JobID, jobID))
		}
	}
	if len(warnings) > maxExposures {
		warnings = append(warnings[:maxExposures], fmt.Sprintf("%d more routes have changed like that: see steppe route list", len(warnings)-maxExposures))
	}
	return warnings
}

// expectedRoutes returns a namespace's ingress routes, including those that the leader has yet to derive from its jobs' Traefik or Fabio tags.
func expectedRoutes(snap *state.Snapshot, namespace string) []*routing.Entry {
	entries := slices.Collect(seq.Filter(snap.Routes(), func(e *routing.Entry) bool { return e.Namespace == namespace && e.Origin == "" }))
	settings := snap.IngressSettings()
	if !settings.Tags {
		return entries
	}
	shared := snap.Middlewares(namespace)
	for job := range snap.Jobs(state.Range{Namespace: namespace}) {
		if !routing.Publishes(job) || !tags.Uses(job) {
			continue
		}
		tagged, _ := tags.Entries(job, shared)
		for _, e := range tagged {
			e.Namespace, e.JobID = namespace, job.ID
			if e.Host == "" && e.Served() {
				e.Host = routing.GeneratedHost(settings.Domain, namespace, e.Service)
			}
		}
		entries = append(entries, tagged...)
	}
	return entries
}

// answering returns the route that now serves the requests which used to go to e, or nil.
func answering(m *routing.Matcher, e *routing.Entry) *routing.Entry {
	header := func(name string) string {
		for key, value := range e.Route.MatchHeaders {
			if strings.EqualFold(key, name) {
				return value
			}
		}
		return ""
	}
	match, _ := m.Match(e.Host, e.Route.Path, header) // an invalid path simply matches no route
	if len(match.Entries) == 0 {
		return nil
	}
	return match.Entries[0]
}

// lostGuard describes an access restriction that a route had and its successor lacks, or returns "". now may be nil.
func lostGuard(was, now *routing.Entry) string {
	switch {
	case now == nil || now.Route.Guarded() || now.Route.Redirect != nil:
		return ""
	case was.Route.Authenticates():
		return "no longer asks for authentication"
	case len(was.Route.Allow) > 0:
		return "no longer has an allow list"
	case was.Closes():
		return "is no longer closed"
	}
	return ""
}
