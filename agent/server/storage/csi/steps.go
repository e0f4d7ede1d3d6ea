package csi

import (
	"context"
	"errors"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// maxProblem bounds the text of an error in the state.
const maxProblem = 600

// errStale is returned for a step whose volume or attachment has changed since it was planned.
var errStale = errors.New("the state has changed")

// perform does a step, and records its result or its failure.
func (h *Handlers) perform(ctx context.Context, s step) error {
	if s.attachment == nil {
		return h.performOnVolume(ctx, s)
	}
	a := s.attachment
	var result *fsm.PutAttachment
	var err error
	switch s.action {
	case doAttach:
		result = &fsm.PutAttachment{Attachment: *inState(a, model.Attached)}
		result.Attachment.PublishContext, err = h.control(ctx, s, msg.ClientCSIAttach)
	case doRelease:
		result = &fsm.PutAttachment{Attachment: *inState(a, model.Detaching), Delete: !a.Controlled}
		err = h.release(ctx, s)
	case doReleaseWriters:
		result = &fsm.PutAttachment{Attachment: *inState(a, a.State)}
		result.Attachment.Writes = false
		err = h.release(ctx, s)
	case doDetach:
		result = &fsm.PutAttachment{Attachment: *a, Delete: true}
		_, err = h.control(ctx, s, msg.ClientCSIDetach)
	default:
		result = &fsm.PutAttachment{Attachment: *a}
	}
	if err != nil {
		if !isNews(ctx, err, a.Problem) {
			return err
		}
		result = &fsm.PutAttachment{Attachment: *a}
		result.Attachment.Problem = problemText(err)
	}
	_, unrecorded := h.writer.Propose(ctx, "", result)
	return errors.Join(err, unrecorded)
}

func problemText(err error) string { return fmt.Sprintf("%.*s", maxProblem, err) }

// isNews reports whether a step's error should be written to the state, given the problem that is already recorded there.
func isNews(ctx context.Context, err error, recorded string) bool {
	return ctx.Err() == nil && !errors.Is(err, errStale) && problemText(err) != recorded
}

// control attaches or detaches through the plugin's controller, if the attachment has one.
func (h *Handlers) control(ctx context.Context, s step, m nodeMethod) (publishContext map[string]string, err error) {
	a := s.attachment
	if !a.Controlled {
		return nil, nil
	}
	unlock, err := h.lock(ctx, keyOf(s.volume))
	if err != nil {
		return nil, err
	}
	defer unlock()
	// Confirm leadership first: a deposed leader must not undo what its successor has done.
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.cfg.Store.Snapshot()
	if now := snap.CSIAttachment(a.Namespace, a.VolumeID, a.NodeID); now == nil || now.ModifyIndex != a.ModifyIndex {
		return nil, errStale
	}
	c, err := findController(snap, s.volume.PluginID, s.volume, a.NodeID)
	if err != nil {
		return nil, err
	}
	out, err := h.callController(ctx, c, m, msg.ClientCSIRequest{Volume: s.volume, Attachment: a})
	if err != nil {
		return nil, err
	}
	return out.PublishContext, nil
}

// release asks the attachment's node to confirm that it has released the volume. The call needs no secrets.
func (h *Handlers) release(ctx context.Context, s step) error {
	v := *s.volume
	v.SealedSecrets, v.SecretsFrom = "", ""
	r := msg.ClientCSIRequest{PluginID: v.PluginID, Volume: &v, Attachment: s.attachment, WritersOnly: s.action == doReleaseWriters}
	_, err := h.callNode(ctx, s.attachment.NodeID, msg.ClientCSIRelease, r)
	return err
}

func (h *Handlers) performOnVolume(ctx context.Context, s step) error {
	unlock, err := h.lock(ctx, keyOf(s.volume))
	if err != nil {
		return err
	}
	defer unlock()
	if now := h.cfg.Store.Snapshot().CSIVolume(s.volume.Namespace, s.volume.ID); now == nil || now.ModifyIndex != s.volume.ModifyIndex {
		return errStale
	}
	v := *s.volume
	v.Problem = ""
	switch s.action {
	case doCreate:
		err = h.createNear(ctx, &v, s.nodeID)
	case doExpand:
		v.RequestedCapacityMin = s.size
		if tooSmall(&v) {
			err = h.expand(ctx, &v)
		}
	default:
		v.NeedsAttach = true
	}
	if err != nil {
		if !isNews(ctx, err, s.volume.Problem) {
			return err
		}
		v = *s.volume
		v.Problem = problemText(err)
	}
	_, unrecorded := h.writer.Propose(ctx, "", &fsm.PutCSIVolume{Volume: v})
	return errors.Join(err, unrecorded)
}

// createNear creates a pending volume in a topology that the node of its first allocation can reach.
func (h *Handlers) createNear(ctx context.Context, v *model.CSIVolume, nodeID string) error {
	snap := h.cfg.Store.Snapshot()
	var plugin *model.CSIInfo
	if n := snap.Node(nodeID); n != nil {
		plugin = n.NodePlugin(v.PluginID)
	}
	if plugin == nil || plugin.NodeInfo == nil {
		return fmt.Errorf("plugin %s is not ready on the node that needs the volume", v.PluginID)
	}
	if t := plugin.NodeInfo.AccessibleTopology; t != nil && len(t.Segments) > 0 {
		v.RequestedTopologies = &model.CSITopologyRequest{Required: []*model.CSITopology{t}, Preferred: []*model.CSITopology{t}}
	}
	c, err := findController(snap, v.PluginID, nil, nodeID)
	if err != nil {
		return err
	}
	if err := h.copySecrets(ctx, v); err != nil {
		return err
	}
	if v.CloneID == "" {
		return h.provision(ctx, c, v, v.Name)
	}
	// Only a volume of the namespace will do. The plugin would also take the ID of another team's.
	source := snap.CSIVolume(v.Namespace, v.CloneID)
	if source == nil || source.PluginID != v.PluginID || source.State != model.VolumeReady {
		return fmt.Errorf("it is to be a copy of volume %q, which plugin %s has not made in this namespace", v.CloneID, v.PluginID)
	}
	if err := c.require(c.can.SupportsClone, "clone volumes"); err != nil {
		return err
	}
	v.CloneID = source.ExternalID
	return h.provision(ctx, c, v, v.Name)
}
