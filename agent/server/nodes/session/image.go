package session

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// assignment returns an allocation in the form that is sent to its node.
func assignment(snap *state.Snapshot, a *model.Allocation) *msg.AssignedAlloc {
	out := &msg.AssignedAlloc{Alloc: a, Job: a.Job}
	if len(a.TaskStates) == 0 {
		out.Changes = a.TemplateChanges(snap.Alloc)
	}
	g := a.Job.Group(a.TaskGroup)
	if a.ClientStatus != model.ClientPending || g == nil {
		return out
	}
	for _, t := range g.Tasks {
		if digest := imagestore.Digest(snap, a, t, a.NodeID); digest != "" {
			if out.Images == nil {
				out.Images = map[string]string{}
			}
			out.Images[t.Name] = digest
		}
	}
	return out
}
