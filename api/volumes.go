package api

import (
	"context"
	"strconv"

	"github.com/steppe-project/steppe/model"
)

// Volumes is the API for host volumes.
type Volumes struct{ c *Client }

// Volumes returns the API for host volumes.
func (c *Client) Volumes() Volumes { return Volumes{c} }

// VolumeResult is the response to a write of a host volume. It holds the volume as it was stored.
type VolumeResult struct {
	Volume   *model.HostVolume
	Warnings string
}

// List lists volumes, without their allocations.
func (v Volumes) List(ctx context.Context, q *Query) ([]*model.HostVolume, Meta, error) {
	return get[[]*model.HostVolume](ctx, v.c, "/v1/volumes", q)
}

// Get reads a volume with the allocations that claim it.
func (v Volumes) Get(ctx context.Context, id string, q *Query) (*model.HostVolume, Meta, error) {
	return getObject[model.HostVolume](ctx, v.c, "/v1/volume/host/"+esc(id), q)
}

// Create creates a volume, or updates the existing volume with the same ID.
func (v Volumes) Create(ctx context.Context, volume *model.HostVolume) (*VolumeResult, error) {
	return v.put(ctx, "/v1/volume/host/create", volume)
}

// Register offers a path of a node as a volume.
func (v Volumes) Register(ctx context.Context, volume *model.HostVolume) (*VolumeResult, error) {
	return v.put(ctx, "/v1/volume/host/register", volume)
}

// Adopt reassigns a volume to the node to which its data was copied. If nodeID is "", the servers search for that
// node, unless the volume's current node responds. force accepts an incomplete or outdated copy.
func (v Volumes) Adopt(ctx context.Context, namespace, id, nodeID string, force bool) (*VolumeResult, error) {
	var out VolumeResult
	body := map[string]any{"Volume": &model.HostVolume{Namespace: namespace, ID: id, NodeID: nodeID}, "Force": force}
	_, err := v.c.Put(ctx, "/v1/volume/host/adopt", nil, body, &out)
	return &out, err
}

func (v Volumes) put(ctx context.Context, path string, volume *model.HostVolume) (*VolumeResult, error) {
	return put[VolumeResult](ctx, v.c, path, nil, map[string]any{"Volume": volume})
}

// Delete moves a volume to the trash. It erases one that the trash cannot keep, such as a plugin's, and only forgets a registered
// one. With force, it does so even if the volume's node is down.
func (v Volumes) Delete(ctx context.Context, namespace, id string, force bool) error {
	return v.delete(ctx, &Query{Namespace: namespace}, id, force)
}

// Trash is like Delete, but fails with CodeConflict rather than erase any data.
func (v Volumes) Trash(ctx context.Context, namespace, id string, force bool) error {
	return v.delete(ctx, with(&Query{Namespace: namespace}, "trash", "true"), id, force)
}

// Erase is like Delete, but removes the data at once. Earlier volumes of that name stay in the trash.
func (v Volumes) Erase(ctx context.Context, namespace, id string, force bool) error {
	return v.delete(ctx, Forever(&Query{Namespace: namespace}), id, force)
}

func (v Volumes) delete(ctx context.Context, q *Query, id string, force bool) error {
	_, err := v.c.Delete(ctx, "/v1/volume/host/"+esc(id), with(q, "force", strconv.FormatBool(force)), nil)
	return err
}
