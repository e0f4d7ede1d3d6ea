package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// releaseMemory is how long the alert for a failed release fires, unless a later one goes live.
const releaseMemory = time.Hour

// release checks the newest failed release of an app.
func (p *pass) release(key string, firing []*alert.Alert) report {
	namespace, app, _ := strings.Cut(key, "/")
	history := p.snap.Releases(namespace, app)
	if len(history) == 0 {
		return report{gone: "the app was deleted"}
	}
	rep := report{about: alert.Alert{Subject: "app " + app, Namespace: namespace}}
	memory := releaseMemory
	for _, r := range slices.Backward(history) {
		if r.WasLive() && !staysDespiteTrouble(r) { // a failure that was repaired at once is still reported
			memory, rep.gone = 3*tick, fmt.Sprintf("v%d is live", r.Number)
		}
		if !p.isAlarming(r) {
			continue
		}
		if r.Status.Active() || p.within(r.EndTime, memory) {
			f := finding{kind: alert.ReleaseFailed, severity: alert.Warning, exact: true, cause: p.whyReleaseFailed(r)}
			f.next = fmt.Sprint(command("releases", namespace, app), " ", r.Number)
			if a := firingOf(firing, f.kind); a != nil && a.Next == f.next {
				f.exact = false // the same release, whose instance may have been collected since
			}
			rep.findings = []finding{f}
		}
		break
	}
	return rep
}

func staysDespiteTrouble(r *apps.Record) bool {
	return r.Status == apps.Live && r.KeptDespite() != ""
}

// isAlarming reports whether a release has failed, and has written a job whose alerts are on. Those of previews are off, and
// the record of a job that was written by itself changes no part: its deployment has its own alert.
func (p *pass) isAlarming(r *apps.Record) bool {
	if !staysDespiteTrouble(r) && r.Status != apps.Failed && (r.Status != apps.TakingBack || r.Work.Cancel != "") {
		return false
	}
	return slices.ContainsFunc(r.Parts, func(part apps.Part) bool {
		job := cmp.Or(p.snap.Job(r.Namespace, part.Job), r.Job(part.Job))
		if a := p.snap.Alloc(r.FailedAlloc); job == nil && a != nil { // a first release has only the job of its command
			job = a.Job
		}
		return part.Changed && (job == nil || job.Meta[alert.MetaAlerts] != alert.Off)
	})
}

func (p *pass) whyReleaseFailed(r *apps.Record) string {
	if staysDespiteTrouble(r) {
		return fmt.Sprintf("v%d stays live, although %s", r.Number, r.KeptDespite())
	}
	text := fmt.Sprintf("v%d failed", r.Number)
	if r.FromEnvSource() {
		text += ", and new instances get its values until they are corrected in the env source's store"
	} else if r.Serving > 0 {
		text += fmt.Sprintf(", and the app went back to v%d", r.Serving)
	}
	if len(r.Dropped) > 0 {
		text += ", without " + alert.Line(strings.Join(r.Dropped, ", "), alert.MaxText/4)
	}
	text += ": " + r.Failure
	task := cmp.Or(p.snap.Alloc(r.FailedAlloc), &model.Allocation{}).TaskStates[r.FailedTask]
	for e := range seq.Filter(exits.Of(task), exits.Exit.IsFailure) {
		crash := standing.OfExit(e)
		if words, output := standing.CutOutput(crash); output != "" {
			return text + strings.TrimPrefix(crash, words) // with its mark, by which it is kept from those who may not read logs
		}
	}
	return text
}
