package verdict

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
)

// This file follows a job's links to what is down.

// Broken is a link whose provider does not serve.
type Broken struct {
	links.Link
	User *model.Job
	// Provider is nil if there is none. Why says what is wrong with it.
	Provider *model.Job
	Why      string
}

// String words the link for the authors of its user, who may not be allowed to know more of the provider.
func (b Broken) String() string {
	if b.Provider == nil {
		return fmt.Sprintf("%s needs %s, and %s", b.User.ID, b.Text(b.User), b.Why)
	}
	return fmt.Sprintf("%s needs %s, which is down", b.User.ID, b.Text(b.User))
}

// Causes returns a chain of broken links that begins at a job, or nil if all that it needs serves. The last has the first cause.
// It stays out of circles, and out of the links of jobs for which follow is false.
func Causes(s State, job *model.Job, now time.Time, follow func(*model.Job) bool) (chain []Broken) {
	seen := map[*model.Job]bool{s.Job(job.Namespace, job.ID): true}
	for job != nil && !job.Stop && follow(job) {
		b, found := firstBroken(s, job, now, seen)
		if !found {
			break
		}
		chain, job = append(chain, b), b.Provider
		seen[job] = true
	}
	return chain
}

func firstBroken(s State, job *model.Job, now time.Time, seen map[*model.Job]bool) (Broken, bool) {
	for _, l := range links.Of(job) {
		if !l.Needs() || job.Group(l.User.Group).Count == 0 {
			continue
		}
		providers := l.Providers(s)
		if len(providers) == 0 {
			return Broken{Link: l, User: job, Why: l.WhyAbsent()}, true
		}
		down := seq.Select(providers, func(p links.End) bool { return whyDown(s, p, now) != "" })
		if !l.IsCut(len(down), len(providers)) {
			continue
		}
		if i := slices.IndexFunc(down, func(p links.End) bool { return !seen[p.Job] }); i >= 0 {
			return Broken{Link: l, User: job, Provider: down[i].Job, Why: whyDown(s, down[i], now)}, true
		}
	}
	return Broken{}, false
}

// whyDown says why a group cannot serve its users, or returns "".
func whyDown(s Jobs, p links.End, now time.Time) string {
	switch {
	case p.Job.Stop:
		return "it is stopped"
	case p.Job.RunsToCompletion() || p.Job.IsIdle(p.Group.Name):
		return ""
	case p.Group.Count == 0:
		return "its count is 0"
	}
	isOwn := func(a *model.Allocation) bool { return a.TaskGroup == p.Group.Name && s.MayServe(a) }
	return lacks(s, p.Job, p.Group.Enough(), Passing, now, isOwn).Cause
}
