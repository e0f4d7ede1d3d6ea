package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/operation"
)

// Set changes how a volume is copied, or grows it.
func (v Volumes) Set(ctx context.Context, namespace, id string, change copies.Change) (*VolumeResult, error) {
	return put[VolumeResult](ctx, v.c, "/v1/volume/host/"+esc(id)+"/set", &Query{Namespace: namespace}, change)
}

// Move begins to move a volume to a node, or to the best one if nodeID is "". It returns all volumes that move
// together. Their Move fields show the progress when they are read again.
func (v Volumes) Move(ctx context.Context, namespace, id, nodeID string) ([]*model.HostVolume, error) {
	out, err := v.BeginMove(ctx, namespace, id, nodeID)
	return out.Volumes, err
}

// VolumeMove is a move that has begun.
type VolumeMove struct {
	Volumes []*model.HostVolume
	// Operation ends when the volumes have moved, and their services serve. It is nil for the move of a drain, and during an upgrade.
	Operation *operation.Operation
}

// BeginMove is Move, and also returns the operation that follows the move.
func (v Volumes) BeginMove(ctx context.Context, namespace, id, nodeID string) (out VolumeMove, err error) {
	_, err = v.c.Put(ctx, "/v1/volume/host/"+esc(id)+"/move", &Query{Namespace: namespace}, map[string]string{"NodeID": nodeID}, &out)
	return out, err
}

// CancelMove ends a move. The volume stays where it is, and its tasks run again.
func (v Volumes) CancelMove(ctx context.Context, namespace, id string) error {
	_, err := v.c.Delete(ctx, "/v1/volume/host/"+esc(id)+"/move", &Query{Namespace: namespace}, nil)
	return err
}

// PromoteOptions are the options for promoting a volume's standby copy on another node to be the volume.
type PromoteOptions struct {
	// DryRun only says what would happen.
	DryRun bool
	// AcceptLoss allows failing over to the standby copy even though the writes since its last refresh are lost.
	AcceptLoss bool
	// Force promotes the standby as it is, even though the volume's node is reachable. Use it after that node has lost its disk, for example.
	Force bool
}

// Promote turns a volume's standby copy into the active volume. If the result is Lossless or Forced, the call has started a move.
func (v Volumes) Promote(ctx context.Context, namespace, id string, o PromoteOptions) (*copies.Promotion, error) {
	var out struct{ Promotion copies.Promotion }
	_, err := v.c.Put(ctx, "/v1/volume/host/"+esc(id)+"/promote", &Query{Namespace: namespace}, o, &out)
	return &out.Promotion, err
}
