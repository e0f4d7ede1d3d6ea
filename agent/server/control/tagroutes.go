package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// TagRoutes turns the Traefik and Fabio tags of jobs into routes, while the ingress's settings ask for that. It works
// on a namespace at a time, because one job may define a middleware that others use.
type TagRoutes struct {
	enabled bool
	changed map[string]bool // the namespaces to read again
}

// NewTagRoutes makes the component.
func NewTagRoutes() *TagRoutes { return &TagRoutes{} }

// Name implements loop.Component.
func (*TagRoutes) Name() string { return "tagroutes" }

// Reads implements loop.Component.
func (*TagRoutes) Reads() []state.Table {
	return []state.Table{state.TableJobs, state.TableIngressSettings, state.TableConfig}
}

// Reset implements loop.Component.
func (k *TagRoutes) Reset(*state.Snapshot) { *k = TagRoutes{changed: map[string]bool{}} }

// Observe implements loop.Component.
func (k *TagRoutes) Observe(changes []state.Change) {
	for i := range changes {
		if changes[i].Table != state.TableJobs {
			k.enabled = false // force a rescan: tags may have been toggled
		}
		if !k.enabled {
			continue
		}
		before, after := state.Rows[model.Job](&changes[i])
		if before != nil && after != nil && before.JobModifyIndex == after.JobModifyIndex {
			continue
		}
		if before != nil && tags.Uses(before) || after != nil && tags.Uses(after) {
			k.changed[cmp.Or(after, before).Namespace] = true
		}
	}
}

// Step implements loop.Component.
func (k *TagRoutes) Step(_ time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	wasEnabled := k.enabled
	k.enabled = snap.IngressSettings().Tags
	if !k.enabled {
		return nil, time.Time{}
	}
	if !wasEnabled {
		for ns := range snap.Namespaces(state.Range{}) {
			k.changed[ns.Name] = true
		}
	}
	var cmds []fsm.Command
	for _, namespace := range seq.SortedKeys(k.changed) {
		due := tagRoutesDue(snap, namespace)
		if len(due) == 0 { // a namespace with commands stays marked, so the next step verifies them
			delete(k.changed, namespace)
		}
		cmds = append(cmds, due...)
	}
	return cmds, time.Time{}
}

// tagRoutesDue returns a command for each job of the namespace whose stored routes differ from its tags.
func tagRoutesDue(snap *state.Snapshot, namespace string) []fsm.Command {
	var cmds []fsm.Command
	shared := snap.Middlewares(namespace)
	for job := range snap.Jobs(state.Range{Namespace: namespace}) {
		if job.Stop { // it keeps the guarded routes that it had, even if a middleware of theirs is gone
			continue
		}
		var entries []*routing.Entry
		if routing.Publishes(job) && tags.Uses(job) {
			entries, _ = tags.Entries(job, shared)
		}
		if len(entries) > model.MaxJobRoutes {
			problem := fmt.Sprintf("the tags have %d routes, and the limit is %d: use several jobs", len(entries), model.MaxJobRoutes)
			entries = []*routing.Entry{{Service: entries[0].Service, Origin: "tags", Route: &model.Route{}, Problem: problem}}
		}
		if !slices.EqualFunc(entries, fsm.TaggedRoutes(snap, namespace, job.ID), (*routing.Entry).Equal) {
			cmds = append(cmds, proposal.Of(&fsm.TagRoutes{Namespace: namespace, JobID: job.ID, JobModifyIndex: job.JobModifyIndex, Entries: entries}))
		}
	}
	return cmds
}
