package apply

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// unguards reports whether the next version of a job drops a route with access restrictions. Only weighted routes count,
// because another job cannot take over an unweighted route while it exists.
func unguards(now, next *model.Job) bool {
	kept := map[[2]string]bool{}
	for _, e := range routing.Blocks(next) {
		if e.Route.Guarded() {
			kept[[2]string{e.Host, e.Route.Path}] = true
		}
	}
	return slices.ContainsFunc(routing.Blocks(now), func(e *routing.Entry) bool {
		return e.Route.Guarded() && e.Route.Weight > 0 && !kept[[2]string{e.Host, e.Route.Path}]
	})
}

// unguardingLast moves the steps that remove an access-restricted route to the end. Otherwise, while such a route moves to
// another job, a broader route could briefly serve its path without the restriction.
func unguardingLast(steps []*Step) []*Step {
	late := seq.Select(steps, func(st *Step) bool { return st.unguards })
	return append(seq.Select(steps, func(st *Step) bool { return !st.unguards }), late...)
}
