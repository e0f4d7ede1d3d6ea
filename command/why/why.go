// Package why explains the scheduler's placement failures to users.
package why

import (
	"context"
	"maps"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Lines returns the lines that tell why a placement failed and what would help.
func Lines(m *model.AllocationMetric) []string {
	var out []string
	if m.Gang != "" {
		out = append(out, "* All or none: "+m.Gang+".")
	}
	for _, r := range standing.PlacementReasons(m) {
		out = append(out, "* "+base.Clean(r))
	}
	if len(m.Remedies) > 0 {
		out = append(out, "What would help:")
	}
	for _, r := range m.Remedies {
		out = append(out, "- "+r)
	}
	return out
}

// advicePatience is the timeout of the request for suggestions on how to get instances placed, which are optional.
const advicePatience = 5 * time.Second

// Advised returns a job's placement failures with suggested changes that would let all missing instances be placed. The
// suggestions stored in an evaluation make room for only one more instance.
func Advised(ctx context.Context, c *api.Client, namespace, job string, reasons map[string]*model.AllocationMetric) map[string]*model.AllocationMetric {
	ctx, cancel := context.WithTimeout(ctx, advicePatience)
	defer cancel()
	e, _, err := c.Forecasts().ExplainJob(ctx, job, &api.Query{Namespace: namespace})
	if err != nil {
		return reasons
	}
	out := maps.Clone(reasons)
	for _, g := range e.Groups {
		if m := out[g.Name]; m != nil && len(g.Remedies) > 0 {
			next := *m
			next.Remedies = nil
			for _, r := range g.Remedies {
				next.Remedies = append(next.Remedies, r.Text)
			}
			out[g.Name] = &next
		}
	}
	return out
}

// Nodes returns "1 node" or "N nodes".
func Nodes(n int) string { return standing.Nodes(n) }
