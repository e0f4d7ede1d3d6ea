package whatif

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/loss"
)

// maxFates and maxGroups bound what is listed without -verbose.
const (
	maxFates  = 20
	maxGroups = 20
	maxNodes  = 10
)

type printer struct {
	o       *base.IO
	verbose bool
}

func (p *printer) answer(a *insight.Answer) {
	for _, w := range a.Warnings {
		p.o.Say("%s %s", p.o.Paint(base.Yellow, "Warning:"), base.Clean(w))
	}
	p.nodes("Lost", a.Lost)
	p.nodes("Drained", a.Drained)
	p.nodes("Added", a.Added)
	p.total(a)
	p.risks(a)
	p.groups(a)
	p.fates(a)
	p.full(a)
	p.time(a)
	p.waiting(a)
}

func (p *printer) nodes(what string, list []*insight.NodeRef) {
	if len(list) == 0 {
		return
	}
	names := seq.Map(list, func(n *insight.NodeRef) string { return base.Clean(n.Name) })
	if !p.verbose {
		names = seq.Abridge(names, maxNodes)
	}
	p.o.Print("%s: %d (%s)", what, len(list), strings.Join(names, ", "))
}

// total summarizes the answer in one line.
func (p *printer) total(a *insight.Answer) {
	n := map[string]int{}
	pending, waited, placed := 0, 0, 0
	for _, g := range a.Groups {
		n["move"] += g.Move
		n["start"] += g.Start
		n["stop"] += g.Stop
		n["are updated"] += g.Update
		pending += g.Pending
		waited += g.Waited
		placed += min(g.Waited, g.Start)
	}
	var parts []string
	for _, what := range []string{"move", "start", "stop", "are updated"} {
		if n[what] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n[what], what))
		}
	}
	switch {
	case pending > 0 && waited > 0:
		parts = append(parts, p.o.Paint(base.Yellow, fmt.Sprintf("%d wait for a place (%d did before)", pending, waited)))
	case pending > 0:
		parts = append(parts, p.o.Paint(base.Yellow, fmt.Sprintf("%d wait for a place", pending)))
	case placed > 0:
		parts = append(parts, fmt.Sprintf("%d that are waiting now would be placed", placed))
	}
	if pending == 0 && waited > placed {
		parts = append(parts, fmt.Sprintf("%d that are waiting now would no longer be needed", waited-placed))
	}
	if len(parts) == 0 && len(a.Groups) == 0 {
		parts = append(parts, "nothing changes")
	}
	p.o.Print("Instances: %d stay%s", a.Stays, strings.Join(append([]string{""}, parts...), ", "))
}

func (p *printer) risks(a *insight.Answer) {
	if len(a.Risks) > 0 {
		p.o.Title("What it costs")
	}
	for _, r := range a.Risks {
		p.o.Print("* %s", base.Clean(r.Text))
		if r.Cure != "" {
			p.o.Print("  cure: %s", base.Clean(r.Cure))
		}
	}
}

func (p *printer) groups(a *insight.Answer) {
	list := slices.Clone(a.Groups)
	slices.SortStableFunc(list, func(x, y *insight.Outcome) int { return cmp.Compare(y.Pending, x.Pending) })
	var rows [][]string
	for i, g := range list {
		if i == maxGroups && !p.verbose {
			break
		}
		rows = append(rows, []string{
			p.o.Name(g.Namespace, g.JobID+"/"+g.Group), fmt.Sprint(g.Count), fmt.Sprintf("%d → %d", g.Before, g.After),
			num(g.Stay), num(g.Move), num(g.Update), num(g.Start), num(g.Stop), num(g.Pending),
		})
	}
	p.o.Section("Groups that change", []string{"Job/Group", "Wanted", "Placed", "Stay", "Move", "Update", "Start", "Stop", "Waiting"}, rows)
	if more := len(list) - maxGroups; more > 0 && !p.verbose {
		p.o.Print("and %d more; -verbose lists them", more)
	}
}

func num(n int) string {
	if n == 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

func (p *printer) fates(a *insight.Answer) {
	if len(a.Allocs) == 0 {
		return
	}
	p.o.Title("Instances")
	var rows [][]string
	for i, f := range a.Allocs {
		if i == maxFates && !p.verbose {
			break
		}
		rows = append(rows, []string{p.o.Name(f.Namespace, f.Name), f.What, base.Dash(f.NodeName), base.Dash(f.ToName), after(f.After), base.Dash(f.Reason)})
	}
	p.o.Table([]string{"Instance", "What", "From", "To", "After", "Why"}, rows)
	if more := a.Fates - len(rows); more > 0 {
		p.o.Print("and %d more; -verbose or -json lists them", more)
	}
}

func after(d time.Duration) string {
	if d == 0 {
		return "at once"
	}
	return base.Age(d)
}

// full compares how full the nodes are.
func (p *printer) full(a *insight.Answer) {
	before := map[[2]string]*insight.Fullness{}
	for _, f := range a.Before {
		before[[2]string{f.Datacenter, f.Pool}] = f
	}
	seen := map[[2]string]bool{}
	var rows [][]string
	row := func(b, f *insight.Fullness, dc, pool string) {
		rows = append(rows,
			[]string{dc, pool, fmt.Sprintf("%d → %d", b.Nodes, f.Nodes), change(b.CPU, f.CPU), change(b.Memory, f.Memory), change(b.Disk, f.Disk)})
	}
	none := &insight.Fullness{}
	for _, f := range a.After {
		key := [2]string{f.Datacenter, f.Pool}
		seen[key] = true
		row(cmp.Or(before[key], none), f, f.Datacenter, f.Pool)
	}
	for _, b := range a.Before {
		if !seen[[2]string{b.Datacenter, b.Pool}] {
			row(b, none, b.Datacenter, b.Pool)
		}
	}
	p.o.Section("How full the nodes are: on average, and the fullest", []string{"Datacenter", "Pool", "Nodes", "CPU", "Memory", "Disk"}, rows)
}

func change(b, a insight.Fill) string {
	text := fmt.Sprintf("%.0f%% → %.0f%%, %.0f%% → %.0f%%", b.Average, a.Average, b.Worst, a.Worst)
	if a.On != "" {
		text += " (" + a.On + ")"
	}
	return text
}

// time prints how long the change would take, and what that time consists of.
func (p *printer) time(a *insight.Answer) {
	switch {
	case slices.ContainsFunc(a.Risks, func(r insight.Risk) bool { return r.Harm == string(loss.NoLeader) }):
		return // nothing happens
	case a.Unended == "":
		p.o.Title(fmt.Sprintf("It takes about %s", base.Age(a.Lasts.Round(time.Second))))
	case a.Lasts == 0:
		p.o.Title("It does not finish within the simulated time (-horizon)")
	default:
		p.o.Title(fmt.Sprintf("It does not finish within the simulated time (-horizon); the last change comes after about %s", base.Age(a.Lasts)))
	}
	for _, m := range a.MadeOf {
		p.o.Print("* %s", base.Clean(m))
	}
	if a.Unended != "" {
		p.o.Print("* %s", p.o.Paint(base.Yellow, base.Clean(a.Unended)))
	}
	if p.verbose {
		for _, m := range a.Moments {
			p.o.Print("  after %s: %s", base.Age(m.At), base.Clean(m.What))
		}
	}
}

// waiting prints, for each group that would remain unplaced, the reason and what would help.
func (p *printer) waiting(a *insight.Answer) {
	for _, g := range a.Groups {
		if g.Pending == 0 {
			continue
		}
		p.o.Title(fmt.Sprintf("Group %q of job %q: %d wait for a place", g.Group, p.o.Name(g.Namespace, g.JobID), g.Pending))
		if g.Why != nil {
			metric := *g.Why
			if len(g.Remedies) > 0 {
				metric.Remedies = nil // omitted: the group's own suggestions, printed below, cover all pending instances
			}
			for _, l := range why.Lines(&metric) {
				p.o.Print("  %s", base.Clean(l))
			}
		}
		if len(g.Remedies) > 0 {
			p.o.Print("  What would let all of it be placed:")
		}
		for _, r := range g.Remedies {
			p.o.Print("  - %s", base.Clean(r.Text))
		}
	}
}
