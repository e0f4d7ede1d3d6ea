package standing

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// maxKept limits how many blocking disruption budgets a message lists.
const maxKept = 3

// PlacementReasons says in sentences why a placement has failed.
func PlacementReasons(m *model.AllocationMetric) []string {
	out := seq.Map(m.Waits, func(w string) string { return "It " + w + "." })
	if len(out) > 0 && m.NodesEvaluated == 0 && len(m.Remedies) == 0 {
		return out // the scheduler evaluated no nodes, so there is nothing to add
	}
	if m.NodesEvaluated == 0 && m.NodesInPool == 0 {
		out = append(out, fmt.Sprintf("No node is in pool %q.", cmp.Or(m.NodePool, "-")))
	}
	for _, dc := range seq.SortedKeys(m.NodesAvailable) {
		if m.NodesAvailable[dc] == 0 {
			out = append(out, fmt.Sprintf("No node is available in datacenter %q.", dc))
		}
	}
	if m.NodesEvaluated == 0 && len(out) == len(m.Waits) && len(m.ConstraintFiltered) == 0 {
		out = append(out, "No node was eligible.")
	}
	for _, c := range seq.SortedKeys(m.ClassFiltered) {
		out = append(out, fmt.Sprintf("Class %q: excluded %s.", c, Nodes(m.ClassFiltered[c])))
	}
	for _, c := range seq.SortedKeys(m.ConstraintFiltered) {
		if claims.IsRefusal(c) || strings.Contains(c, footprint.NeedsPermission) {
			out = append(out, fmt.Sprintf("%s: excluded %s.", c, Nodes(m.ConstraintFiltered[c])))
			continue
		}
		out = append(out, fmt.Sprintf("Constraint %s: excluded %s.", quoted(c), Nodes(m.ConstraintFiltered[c])))
	}
	for _, c := range seq.SortedKeys(m.ClassExhausted) {
		out = append(out, fmt.Sprintf("Class %q: exhausted on %s.", c, Nodes(m.ClassExhausted[c])))
	}
	for _, d := range seq.SortedKeys(m.DimensionExhausted) {
		out = append(out, fmt.Sprintf("Resource %q: exhausted on %s.", d, Nodes(m.DimensionExhausted[d])))
	}
	for _, id := range m.Kept[:min(len(m.Kept), maxKept)] {
		out = append(out, fmt.Sprintf("Disruption budget of job %q: keeps instances that were to leave.", id.ID))
	}
	for _, q := range m.QuotaExhausted {
		out = append(out, fmt.Sprintf("Quota %q is reached.", q))
	}
	return out
}

// quoted quotes s, unless it already contains quotes.
func quoted(s string) string {
	if strings.Contains(s, `"`) {
		return s
	}
	return strconv.Quote(s)
}

// Nodes returns "1 node" or "N nodes".
func Nodes(n int) string {
	if n == 1 {
		return "1 node"
	}
	return fmt.Sprintf("%d nodes", n)
}

// Shortfall is PlacementReasons in a few words.
func Shortfall(m *model.AllocationMetric) string {
	exhausted := seq.Map(seq.SortedKeys(m.DimensionExhausted), func(what string) string { return "exhausted: " + what })
	quotas := seq.Map(m.QuotaExhausted, func(what string) string { return "quota: " + what })
	return cmp.Or(strings.Join(slices.Concat(exhausted, quotas, seq.SortedKeys(m.ConstraintFiltered), m.Remedies), "; "), "none is ready")
}
