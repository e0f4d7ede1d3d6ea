package effects

import (
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
)

// CheckSharing refuses to bring back a stopped or deleted Compose service whose address another project has taken meanwhile.
// Converted routes all have a weight, so the two would not conflict, and visitors would get either app.
func CheckSharing(before, after *state.Snapshot) error {
	for _, c := range state.Diff(before, after, state.TableRoutes) {
		_, e := state.Rows[routing.Entry](&c)
		if e == nil || routing.Publishes(before.Job(e.Namespace, e.JobID)) {
			continue
		}
		app := projectServing(after, e)
		if app == "" {
			continue
		}
		unweighted := *e.Route
		unweighted.Weight = 0
		for other := range before.RoutesOfHost(e.Host) {
			holder := projectServing(after, other)
			if holder != "" && holder != app && (&routing.Entry{Route: &unweighted}).Collides(other) {
				return model.Errorf(model.CodeConflict, "the app %s has taken %s%s meanwhile, and would share its visitors with %s. "+
					"Give one of them another host, or first run steppe app stop %s", holder, e.Host, e.Route.Path, app, hint.InNamespace(e.Namespace, holder))
			}
		}
	}
	return nil
}

// projectServing returns the app of a served route that a Compose file has given without a weight, or "".
func projectServing(snap *state.Snapshot, e *routing.Entry) string {
	job := snap.Job(e.Namespace, e.JobID)
	if !e.Served() || e.Route.Weight != routing.UsualWeight || !routing.Publishes(job) || !verdict.IsCompose(job) {
		return ""
	}
	return apps.NameOf(job)
}
