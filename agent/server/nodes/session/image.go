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
	out.MapsUsers = snap.Namespace(a.Namespace).MapsUsers(a.Job)
	if len(a.TaskStates) == 0 {
		out.Changes = a.TemplateChanges(snap.Alloc)
	}
	g := a.Job.Group(a.TaskGroup)
	if g == nil {
		return out
	}
	for _, t := range g.Tasks {
		if digest := digestOf(snap, a, t); digest != "" {
			if out.Images == nil {
				out.Images = map[string]string{}
			}
			out.Images[t.Name] = digest
		}
	}
	return out
}

// digestOf returns the image that a node must be told of. A built image has no name on nodes, so it is repeated after the start.
func digestOf(snap *state.Snapshot, a *model.Allocation, t *model.Task) string {
	if a.ClientStatus == model.ClientPending {
		return imagestore.Digest(snap, a, t, a.NodeID)
	}
	if ran := a.TaskStates[t.Name]; ran != nil {
		if img := snap.Image(ran.Image); img != nil && img.Namespace != "" {
			return img.Digest
		}
	}
	return ""
}
