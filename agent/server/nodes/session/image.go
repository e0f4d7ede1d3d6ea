package session

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy"
)

// assignment returns an allocation in the form that is sent to its node.
func assignment(snap *state.Snapshot, a *model.Allocation) *msg.AssignedAlloc {
	out := &msg.AssignedAlloc{Alloc: a, Job: a.Job, Trust: imagestore.Trust(snap, a), NamespaceIndex: snap.NamespaceIndex(a.Namespace)}
	out.NamespaceID = snap.NamespaceID(a.Namespace)
	out.MapsUsers = snap.Namespace(a.Namespace).MapsUsers(a.Job)
	if len(a.TaskStates) == 0 {
		out.Changes, out.AppEnv = a.TemplateChanges(snap.Alloc), appEnv(snap, a.Job)
		if a.IsMember() {
			seq.Put(&out.AppEnv, model.EnvReplacement, strconv.FormatBool(isReplacement(snap, a)))
		}
	}
	g := a.Job.Group(a.TaskGroup)
	if g == nil {
		return out
	}
	for _, t := range g.Tasks {
		if digest := digestOf(snap, a, t); digest != "" {
			seq.Put(&out.Images, t.Name, digest)
		}
	}
	return out
}

func isReplacement(snap *state.Snapshot, member *model.Allocation) bool {
	return slices.ContainsFunc(member.Volumes, func(c *model.VolumeClaim) bool {
		v := snap.Volume(c.ID)
		return v != nil && v.Replacement
	})
}

// digestOf returns the image that a node must be told of. A built image has no name on nodes, so it is repeated after the start.
func digestOf(snap *state.Snapshot, a *model.Allocation, t *model.Task) string {
	if a.ClientStatus == model.ClientPending {
		return imagestore.Digest(snap, a, t, a.NodeID)
	}
	if ran := a.TaskStates[t.Name]; ran != nil {
		if img := snap.ImageIn(a.Namespace, ran.Image); img != nil && img.Namespace != "" {
			return img.Digest
		}
	}
	return ""
}

// changesTrust returns the namespace in which a change may alter which images can run or how, or "".
func changesTrust(snap *state.Snapshot, c *state.Change) string {
	switch c.Table {
	case state.TableNamespaces:
		before, after := state.Rows[tenancy.Namespace](c)
		if !reflect.DeepEqual(before.SignedImages(), after.SignedImages()) || before.UserNamespaces() != after.UserNamespaces() {
			return cmp.Or(after, before).Name
		}
	case state.TableImages:
		before, after := state.Rows[images.Image](c)
		if after == nil || before != nil && len(before.Names) == len(after.Names) && before.LoadedAt == after.LoadedAt {
			return ""
		}
		if rule := snap.Namespace(after.Namespace).SignedImages(); rule != nil && (rule.TrustBuilds || after.Pushed != nil) {
			return after.Namespace
		}
	}
	return ""
}

// resendTrust sends their full sets to the nodes that a change of a namespace or an image concerns. The caller holds h.mu.
func (h *Hub) resendTrust(c *state.Change) {
	snap := h.cfg.Store.Snapshot()
	namespace := changesTrust(snap, c)
	if namespace == "" {
		return
	}
	nodes := map[string]bool{}
	for a := range snap.AllocsIn(namespace) {
		if s := h.sessions[a.NodeID]; s != nil && assigned(a) && !nodes[a.NodeID] {
			nodes[a.NodeID] = true
			s.wantFull()
		}
	}
}
