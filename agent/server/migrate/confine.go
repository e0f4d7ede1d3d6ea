package migrate

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

func confineJobs(*state.Snapshot) []fsm.Body { return []fsm.Body{&fsm.ConfineJobs{}} }

// ungrantedPrivileges lists the privileges that jobs have only because they are not confined yet, each with the setting that grants it.
func ungrantedPrivileges(snap *state.Snapshot) (list []string) {
	for job := range snap.Jobs(state.Range{}) {
		if job.Stop || job.Status == model.JobStatusDead {
			continue
		}
		list = append(list, ungrantedByNamespace(snap, job)...)
		// Instances of an earlier version go on running where the present one lacks a permission.
		placed := map[string]bool{}
		for a := range snap.AllocsByJob(job.Namespace, job.ID) {
			if n := snap.Node(a.NodeID); n != nil && !a.Terminal() && !a.Job.Confined {
				placed[a.TaskGroup] = true
				list = append(list, ungranted(a.Job, a.Job.Group(a.TaskGroup), "node "+n.Name, []*model.Node{n})...)
			}
		}
		for _, g := range job.TaskGroups {
			if !job.Confined && !placed[g.Name] {
				list = append(list, ungranted(job, g, "a node", slices.Collect(snap.Nodes(state.Range{})))...)
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func ungrantedByNamespace(snap *state.Snapshot, job *model.Job) []string {
	ns := snap.Namespace(job.Namespace)
	if job.Confined || ns == nil || ns.Admits(job) != nil {
		return nil
	}
	confined := *job
	confined.Confined = true
	if err := ns.Admits(&confined); err != nil {
		return []string{err.Error()}
	}
	return nil
}

// ungranted lists the privileges of a group that none of some nodes grants. who names those.
func ungranted(job *model.Job, g *model.TaskGroup, who string, nodes []*model.Node) (list []string) {
	for _, t := range g.Tasks {
		for _, take := range tenancy.Footprint(g, t).Takes {
			grants := func(n *model.Node) bool {
				return footprint.ParsePermissions(n.Attributes[footprint.Attribute(t.Driver)]).Allow(take.Needs)
			}
			asked := take.WasExempt && !take.Implied // an implied privilege is only a default of the driver
			if !asked || slices.ContainsFunc(nodes, grants) {
				continue
			}
			text := fmt.Sprintf("task %q of job %q in namespace %q has %s, for which %s needs plugin %q { config { %s } }",
				t.Name, job.ID, job.Namespace, take.Setting, who, footprint.Block(t.Driver), take.Needs.Setting())
			if slices.ContainsFunc(nodes, func(n *model.Node) bool { return n.CheckVersion() != nil }) {
				text += " and this version's agent"
			}
			list = append(list, text)
		}
	}
	return list
}
