package alerts

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
)

// causeAfter is how much longer a symptom must last, so that its cause can raise its alert first.
const causeAfter = 2 * outageAfter

// symptoms are the problems that a job may have only because something that it needs is down.
var symptoms = []string{alert.CrashLoop, alert.NoInstances, alert.InstanceDown, alert.RouteErrors}

// blameCause makes one alert of one cause. A job's symptoms begin no alert while the job of its namespace at the root of its troubles
// has a critical one. Any other cause is only named, because nobody else may be told of it.
func (p *pass) blameCause(job *model.Job, rep *report) {
	isSymptom := func(f finding) bool { return slices.Contains(symptoms, f.kind) && !f.holdsOnly }
	if !slices.ContainsFunc(rep.findings, isSymptom) {
		return
	}
	chain := verdict.Causes(p.snap, job, p.now, func(other *model.Job) bool { return other.Namespace == job.Namespace })
	if len(chain) == 0 {
		return
	}
	root := chain[len(chain)-1].Provider
	isWatched := whyUnwatched(root) == "" && root.Namespace == job.Namespace
	isCritical := func(a *alert.Alert) bool { return a.Fires() && a.Severity == alert.Critical }
	isTold := isWatched && seq.Any(p.snap.AlertsAbout(jobKey+state.JobKey(root.Namespace, root.ID)), isCritical)
	for i, f := range rep.findings {
		if !isSymptom(f) {
			continue
		}
		f.cause, f.holdsOnly = fmt.Sprintf("%s. %s", strings.TrimSuffix(f.cause, "."), chain[0]), isTold
		if isWatched {
			f.after += causeAfter
		}
		rep.findings[i] = f
	}
}

// mentionUsers adds the jobs of its namespace that need a job to the text of its critical problems.
func (p *pass) mentionUsers(job *model.Job, rep *report) {
	if outage := rep.find(alert.NoInstances); outage == nil || outage.holdsOnly {
		return
	}
	var names []string
	for _, l := range links.To(p.snap, job) {
		isNeighbour := l.User.Namespace == job.Namespace && l.User.Job != job.ID
		actsForItself := l.From.Job.Principal() == ""
		suffers := l.Needs() && l.From.IsWanted()
		if suffers && isNeighbour && actsForItself {
			seq.AddOnce(&names, l.User.Job)
		}
	}
	for i, f := range rep.findings {
		if len(names) > 0 && f.severity == alert.Critical && f.cause != "" {
			rep.findings[i].cause = fmt.Sprintf("%s. It is needed by %s", strings.TrimSuffix(f.cause, "."), strings.Join(seq.Abridge(names, 5), ", "))
		}
	}
}
