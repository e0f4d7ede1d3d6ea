package files

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/kinds"
)

// EffectLines says what follows from a plan, which may be nil.
func EffectLines(o *base.IO, e *kinds.Effects) (lines []string) {
	if e == nil {
		return nil
	}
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
	return lines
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
