package releases

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/server/traffic/certificates"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

// identify gives a new release the commit and the URL that its instances are told, and the variables that its image lacks.
func (c *Change) identify(r *apps.Release, h *History) {
	sameCode := !slices.ContainsFunc(c.jobs, func(job *model.Job) bool {
		return !slices.Equal(seq.SortedKeys(imagesOf(job, nil)), seq.SortedKeys(imagesOf(cmp.Or(c.was(job), &model.Job{}), nil)))
	})
	switch {
	case c.Deploy != nil:
		r.Commit = c.Deploy.Commit
	case c.Target != nil:
		r.Commit, r.Unbuilt = c.Target.Commit, c.Target.Unbuilt
	case h.Present != nil && sameCode:
		r.Commit, r.Unbuilt = h.Present.Commit, h.Present.Unbuilt
	}
	if len(c.Unbuilt) > 0 {
		names := slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Unbuilt, c.Unbuilt))))
		r.Unbuilt, r.ChangesBuild = names[:min(len(names), apps.MaxSettings)], true
	}
	r.URL = MainURL(c.After, c.jobs)
	// A health check sends the URL's host, which the app may refuse. So it changes only with a release that tries it on new instances.
	untried := func(u apps.Unit) bool { return u.Health() != "" && !Replaces(c.was(u.Job), u.Job) }
	if h.Present != nil && h.Present.URL != "" && slices.ContainsFunc(apps.Units(c.jobs...), untried) {
		r.URL = h.Present.URL
	}
}

// rebuilds reports whether the write is the deploy that a variable for builds has waited for. That counts even if the image is the same.
func (c *Change) rebuilds() bool {
	if c.Deploy == nil {
		return false
	}
	present := HistoryOf(c.Before, c.Namespace, c.App).Present
	return present != nil && len(present.Unbuilt) > 0
}

// MainURL returns an app's address, or "". The domain that was added first goes before those of the files, and those before generated ones.
func MainURL(snap *state.Snapshot, jobs []*model.Job) string {
	var best *routing.Entry
	bestRank := 0
	for _, job := range jobs {
		for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
			if e.Host == "" || strings.Contains(e.Host, "*") || e.Route.Redirect != nil {
				continue
			}
			rank := slices.IndexFunc(job.Settings, func(s *model.Setting) bool { return s.Kind == apps.KindDomain && s.Name == e.Host })
			if rank < 0 && (e.Generated || reach.OfHost(e.Host) == reach.Machines) {
				rank = apps.MaxSettings + 1
			} else if rank < 0 {
				rank = apps.MaxSettings
			}
			if best == nil || rank < bestRank || rank == bestRank && len(e.Route.Path) < len(best.Route.Path) {
				best, bestRank = e, rank
			}
		}
	}
	if best == nil {
		return ""
	}
	return URLOf(snap, best)
}

// URLOf returns the address of a route without a final slash, as it will be once its certificate has arrived.
func URLOf(snap *state.Snapshot, e *routing.Entry) string {
	nodes := routing.Nodes{HTTPPort: routing.DefaultHTTPPort, HTTPSPort: routing.DefaultHTTPSPort}
	serves := func(n *model.Node) bool {
		return n.Attributes[routing.AttrHTTPPort]+n.Attributes[routing.AttrHTTPSPort] != ""
	}
	if n := seq.Find(snap.Nodes(state.Range{}), serves); n != nil {
		nodes.HTTPPort, _ = strconv.Atoi(n.Attributes[routing.AttrHTTPPort]) // 0 for a port that is turned off
		nodes.HTTPSPort, _ = strconv.Atoi(n.Attributes[routing.AttrHTTPSPort])
	}
	var expected *routing.CertificateStatus
	if has := snap.Certificate(e.Host); has != nil && has.Redirects() || e.Route.Certificate != "" || certificates.Orders(snap.IngressSettings(), e.Host) {
		expected = &routing.CertificateStatus{Source: routing.SourceACME}
	}
	return strings.TrimSuffix(nodes.URL(e, expected), "/")
}

// MovedTags returns the names of the images that a job, which may be nil, runs with another digest than the given one.
func MovedTags(snap *state.Snapshot, job *model.Job, digests map[string]string) []string {
	if job == nil || len(digests) == 0 {
		return nil
	}
	runs := Digests(snap, job)
	return seq.Select(seq.SortedKeys(runs), func(name string) bool { return runs[name] != "" && digests[name] != "" && runs[name] != digests[name] })
}

// HostsOf returns the host names under which requests reach some jobs.
func HostsOf(snap *state.Snapshot, jobs []*model.Job) []string {
	var hosts []string
	for _, job := range jobs {
		for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
			if e.Host != "" && e.Route.Redirect == nil {
				hosts = append(hosts, e.Host)
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
