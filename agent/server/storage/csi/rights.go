package csi

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/tenancy"
)

// holdings holds the external IDs of a plugin's volumes, split into the caller's own and those of others.
type holdings struct{ own, foreign []string }

// holdingsOf splits a plugin's volumes into the caller's own and foreign ones. A volume is the caller's own if it is in the
// request's namespace, or in a namespace where the caller may write volumes.
func holdingsOf(who *acl.Principal, snap *state.Snapshot, namespace, pluginID string) (h holdings) {
	for v := range snap.CSIVolumes(state.Range{}) {
		switch {
		case v.PluginID != pluginID || v.ExternalID == "":
		case v.Namespace == namespace || who.May(acl.Namespace, v.Namespace, acl.CSIWriteVolume):
			h.own = append(h.own, v.ExternalID)
		default:
			h.foreign = append(h.foreign, v.ExternalID)
		}
	}
	return h
}

// mayCopy reports whether the caller may copy the data of a volume. If several teams share the plugin, an unknown ID is
// refused: it may be another spelling of another team's volume ID, or belong to a deregistered volume.
func (h holdings) mayCopy(externalID string) bool {
	return len(h.foreign) == 0 || slices.Contains(h.own, externalID)
}

// CheckExport checks that a namespace may use an NFS export. If the namespace has a rule for exports, the rule must list it.
// Otherwise it must not overlap an export of another team. Only the paths are compared, because one NFS server can have many
// names.
func CheckExport(who *acl.Principal, snap *state.Snapshot, ns *tenancy.Namespace, source string) error {
	if violation := ns.ExportViolation(source); violation != "" {
		return model.Errorf(model.CodeInvalid, "namespace %q refuses the volume: %s", ns.Name, violation)
	}
	h := holdingsOf(who, snap, ns.Name, model.NFSPlugin)
	if ns.Capabilities != nil && len(ns.Capabilities.NFSExports) > 0 || h.mayCopy(source) {
		return nil
	}
	_, dir, _ := model.ParseNFS(source)
	for _, other := range h.foreign {
		if _, taken, _ := model.ParseNFS(other); tenancy.Below(dir, taken) || tenancy.Below(taken, dir) {
			return model.Errorf(model.CodeDenied, "Permission denied: the path of %s overlaps an NFS volume of another namespace. "+
				"An operator can make the volume, or list the export in nfs_exports of namespace %q", source, ns.Name)
		}
	}
	return nil
}

// checkSource refuses a new volume that would have the data of another team.
func (h *Handlers) checkSource(ctx context.Context, snap *state.Snapshot, v *model.CSIVolume) error {
	who := rpc.PrincipalOf(ctx)
	if v.PluginID == model.NFSPlugin {
		return CheckExport(who, snap, snap.Namespace(v.Namespace), v.ExternalID)
	}
	source := snap.CSIVolume(v.Namespace, v.CloneID)
	named := source != nil && source.PluginID == v.PluginID
	if v.CloneID != "" && !named && !holdingsOf(who, snap, v.Namespace, v.PluginID).mayCopy(v.CloneID) {
		return model.Errorf(model.CodeDenied, "Permission denied: clone_id %q is no volume of namespace %q, and other namespaces use plugin %s too. "+
			"Name one of your volumes, or ask an operator", v.CloneID, v.Namespace, v.PluginID)
	}
	if v.SnapshotID == "" {
		return nil
	}
	return h.checkSnapshot(ctx, snap, v.Namespace, &model.CSISnapshot{ID: v.SnapshotID, PluginID: v.PluginID, Secrets: v.Secrets})
}

// checkSnapshot checks that the caller may use a volume snapshot. If several teams share the plugin, the plugin must list it as
// a snapshot of one of the caller's volumes.
func (h *Handlers) checkSnapshot(ctx context.Context, snap *state.Snapshot, namespace string, s *model.CSISnapshot) error {
	if len(holdingsOf(rpc.PrincipalOf(ctx), snap, namespace, s.PluginID).foreign) == 0 {
		return nil
	}
	q := &msg.CSIExternalQuery{PluginID: s.PluginID, Secrets: s.Secrets}
	q.Namespace = namespace
	for range maxPages {
		page, err := h.listSnapshots(ctx, q)
		if err != nil {
			return model.Errorf(model.CodeOf(err), "the owner of snapshot %q cannot be checked, so only an operator can use it: %w", s.ID, err)
		}
		if slices.ContainsFunc(page.Snapshots, func(listed *model.CSISnapshot) bool { return listed.ID == s.ID }) {
			return nil
		}
		if q.NextToken = page.NextToken; q.NextToken == "" {
			break
		}
	}
	return model.Errorf(model.CodeDenied, "Permission denied: %q is no snapshot of a volume of namespace %q, and other namespaces use plugin %s too. "+
		"Check steppe volume snapshot list, or ask an operator", s.ID, namespace, s.PluginID)
}
