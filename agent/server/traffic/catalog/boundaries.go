package catalog

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/topdomain"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/tenancy"
)

// boundaryTables are those from which the boundaries and the networks of names are derived.
var boundaryTables = []state.Table{state.TableNamespaces, state.TableJobs}

// boundariesOf returns the boundaries as nodes need them.
func boundariesOf(snap *state.Snapshot) *reach.Boundaries {
	b := snap.Boundaries()
	for n := range snap.Namespaces(state.Range{}) {
		if b != nil && topdomain.IsTakenBy(n.Name) {
			b.Domains = append(b.Domains, reach.Domain{Namespace: n.Name, Public: n.PublicNames})
		}
	}
	return b
}

// boundaryOf describes what a namespace, which may be nil, adds to boundariesOf.
func boundaryOf(n *tenancy.Namespace) string {
	if n == nil || !n.HasExceptions() && !topdomain.IsTakenBy(n.Name) {
		return ""
	}
	return fmt.Sprint(n.Open, n.ReachesAll, n.CloudMetadata, n.PublicNames)
}

func (b *builder) job(before, after *model.Job) {
	if before != nil && after != nil && before.Version == after.Version {
		return
	}
	row := b.namesOf(cmp.Or(after, before), after)
	if !reflect.DeepEqual(row, b.namesOf(cmp.Or(after, before), before)) {
		u := b.part()
		u.Jobs = append(u.Jobs, row)
	}
}

// namesOf returns the row of a job as it is in one version, which may be nil.
func (b *builder) namesOf(job, version *model.Job) *msg.CatalogJob {
	row := &msg.CatalogJob{Namespace: job.Namespace, ID: job.ID}
	if job.ParentID != "" || b.snap.ObjectOfJob(job.Namespace, job.ID) != nil {
		return row
	}
	if row.Services = version.ServiceNames(); len(row.Services) == 0 {
		return row
	}
	row.Networks = reach.NameNetworks(version)
	return row
}

// hasDynamicPorts reports whether any job has a port that admits only nodes, which must then know each other's addresses.
func hasDynamicPorts(snap *state.Snapshot) bool {
	return seq.Any(snap.Jobs(state.Range{}), hasDynamicPort)
}

func addsDynamicPorts(changes []state.Change) bool {
	return slices.ContainsFunc(changes, func(c state.Change) bool {
		job, _ := c.After.(*model.Job)
		return c.Table == state.TableJobs && job != nil && hasDynamicPort(job)
	})
}

func hasDynamicPort(job *model.Job) bool {
	return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.Ports(), func(p model.GroupPort) bool { return !p.Static })
	})
}
