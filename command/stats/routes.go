package stats

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// routes returns the route traffic of one job or of all jobs. It returns nothing if the agent does not support traffic statistics.
func (s *stats) routes(ctx context.Context, o *base.IO, job string, q *api.Query) ([]*usage.Route, error) {
	routes, err := o.Client.Usage().Routes(ctx, job, s.window(chartWidth), q)
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, nil
	}
	return routes, err
}

// printRoutes prints a row for each route. If sums is set, a group that has several routes also gets a row with their totals.
func (s *stats) printRoutes(o *base.IO, routes []*usage.Route, sums bool) {
	type group struct{ namespace, job, name string }
	count := map[group]int{}
	for _, r := range routes {
		if r.Address != "" {
			count[group{r.Namespace, r.JobID, r.Group}]++
		}
	}
	shown := slices.DeleteFunc(slices.Clone(routes), func(r *usage.Route) bool {
		return r.Address == "" && (!sums || count[group{r.Namespace, r.JobID, r.Group}] < 2)
	})
	header := []string{"Route", "Job", "Requests", s.span(), "Errors", s.span(), "Latency", "95%", s.span(), "In Flight"}
	if sums {
		header[1] = "Group"
	}
	o.Section("Routes", header, base.Rows(shown, func(r *usage.Route) []string {
		owner := o.Name(r.Namespace, r.JobID)
		if sums {
			owner = r.Group
		}
		history := func(m usage.Metric) string { return chart(r.History.Values[m.String()]) }
		return []string{
			cmp.Or(r.Address, "all"), owner, figure(r.Now, usage.Requests), history(usage.Requests), figure(r.Now, usage.Errors), history(usage.Errors),
			figure(r.Now, usage.Latency), figure(r.Now, usage.Latency95), history(usage.Latency95), figure(r.Now, usage.InFlight),
		}
	}))
}
