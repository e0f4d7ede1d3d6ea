package readiness

import (
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
)

// provider adds to w that a service or a database does not serve yet. Unlike depends_on, that takes only one instance, or a
// majority of members.
func (r *reader) provider(w *Wait, l links.Link) {
	until, all := "waits until "+l.Text(r.job)+" is healthy", l.Providers(r.state)
	wanted := seq.Select(all, links.End.IsWanted)
	if why := r.whyUnusable(l, all, wanted); why != "" {
		isDeleted := l.Source == links.Attachment && len(all) == 0 // nothing would end that wait
		if r.confirmed == nil && !l.Optional && !isDeleted {
			w.add(until + ": " + why)
		}
		return
	}
	var counts []count
	for _, p := range wanted {
		c := r.count(p.Job, p.Group, r.conditionOf(l, p), false)
		c.want = min(c.want, p.Group.Enough())
		if c.have >= c.want || l.Optional && r.hasFailed(p.Job, p.Group) {
			return
		}
		counts = append(counts, c)
	}
	w.OnOwnJob = w.OnOwnJob || l.LeadsTo(r.job)
	for _, c := range counts {
		c.addUnmet(w, until)
	}
}

// conditionPassing is met by an instance that gets connections.
const conditionPassing = "passing"

// conditionOf returns what a user waits for. A provider's checks say when it serves, and one without any gets its min_healthy_time.
func (r *reader) conditionOf(l links.Link, p links.End) string {
	condition := l.Condition(p.Job)
	for _, s := range p.Group.EachService {
		if len(s.Checks) > 0 && condition == model.ConditionHealthy && r.confirmed == nil {
			return conditionPassing
		}
	}
	return condition
}

// whyUnusable says why no wait would help a link, or returns "".
func (r *reader) whyUnusable(l links.Link, all, wanted []links.End) string {
	switch {
	case len(all) == 0:
		return l.WhyAbsent()
	case len(wanted) == 0:
		return "it is stopped"
	case l.Source == links.Uses && r.job.ActsFor == nil && verdict.IsDatabase(wanted[0].Job):
		return "this database was made after the job, so run the job again"
	}
	return ""
}
