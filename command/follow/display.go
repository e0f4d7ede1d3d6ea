package follow

import (
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/deployment"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

const (
	// maxRows is the most instances that are shown individually. Above it, only counts per group are shown.
	maxRows = 20
	// countEvery is how often those counts are printed when the output is not a terminal.
	countEvery = time.Second
)

// Display shows progress: in place on a terminal, else a line for every change.
type Display struct {
	o       *base.IO
	verbose bool
	started time.Time
	screen  *base.Screen      // nil if the output is not a terminal
	seen    map[string]string // last printed state, by allocation id
	counts  string            // the counts last printed
	said    time.Time         // when something was last printed
	last    *rollout.Progress
	causes  int // number of crash causes printed so far
}

// NewDisplay returns a display whose clock starts now.
func NewDisplay(o *base.IO, verbose bool) *Display {
	d := &Display{o: o, verbose: verbose, started: time.Now(), seen: map[string]string{}, said: time.Now()}
	if o.Live {
		d.screen = o.Screen()
	}
	return d
}

func (d *Display) begin(jobID, evalID string) {
	d.Say("Evaluation %s of job %q", base.ShortID(evalID, d.verbose), base.Clean(jobID))
}

func (d *Display) stamp() string { return fmt.Sprintf("%7.2fs", time.Since(d.started).Seconds()) }

// Say prints a permanent line above the redrawn area.
func (d *Display) Say(format string, args ...any) {
	if d.screen != nil {
		d.screen.Draw(nil)
	}
	d.o.Say("%s  %s", d.stamp(), fmt.Sprintf(format, args...))
	d.said = time.Now()
	if d.screen != nil && d.last != nil {
		d.screen.Draw(d.lines(d.last))
	}
}

// Final prints the closing line, and stops redrawing the screen.
func (d *Display) Final(color, format string, args ...any) {
	d.screen = nil
	d.o.Say("%s  %s", d.stamp(), d.o.Paint(color, fmt.Sprintf(format, args...)))
}

// show shows progress.
func (d *Display) show(p *rollout.Progress) {
	d.last = p
	d.crashes(p)
	d.deployment(p)
	if d.screen == nil && p.Outcome == rollout.Waiting {
		for _, w := range waited(p) {
			if d.seen[w] == "" {
				d.seen[w] = w
				d.Say("%s", w)
			}
		}
	}
	if d.screen != nil {
		d.screen.Draw(d.lines(p))
		return
	}
	if len(p.Instances) > maxRows {
		text := base.Clean(p.Summary())
		if over := p.Outcome != rollout.Waiting; text != d.counts && (over || time.Since(d.said) >= countEvery) {
			d.counts = text
			d.Say("%s", text)
		}
	} else {
		for _, l := range d.rows(p) {
			if d.seen[l.id] != l.Tail {
				d.seen[l.id] = l.Tail
				d.Say("%s%s", l.Text, l.Tail)
			}
		}
	}
	if p.Outcome == rollout.Waiting && time.Since(d.said) >= quietAfter {
		d.Say("Still waiting: %s", base.Clean(p.Summary()))
	}
}

// crashes prints the first few crash causes as permanent lines. The rows alone could miss them: a terminal
// truncates rows, and a quick restart can happen between two polls.
func (d *Display) crashes(p *rollout.Progress) {
	for _, i := range p.Instances {
		for _, task := range seq.SortedKeys(i.TaskStates) {
			st := i.TaskStates[task]
			cause := base.Clean(standing.LastCrash(st))
			if cause == "" || st.Successful() || i.CreateIndex < p.Since || d.seen[cause] != "" || d.causes == maxFailed {
				continue
			}
			d.seen[cause] = cause
			d.causes++
			if d.screen != nil || len(p.Instances) > maxRows || !strings.Contains(base.Clean(i.State), cause) {
				d.Say("%s on %s, task %q: %s", base.Clean(i.Name), base.Clean(i.NodeName), task, d.o.Paint(base.Red, cause))
			}
		}
	}
}

// deployment prints each group's progress when the output is not a terminal.
func (d *Display) deployment(p *rollout.Progress) {
	if p.Deployment == nil || d.screen != nil {
		return
	}
	for _, name := range p.Deployment.GroupNames() {
		text := deployment.Counts(p.Deployment.TaskGroups[name], time.Time{})
		if key := p.Deployment.ID + "/" + name; d.seen[key] != text {
			d.seen[key] = text
			d.Say("deployment %s, group %s: %s", base.ShortID(p.Deployment.ID, d.verbose), base.Clean(name), text)
		}
	}
}

// waited returns lines that describe the dependencies or disruption budgets that groups are waiting for.
func waited(p *rollout.Progress) []string {
	var out []string
	for _, g := range seq.SortedKeys(p.Missing) {
		for _, w := range p.Missing[g].Waits {
			out = append(out, fmt.Sprintf("group %s %s", base.Clean(g), base.Clean(w)))
		}
	}
	return out
}

// row is one instance's line.
type row struct {
	base.Line
	id string
}

func (d *Display) rows(p *rollout.Progress) []row {
	colors := map[rollout.Phase]string{rollout.Running: base.Green, rollout.Partitioned: base.Green,
		rollout.Completed: base.Green, rollout.Failed: base.Red, rollout.RetriedLater: base.Red}
	name, node := 0, 0
	for _, i := range p.Instances {
		name, node = max(name, len(i.Name)), max(node, len(i.NodeName))
	}
	var out []row
	for _, i := range p.Instances {
		l := base.Line{
			Text: fmt.Sprintf("%s  %-*s  %-*s  ", base.ShortID(i.ID, d.verbose), name, base.Clean(i.Name), node, base.Clean(i.NodeName)),
			Tail: base.Clean(i.State), Color: base.Yellow,
		}
		if c := colors[i.Phase]; c != "" {
			l.Color = c
		}
		out = append(out, row{l, i.ID})
	}
	return out
}

// lines returns what a terminal shows: the instances and a clock.
func (d *Display) lines(p *rollout.Progress) []base.Line {
	var out []base.Line
	if len(p.Instances) <= maxRows {
		for _, r := range d.rows(p) {
			r.Text = "          " + r.Text
			out = append(out, r.Line)
		}
	}
	if p.Deployment != nil {
		for _, l := range deployment.Lines(p.Deployment, time.Now()) {
			l.Text = "          " + l.Text
			out = append(out, l)
		}
	}
	if p.Outcome == rollout.Waiting {
		for _, w := range waited(p) {
			out = append(out, base.Line{Text: "          " + w})
		}
		out = append(out, base.Line{Text: d.stamp() + "  " + base.Clean(p.Summary())})
	}
	return out
}
