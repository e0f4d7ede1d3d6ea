package alerts

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
)

// This file turns the findings about one subject into alerts that begin, get a new text, and end.

// end ends the alerts whose problem has been gone for long enough.
func (p *pass) end(t *tracked, rep *report, firing []*alert.Alert) {
	var clear map[string]time.Time
	for _, a := range firing {
		if f := rep.find(a.Kind); f != nil {
			if f.exact && a.Cause != alert.Line(f.cause, alert.MaxText) {
				p.ends = append(p.ends, fsm.AlertEnd{ID: a.ID, Reason: "a newer failure has taken its place"})
			}
			continue
		}
		since := cmp.Or(t.clear[a.ID], p.now)
		clear = withTime(clear, a.ID, since)
		if rep.gone != "" || p.now.Sub(since) >= clearAfter {
			p.ends = append(p.ends, fsm.AlertEnd{ID: a.ID, Reason: rep.gone})
		}
	}
	t.clear = clear
}

// begin begins the alerts whose problem has lasted for long enough.
func (p *pass) begin(t *tracked, rep *report, firing []*alert.Alert) {
	var seen map[string]time.Time
	var present, ripe []finding
	for _, f := range rep.findings {
		reported := func(a *alert.Alert) bool { return f.event != 0 && a.EndedAt >= f.event }
		mayBegin := !f.holdsOnly && !f.past
		if !mayBegin || seq.Any(p.snap.AlertsAbout(rep.about.Key), reported) {
			continue
		}
		since := cmp.Or(t.seen[f.kind], p.now)
		seen = withTime(seen, f.kind, since)
		present = append(present, f)
		if p.now.Sub(since) >= f.after {
			ripe = append(ripe, f)
		}
	}
	t.seen = seen
	if strings.HasPrefix(rep.about.Key, jobKey) {
		current := func(a *alert.Alert) bool { return rep.find(a.Kind) == nil || !rep.find(a.Kind).past }
		ripe = oneForJob(present, ripe, seq.Select(firing, current))
	}
	for _, f := range ripe {
		fires := slices.ContainsFunc(firing, func(a *alert.Alert) bool { return a.Kind == f.kind && a.Covers(f.severity) })
		if fires {
			continue
		}
		if p.room <= 0 && rep.about.Namespace != "" {
			p.waiting++
			continue
		}
		p.room--
		a := rep.about
		a.ID = proposal.ID("alert", a.Key, f.kind, strconv.FormatInt(p.now.UnixNano(), 10))
		a.Kind, a.Severity = f.kind, f.severity
		a.Subject = alert.Line(a.Subject, maxSubject)
		a.Cause = alert.Line(f.cause, alert.MaxText)
		a.Next = alert.Line(f.next, alert.MaxText)
		p.begins, t.worded = append(p.begins, &a), p.now
	}
}

// reword gives the alerts that fire the present text of their problems.
func (p *pass) reword(t *tracked, rep *report, firing []*alert.Alert) {
	if p.now.Sub(t.worded) < rewordEvery {
		return
	}
	for _, a := range firing {
		f := rep.find(a.Kind)
		if f == nil || !f.renewsText() {
			continue
		}
		text := fsm.AlertText{ID: a.ID, Cause: alert.Line(f.cause, alert.MaxText), Next: alert.Line(f.next, alert.MaxText)}
		if text.Cause != a.Cause || text.Next != a.Next {
			p.texts, t.worded = append(p.texts, text), p.now
		}
	}
}

// withTime sets a key in a map, and allocates the map if it is nil. Most subjects never need the map.
func withTime(times map[string]time.Time, key string, at time.Time) map[string]time.Time {
	seq.Put(&times, key, at)
	return times
}
