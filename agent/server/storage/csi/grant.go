package csi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// grantWait is how long a node's request to mount a volume waits for the volume to be attached. After that, the node is told
// why it is not attached.
const grantWait = 3 * time.Second

// grant tells a node whether its allocation may mount a volume. It writes nothing.
func (h *Handlers) grant(ctx context.Context, r *msg.CSIGrantRequest) (*msg.CSIGrantResponse, error) {
	snap := h.cfg.Store.Snapshot()
	n, alloc := snap.Node(r.NodeID), snap.Alloc(r.AllocID)
	if n == nil || !n.HasSecret(r.SecretID) || alloc == nil || alloc.NodeID != n.ID {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: this node does not run allocation %.8s", r.AllocID)
	}
	i := slices.IndexFunc(alloc.Volumes, func(c *model.VolumeClaim) bool { return c.IsCSI() && c.Request == r.Request })
	if i < 0 {
		return nil, model.Errorf(model.CodeInvalid, "allocation %.8s has no CSI volume %q", alloc.ID, r.Request)
	}
	claim := alloc.Volumes[i]
	var out msg.CSIGrantResponse
	var err error
	h.await(ctx, grantWait, state.TopicAttachment(alloc.Namespace, claim.Name, n.ID), func(snap *state.Snapshot) bool {
		out, err = judge(snap, snap.Alloc(alloc.ID), claim)
		return out.Waiting == ""
	})
	if err == nil && out.Volume != nil {
		out.Volume, err = h.open(ctx, *out.Volume)
	}
	return &out, err
}

// judge decides whether an allocation may mount a volume that it claims, and if not, says what it is waiting for. The allocation may be nil.
func judge(snap *state.Snapshot, alloc *model.Allocation, c *model.VolumeClaim) (out msg.CSIGrantResponse, err error) {
	if alloc == nil || alloc.ClientTerminal() {
		return out, model.Errorf(model.CodeConflict, "the allocation has ended or counts as lost")
	}
	v := snap.CSIVolume(alloc.Namespace, c.Name)
	if v == nil {
		return out, notFound(c.Name)
	}
	a := snap.CSIAttachment(v.Namespace, v.ID, alloc.NodeID)
	switch {
	case a != nil && a.State == model.Attached && a.Serves(c) && (a.Writes || c.ReadOnly):
		out.Volume = v
		out.Attachment = a
	case alloc.ServerTerminal():
		err = model.Errorf(model.CodeConflict, "the allocation was stopped before it got volume %q", v.ID)
	default:
		out.Waiting = waitingFor(snap, v, a, newAttachment(v, alloc, c))
	}
	return out, err
}

// waitingFor explains why the attachment a, which may be nil, is not yet in the wanted state.
func waitingFor(snap *state.Snapshot, v *model.CSIVolume, a, wanted *model.CSIAttachment) string {
	because := func(text, problem string) string {
		if problem == "" {
			return text
		}
		return text + ": " + problem
	}
	switch other := snap.ConflictingAttachment(v, wanted); {
	case snap.SchedulerConfig().RestoreHold:
		return snap.HoldText()
	case v.State == model.VolumePending:
		return because("plugin "+v.PluginID+" has not made the volume yet", v.Problem)
	case other != nil:
		return because("the volume is still attached to node "+other.NodeName, other.Problem)
	case a == nil:
		return fmt.Sprintf("plugin %s is not ready on this node", v.PluginID)
	case a.State == model.Attaching:
		return because("the volume is not attached to this node yet", a.Problem)
	default:
		return because("this node has not let go of the volume from its last use", a.Problem)
	}
}
