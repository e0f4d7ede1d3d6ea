package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/steppe-project/steppe/model"
)

// CSISecretsHeader carries secrets for a CSI plugin, encoded like the query of a URL. The header of existing
// clients, X-Nomad-CSI-Secrets, cannot hold every value.
const CSISecretsHeader = "X-Steppe-CSI-Secrets" //nolint:gosec // the name of a header

// CSI is the API for CSI and NFS volumes, their snapshots and their plugins.
type CSI struct{ c *Client }

// CSI returns the API for CSI and NFS volumes.
func (c *Client) CSI() CSI { return CSI{c} }

// CSIVolumesResult is the response to a write of CSI volumes. It holds them as they were stored.
type CSIVolumesResult struct {
	Volumes  []*model.CSIVolumeStatus
	Warnings string
}

func csiPath(id string) string { return "/v1/volume/csi/" + esc(id) }

// withSecrets returns a copy of q that carries secrets.
func withSecrets(q *Query, secrets map[string]string) *Query {
	out := with(q)
	if len(secrets) == 0 {
		return out
	}
	values := url.Values{}
	for key, value := range secrets {
		values.Set(key, value)
	}
	out.Header = out.Header.Clone()
	if out.Header == nil {
		out.Header = http.Header{}
	}
	out.Header.Set(CSISecretsHeader, values.Encode())
	return out
}

// Volumes lists volumes, without their allocations. The query parameters plugin_id and node_id filter the list.
func (v CSI) Volumes(ctx context.Context, q *Query) ([]*model.CSIVolumeStatus, Meta, error) {
	return get[[]*model.CSIVolumeStatus](ctx, v.c, "/v1/volumes", with(q, "type", model.VolumeTypeCSI))
}

// Volume reads a volume with the allocations that claim it.
func (v CSI) Volume(ctx context.Context, id string, q *Query) (*model.CSIVolumeStatus, Meta, error) {
	return getObject[model.CSIVolumeStatus](ctx, v.c, csiPath(id), q)
}

// Create has the plugin create a volume. If the volume exists, it is updated instead, and expanded if its requested minimum
// capacity has grown.
func (v CSI) Create(ctx context.Context, volume *model.CSIVolume) (written *model.CSIVolumeStatus, warnings string, err error) {
	return v.put(ctx, csiPath(volume.ID)+"/create", volume)
}

// Register adds a volume that already exists in its storage system. If the volume is already registered, it is updated.
func (v CSI) Register(ctx context.Context, volume *model.CSIVolume) (written *model.CSIVolumeStatus, warnings string, err error) {
	return v.put(ctx, csiPath(volume.ID), volume)
}

func (v CSI) put(ctx context.Context, path string, volume *model.CSIVolume) (*model.CSIVolumeStatus, string, error) {
	out, err := put[CSIVolumesResult](ctx, v.c, path, nil, map[string]any{"Volumes": []*model.CSIVolume{volume}})
	if err != nil {
		return nil, "", err
	}
	written, err := sole(path, out.Volumes)
	return written, out.Warnings, err
}

// sole returns the only object in a response.
func sole[T any](path string, list []*T) (*T, error) {
	if len(list) != 1 || list[0] == nil {
		return nil, model.Errorf(model.CodeInternal, "the answer of %s does not have the one object that was written", path)
	}
	return list[0], nil
}

// Deregister forgets a volume and leaves its data. force does so even if the volume is still attached to a node.
func (v CSI) Deregister(ctx context.Context, namespace, id string, force bool) error {
	_, err := v.c.Delete(ctx, csiPath(id), with(&Query{Namespace: namespace}, "force", boolText(force)), nil)
	return err
}

// Delete has the plugin remove a volume with its data. secrets are added to the volume's own.
func (v CSI) Delete(ctx context.Context, namespace, id string, secrets map[string]string) error {
	_, err := v.c.Delete(ctx, csiPath(id)+"/delete", withSecrets(&Query{Namespace: namespace}, secrets), nil)
	return err
}

// Detach forcibly detaches a volume from a node that cannot confirm that it has released the volume.
func (v CSI) Detach(ctx context.Context, namespace, id, nodeID string) error {
	_, err := v.c.Delete(ctx, csiPath(id)+"/detach", with(&Query{Namespace: namespace}, "node", nodeID), nil)
	return err
}

// ExternalVolumes lists a page of the volumes that a plugin's storage system has.
func (v CSI) ExternalVolumes(ctx context.Context, pluginID string, q *Query) ([]*model.CSIExternalVolume, Meta, error) {
	out, meta, err := get[struct{ Volumes []*model.CSIExternalVolume }](ctx, v.c, "/v1/volumes/external", with(q, "plugin_id", pluginID))
	return out.Volumes, meta, err
}

const snapshotsPath = "/v1/volumes/snapshot"

type csiSnapshots struct{ Snapshots []*model.CSISnapshot }

// Snapshots lists a page of a plugin's snapshots.
func (v CSI) Snapshots(ctx context.Context, pluginID string, secrets map[string]string, q *Query) ([]*model.CSISnapshot, Meta, error) {
	out, meta, err := get[csiSnapshots](ctx, v.c, snapshotsPath, withSecrets(with(q, "plugin_id", pluginID), secrets))
	return out.Snapshots, meta, err
}

// CreateSnapshot takes a snapshot of the volume SourceVolumeID.
func (v CSI) CreateSnapshot(ctx context.Context, namespace string, snapshot *model.CSISnapshot) (*model.CSISnapshot, error) {
	out, err := put[csiSnapshots](ctx, v.c, snapshotsPath, &Query{Namespace: namespace}, csiSnapshots{[]*model.CSISnapshot{snapshot}})
	if err != nil {
		return nil, err
	}
	return sole(snapshotsPath, out.Snapshots)
}

// DeleteSnapshot deletes a snapshot.
func (v CSI) DeleteSnapshot(ctx context.Context, pluginID, id string, secrets map[string]string) error {
	_, err := v.c.Delete(ctx, snapshotsPath, withSecrets(params("plugin_id", pluginID, "snapshot_id", id), secrets), nil)
	return err
}

// Plugins lists the plugins, without their nodes and allocations.
func (v CSI) Plugins(ctx context.Context, q *Query) ([]*model.CSIPlugin, Meta, error) {
	return get[[]*model.CSIPlugin](ctx, v.c, "/v1/plugins", with(q, "type", model.VolumeTypeCSI))
}

// Plugin reads a plugin with its state on each node.
func (v CSI) Plugin(ctx context.Context, id string, q *Query) (*model.CSIPlugin, Meta, error) {
	return getObject[model.CSIPlugin](ctx, v.c, "/v1/plugin/csi/"+esc(id), q)
}
