package job

import (
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/kinds"
)

// PlanFiles is "plan".
var PlanFiles = &base.Command{
	Name: "plan", Synopsis: "Show what applying files would change, and what would follow", Args: "DIR|FILE|- ...", MinArgs: 1, MaxArgs: -1,
	Long: `Makes the whole change of steppe apply on a copy of the cluster's state, and prints each difference. Then it runs the real scheduler ` +
		`on that copy, and prints which instances would start, restart, stop or not fit, which hosts and ports would open, ` +
		`which data would be left, and which apps would no longer survive the loss of a machine. It changes nothing, and shows no secret.
For a single job file, it is the same as steppe job plan.
Exit codes: 0 the cluster is as the files say; 1 it differs; 255 an error occurred.`,
	Example: "steppe plan cluster/\nsteppe plan -prune -json cluster/\nsteppe plan web.hcl",
	Fault:   planError,
	New:     func() base.Runner { return &planFiles{} },
}

type planFiles struct {
	plan
	options apply.Options
}

func (p *planFiles) Flags(fs *flag.FlagSet) {
	p.plan.Flags(fs)
	setFlags(fs, &p.options)
}

func (p *planFiles) Run(ctx context.Context, o *base.IO, args []string) error {
	isForSet := p.options.Prune || p.options.Reset || p.options.Force || p.options.Set != ""
	isOneJob := len(args) == 1 && !apply.IsBundle(&o.In, args[0]) && !apply.HasBlocks(&o.In, args[0])
	if isOneJob && !isForSet {
		return p.plan.Run(ctx, o, args)
	}
	p.options.Forecast = true
	return p.bundle(ctx, o, p.options, args)
}

// printEffects prints what follows from a plan, which may be nil.
func printEffects(o *base.IO, e *kinds.Effects) {
	if e == nil {
		return
	}
	var lines []string
	for _, g := range e.Groups {
		if text := outcomeText(g, e.Instances); text != "" {
			lines = append(lines, fmt.Sprintf("%s: %s", groupName(o, g), text))
		}
	}
	if e.Evicted > 0 {
		lines = append(lines, "evicted in other namespaces: "+english.Plural(e.Evicted, "instance", ""))
	}
	for _, part := range []struct {
		format string
		names  []string
	}{
		{"%s, and restarts if its template says so", e.Rereads},
		{"%s becomes reachable", e.Opens},
		{"%s; so far it survives the loss of any machine", e.AtRisk},
		{"%s keeps its data, and nothing mounts it any more", e.Left},
	} {
		lines = append(lines, seq.Map(part.names, func(name string) string { return fmt.Sprintf(part.format, name) })...)
	}
	if e.Incomplete != "" {
		lines = append(lines, "This is not all: "+e.Incomplete)
	}
	if len(lines) > 0 {
		o.Print("\nWhat follows:\n  %s\n", strings.Join(seq.Map(lines, base.Clean), "\n  "))
	}
}

func groupName(o *base.IO, g *insight.Outcome) string {
	if g.Group == g.JobID {
		return o.Name(g.Namespace, g.JobID)
	}
	return o.Name(g.Namespace, g.JobID) + ", group " + g.Group
}

func outcomeText(g *insight.Outcome, all []*insight.Fate) string {
	counts := map[string]int{}
	for _, f := range all {
		switch {
		case f.Namespace != g.Namespace || f.JobID != g.JobID || f.Group != g.Group:
		case f.Reason == kinds.Evicted:
			counts[kinds.Evicted]++
		default:
			counts[f.What]++
		}
	}
	var parts []string
	add := func(count int, one, many string) {
		if count == 1 {
			parts = append(parts, "1 "+one)
		} else if count > 1 {
			parts = append(parts, fmt.Sprint(count, " ", many))
		}
	}
	add(counts[insight.FateStarts], "starts", "start")
	add(counts[insight.FateUpdates], "restarts", "restart")
	add(counts[insight.FateMoves], "moves", "move")
	add(counts[insight.FateStops], "stops", "stop")
	add(counts[kinds.Evicted], "is evicted", "are evicted")
	add(g.Pending, "does not fit", "do not fit")
	if g.Pending > 0 && g.Why != nil {
		return strings.Join(parts, ", ") + ": " + follow.Shortfall(g.Why)
	}
	return strings.Join(parts, ", ")
}
