package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/timeline"
)

// foldWithin is the longest pause between events that are folded. It covers an hourly job, and the longest usual delay of rescheduling.
const foldWithin = int64(75 * time.Minute)

// folder folds repeats among events that it is given in the order of time, and keeps the newest lines.
type folder struct {
	limit int
	lines []*line
	// open has the lines that take further events, by job.
	open map[jobKey]map[lineKey]*line
	// causes counts, for each app, the events that may have had an effect on its instances.
	causes map[string]int
	cutAt  int64
}

type jobKey struct{ namespace, job string }

// lineKey is equal in events that may be folded.
type lineKey struct{ kind, subject, text, author, reason string }

type line struct {
	timeline.Event
	// full is set for a line that takes no repeat. Its first repeat begins a line that does.
	full    bool
	dropped bool
	// instances and nodes are filled once there is a second event.
	instances, nodes map[string]bool
	last             int64
	// causes is its app's count when it began.
	causes int
}

func newFolder(limit int) *folder {
	return &folder{limit: limit, open: map[jobKey]map[lineKey]*line{}, causes: map[string]int{}}
}

func (f *folder) add(e *timeline.Event) {
	job := jobKey{e.Namespace, e.Job}
	key := lineKey{kind: e.Kind, subject: e.Subject, text: e.Text, author: e.Author}
	if e.Text == wentDown { // the outages of two nodes are two events
		key.subject = e.Node
	} else if e.AllocID != "" {
		key.subject = ""
	}
	if e.Author != "" { // the autoscaler's reasons differ in their figures
		key.reason = e.Reason
	}
	f.noteCause(e)
	l := f.open[job][key]
	isRecent := l != nil && !l.dropped && e.Time-l.last <= foldWithin
	hasNewCause := isRecent && e.AllocID != "" && l.causes != f.causes[appOf(e)]
	repeat := isRecent && !hasNewCause
	if repeat && !l.full {
		l.take(e)
		return
	}
	// What follows a change of the job may be its effect, so it is not folded into what came before.
	if f.open[job] == nil || e.Job != "" && (e.Kind == timeline.Change || e.Kind == timeline.Scale && e.Author != "") {
		f.open[job] = map[lineKey]*line{}
	}
	// With states that alternate, as in "went down, came back, went down", folding the first repeat would hide which came last.
	alternates := slices.Contains([]string{timeline.Node, timeline.Server, timeline.Alert, timeline.Setting, timeline.Scale, timeline.Release}, e.Kind)
	l = &line{Event: *e, last: e.Time, full: alternates && !repeat, causes: f.causes[appOf(e)]}
	f.open[job][key] = l
	f.lines = append(f.lines, l)
	if len(f.lines) >= 2*max(f.limit, timeline.DefaultLimit) {
		f.trim()
	}
}

func appOf(e *timeline.Event) string { return e.Namespace + "/" + e.App }

// noteCause keeps what instances do after a node's loss or drain, a promotion or a restart out of earlier lines.
func (f *folder) noteCause(e *timeline.Event) {
	for _, app := range e.Hit {
		f.causes[app]++
	}
	if e.Kind == timeline.Rollout || e.Kind == timeline.Operation {
		f.causes[appOf(e)]++
	}
}

func (l *line) take(e *timeline.Event) {
	if e.AllocID != "" {
		if l.instances == nil {
			l.instances, l.nodes = map[string]bool{l.Subject: true}, map[string]bool{l.Node: true}
		}
		l.instances[e.Subject], l.nodes[e.Node] = true, true
	}
	l.Count = max(l.Count, 1) + 1
	l.last = max(l.last, e.Time)
	l.Until = l.last
	l.Node, l.NodeID, l.AllocID, l.Task, l.Output, l.Reason = e.Node, e.NodeID, e.AllocID, e.Task, e.Output, e.Reason
}

// trim drops the lines beyond the limit that have ended first.
func (f *folder) trim() {
	if len(f.lines) <= f.limit {
		return
	}
	byEnd := slices.SortedStableFunc(slices.Values(f.lines), func(a, b *line) int { return cmp.Compare(a.last, b.last) })
	for _, l := range byEnd[:len(byEnd)-f.limit] {
		l.dropped = true
		f.cutAt = max(f.cutAt, l.last)
	}
	f.lines = slices.DeleteFunc(f.lines, func(l *line) bool { return l.dropped })
	maps.DeleteFunc(f.open, func(_ jobKey, lines map[lineKey]*line) bool {
		maps.DeleteFunc(lines, func(_ lineKey, l *line) bool { return l.dropped })
		return len(lines) == 0
	})
}

// events returns the folded events, oldest first.
func (f *folder) events() []timeline.Event {
	f.trim()
	out := make([]timeline.Event, len(f.lines))
	for i, l := range f.lines {
		out[i] = l.Event
		out[i].Hit = nil
		if l.AllocID != "" {
			out[i].Subject, out[i].Instances = l.where(), len(l.instances)
		}
		if l.Kind == timeline.Instance { // those of a system job have one name
			out[i].Instances = max(len(l.instances), len(l.nodes))
		}
	}
	slices.SortStableFunc(out, func(a, b timeline.Event) int { return cmp.Compare(a.Time, b.Time) })
	return out
}

// where names a line's instances and their nodes.
func (l *line) where() string {
	what, nodes := l.Subject, l.Node
	if len(l.instances) > 1 && len(l.nodes) > len(l.instances) { // some were replaced on other nodes, so a number would mislead
		what = "instances of " + l.Job
	} else if len(l.instances) > 1 {
		what = fmt.Sprintf("%d instances of %s", len(l.instances), l.Job)
	}
	if len(l.nodes) > 2 {
		nodes = fmt.Sprintf("%d nodes", len(l.nodes))
	} else if len(l.nodes) == 2 {
		nodes = strings.Join(seq.SortedKeys(l.nodes), " and ")
	}
	return what + " on " + nodes
}
