package csi

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func (h *Handlers) listExternal(ctx context.Context, r *msg.CSIExternalQuery) (*msg.CSIExternalResponse, error) {
	return h.list(ctx, r, msg.ClientCSIVolumes, func(c *controller) error { return c.require(c.can.SupportsListVolumes, "list its volumes") })
}

func (h *Handlers) listSnapshots(ctx context.Context, r *msg.CSIExternalQuery) (*msg.CSIExternalResponse, error) {
	return h.list(ctx, r, msg.ClientCSISnapshots, func(c *controller) error { return c.require(c.can.SupportsListSnapshots, "list snapshots") })
}

// list asks a plugin for a page of its volumes or snapshots, if its controller passes check.
func (h *Handlers) list(ctx context.Context, r *msg.CSIExternalQuery, m nodeMethod, check func(*controller) error) (*msg.CSIExternalResponse, error) {
	if r.PluginID == "" || r.PerPage < 0 {
		return nil, model.Errorf(model.CodeInvalid, "plugin_id is required, and per_page must not be negative")
	}
	snap := h.cfg.Store.Snapshot()
	all, err := sites(snap, r.PluginID, nil)
	if err == nil {
		err = check(all[0])
	}
	if err != nil {
		return nil, err
	}
	page := msg.ClientCSIRequest{Snapshot: &model.CSISnapshot{Secrets: r.Secrets}, PerPage: r.PerPage, NextToken: r.NextToken}
	var out *msg.ClientCSIResponse
	if len(all) == 1 {
		out, err = h.callController(ctx, all[0], m, page)
	} else {
		out, err = h.listAll(ctx, all, m, page)
	}
	if err != nil {
		return nil, err
	}
	held := holdingsOf(rpc.PrincipalOf(ctx), snap, r.RequestNamespace(), r.PluginID)
	out.Snapshots = slices.DeleteFunc(out.Snapshots, func(s *model.CSISnapshot) bool { return !held.mayCopy(s.ExternalSourceVolumeID) })
	ids := map[string]string{}
	for v := range snap.CSIVolumes(state.Range{Namespace: r.RequestNamespace()}) {
		if v.PluginID == r.PluginID && v.Namespace == r.RequestNamespace() {
			ids[v.ExternalID] = v.ID
		}
	}
	for _, s := range out.Snapshots {
		s.PluginID = r.PluginID
		s.SourceVolumeID = ids[s.ExternalSourceVolumeID]
	}
	meta := msg.QueryMeta{Index: snap.Index(), KnownLeader: true, NextToken: out.NextToken}
	return &msg.CSIExternalResponse{QueryMeta: meta, Volumes: out.Volumes, Snapshots: out.Snapshots}, nil
}

// snapshotController returns a controller that takes and deletes snapshots. v may be nil.
func snapshotController(snap *state.Snapshot, pluginID string, v *model.CSIVolume) (*controller, error) {
	if pluginID == model.NFSPlugin {
		return nil, model.Errorf(model.CodeInvalid, "an NFS share has no snapshots: take them on its server")
	}
	c, err := findController(snap, pluginID, v, "")
	if err != nil {
		return nil, err
	}
	return c, c.require(c.can.SupportsCreateDeleteSnapshot, "take snapshots")
}

func (h *Handlers) createSnapshot(ctx context.Context, r *msg.CSISnapshotRequest) (*msg.CSISnapshotResponse, error) {
	snap := h.cfg.Store.Snapshot()
	asked := r.Snapshot
	v := snap.CSIVolume(r.RequestNamespace(), asked.SourceVolumeID)
	switch {
	case v == nil:
		return nil, notFound(asked.SourceVolumeID)
	case v.State != model.VolumeReady:
		return nil, model.Errorf(model.CodeConflict, "volume %q is %s", v.ID, v.State)
	}
	c, err := snapshotController(snap, v.PluginID, v)
	if err != nil {
		return nil, err
	}
	opened, err := h.open(ctx, *v)
	if err != nil {
		return nil, err
	}
	unlock, err := h.lock(ctx, keyOf(v))
	if err != nil {
		return nil, err
	}
	defer unlock()
	// Plugins deduplicate snapshots by name, so a retried request must generate the same name.
	asked.Name = cmp.Or(asked.Name, "steppe-"+proposal.ID("snapshot", cmp.Or(r.RequestID, proposal.RandomID())))
	asked.ExternalSourceVolumeID = v.ExternalID
	asked.Secrets = merged(opened.Secrets, asked.Secrets)
	out, err := h.callController(ctx, c, msg.ClientCSICreateSnapshot, msg.ClientCSIRequest{Snapshot: &asked})
	if err != nil {
		return nil, err
	}
	if len(out.Snapshots) != 1 {
		return nil, model.Errorf(model.CodeInternal, "plugin %s did not say which snapshot it took", v.PluginID)
	}
	made := out.Snapshots[0]
	made.PluginID = v.PluginID
	made.SourceVolumeID = v.ID
	made.Name = asked.Name
	made.Secrets = nil
	return &msg.CSISnapshotResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Snapshot: made}, nil
}

func (h *Handlers) deleteSnapshot(ctx context.Context, r *msg.CSISnapshotRequest) (*msg.CSISnapshotResponse, error) {
	if r.Snapshot.ID == "" || r.Snapshot.PluginID == "" {
		return nil, model.Errorf(model.CodeInvalid, "plugin_id and snapshot_id are required")
	}
	snap := h.cfg.Store.Snapshot()
	if _, err := snapshotController(snap, r.Snapshot.PluginID, nil); err != nil {
		return nil, err
	}
	all, err := sites(snap, r.Snapshot.PluginID, nil)
	if err != nil {
		return nil, err
	}
	if err := h.checkSnapshot(ctx, snap, r.RequestNamespace(), &r.Snapshot); err != nil {
		return nil, err
	}
	err = askAll(all, func(_ int, c *controller) error {
		_, err := h.callController(ctx, c, msg.ClientCSIDeleteSnapshot, msg.ClientCSIRequest{Snapshot: new(r.Snapshot)})
		return err
	})
	return &msg.CSISnapshotResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}}, err
}
