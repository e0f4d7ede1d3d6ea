package apps

import (
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// IsGenerated reports whether a host that a job names is one that a deploy has chosen: NAME.localhost, or that of a template's site.
// domain is the cluster's, and may be empty.
func IsGenerated(job *model.Job, host, domain string) bool {
	_, parent, _ := strings.Cut(host, ".")
	if parent != "localhost" && parent != domain {
		return false
	}
	app := NameOf(job)
	own := host == routing.GeneratedHost(parent, job.Namespace, app)
	return own && parent == "localhost" || hasSites(job) && (own || strings.HasPrefix(host, app+"-"))
}

// hasSites reports whether a job comes from a template that asks for addresses.
func hasSites(job *model.Job) bool {
	isSite := func(name string) bool {
		return strings.HasPrefix(name, "SERVICE_URL_") || strings.HasPrefix(name, "SERVICE_FQDN_")
	}
	return slices.ContainsFunc(Units(job), func(u Unit) bool {
		return slices.ContainsFunc(seq.Map(u.Variables(), func(v Variable) string { return v.Name }), isSite)
	})
}

// RouteSource is the part of the state that says who has chosen a route's host.
type RouteSource interface {
	Job(namespace, id string) *model.Job
	Namespace(name string) *tenancy.Namespace
	IngressSettings() *routing.Settings
	RoutesIn(namespace string) iter.Seq[*routing.Entry]
}

// MarkGenerated returns an entry with Generated set if Steppe has chosen its host, also if it has then written that into the job.
func MarkGenerated(s RouteSource, e *routing.Entry) *routing.Entry {
	job := s.Job(e.Namespace, e.JobID)
	if e.Generated || job == nil || repos.OwnerOf(s.Namespace(e.Namespace)) == "" && !IsGenerated(job, e.Host, s.IngressSettings().Domain) {
		return e
	}
	marked := *e
	marked.Generated = true
	return &marked
}

// MarkedRoutes returns the routes of a namespace, served or not, each as MarkGenerated returns it.
func MarkedRoutes(s RouteSource, namespace string) (entries []*routing.Entry) {
	for e := range s.RoutesIn(namespace) {
		entries = append(entries, MarkGenerated(s, e))
	}
	return entries
}
