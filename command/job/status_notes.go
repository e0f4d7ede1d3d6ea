package job

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// changes prints which instances are applying changed variables, and what to do if one of them has failed.
func (s *status) changes(o *base.IO, job *model.Job, list []*model.AllocListStub) {
	open := standing.OpenChanges(job, list)
	if len(open) == 0 {
		return
	}
	o.Title("Changed Variables")
	rows := base.Rows(open, func(c standing.OpenChange) []string {
		return []string{c.Alloc.Name, base.ShortID(c.Alloc.ID, s.Verbose), c.Paths(), cmp.Or(c.Failure, "not healthy for long enough yet")}
	})
	o.Table([]string{"Instance", "Allocation", "Variables", "State"}, rows)
	if i := slices.IndexFunc(open, func(c standing.OpenChange) bool { return c.Failure != "" }); i >= 0 {
		o.Print("The rollout has stopped, and the other instances keep their previous values.")
		o.Print("To go on, %s", base.Clean(open[i].Remedy(job.Namespace)))
	}
}

// placementNotes prints warnings about the nodes that a job's instances run on. It prints nothing if the token may
// not read nodes.
func placementNotes(ctx context.Context, o *base.IO, job *model.Job, list []*model.AllocListStub) {
	live := slices.DeleteFunc(slices.Clone(list), func(a *model.AllocListStub) bool { return !standing.Live(a) || a.DesiredStatus != model.DesiredRun })
	if len(live) == 0 {
		return
	}
	nodes, _, err := o.Client.Nodes().List(ctx, &api.Query{})
	if err != nil {
		return
	}
	notes := append(absentNotes(live, nodes), crowdedNotes(job, live, nodes)...)
	if len(notes) > 0 {
		o.Title("Notes")
	}
	for _, note := range notes {
		o.Print("%s", base.Clean(note))
	}
}

// absentNotes names the nodes that are disconnected or whose agent announced a planned stop. Their instances are shown as
// running, although their real state is unknown.
func absentNotes(live []*model.AllocListStub, nodes []*model.NodeListStub) []string {
	count := map[string]int{}
	for _, a := range live {
		count[a.NodeID]++
	}
	var notes []string
	for _, n := range nodes {
		if count[n.ID] > 0 && (n.Status == model.NodeStatusAway || n.Status == model.NodeStatusDisconnected) {
			notes = append(notes, fmt.Sprintf("Node %s is %s, so it is not known whether its %d of the job's %d instances still run: %s",
				n.Name, n.Status, count[n.ID], len(live), n.StatusDescription))
		}
	}
	return notes
}

// crowdedNotes names the groups of a service job that have all their instances on one node, although another node has joined
// since. The instances stay there unless rebalancing is on.
func crowdedNotes(job *model.Job, live []*model.AllocListStub, nodes []*model.NodeListStub) []string {
	var notes []string
	for _, g := range job.TaskGroups {
		own := slices.DeleteFunc(slices.Clone(live), func(a *model.AllocListStub) bool { return a.TaskGroup != g.Name })
		if job.Type != model.JobTypeService || len(own) < 2 || len(g.Volumes) > 0 {
			continue
		}
		if slices.ContainsFunc(own, func(a *model.AllocListStub) bool { return a.NodeID != own[0].NodeID }) {
			continue
		}
		joinedSince := func(n *model.NodeListStub) bool {
			takesWork := n.Status == model.NodeStatusReady && n.SchedulingEligibility == model.NodeEligible && n.NodePool == job.NodePool
			return takesWork && !slices.ContainsFunc(own, func(a *model.AllocListStub) bool { return a.CreateIndex > n.CreateIndex })
		}
		if slices.ContainsFunc(nodes, joinedSince) {
			notes = append(notes,
				fmt.Sprintf("All %d instances of group %s run on node %s, and other nodes have joined since. "+
					"To place them anew, one at a time: steppe job restart -reschedule %s",
					len(own), g.Name, own[0].NodeName, base.InNamespace(job.Namespace, job.ID)))
		}
	}
	return notes
}
