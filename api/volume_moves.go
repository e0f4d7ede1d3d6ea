package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

// Set changes how a volume is copied, or grows it.
func (v Volumes) Set(ctx context.Context, namespace, id string, change copies.Change) (*VolumeResult, error) {
	return put[VolumeResult](ctx, v.c, "/v1/volume/host/"+esc(id)+"/set", &Query{Namespace: namespace}, change)
}

// Move begins to move a volume to a node, or to the best one if nodeID is "". It returns all volumes that move
// together. Their Move fields show the progress when they are read again.
func (v Volumes) Move(ctx context.Context, namespace, id, nodeID string) ([]*model.HostVolume, error) {
	var out struct{ Volumes []*model.HostVolume }
	_, err := v.c.Put(ctx, "/v1/volume/host/"+esc(id)+"/move", &Query{Namespace: namespace}, map[string]string{"NodeID": nodeID}, &out)
	return out.Volumes, err
}

// CancelMove ends a move. The volume stays where it is, and its tasks run again.
func (v Volumes) CancelMove(ctx context.Context, namespace, id string) error {
	_, err := v.c.Delete(ctx, "/v1/volume/host/"+esc(id)+"/move", &Query{Namespace: namespace}, nil)
	return err
}

// PromoteOptions qualifies a promotion.
type PromoteOptions struct {
	// DryRun only says what would happen.
	DryRun bool
	// AcceptLoss allows a promotion that loses the writes since the standby's last renewal.
	AcceptLoss bool
	// Force takes the standby as it is although the volume's node answers, as after the loss of its disk.
	Force bool
}

// Promote makes a volume's standby the volume. If the result is Lossless or Forced, this has begun a move.
func (v Volumes) Promote(ctx context.Context, namespace, id string, o PromoteOptions) (*copies.Promotion, error) {
	var out struct{ Promotion copies.Promotion }
	_, err := v.c.Put(ctx, "/v1/volume/host/"+esc(id)+"/promote", &Query{Namespace: namespace}, o, &out)
	return &out.Promotion, err
}
