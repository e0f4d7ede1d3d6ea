package apps

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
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
