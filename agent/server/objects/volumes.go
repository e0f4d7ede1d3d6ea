package objects

import (
	"context"
	"errors"
	"fmt"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// VolumeTrashTask removes the data of deleted volumes, once they have left the trash.
func (h *Handlers) VolumeTrashTask() loop.Task {
	return loop.Task{
		Run: h.eraseVolumes, Tables: []state.Table{state.TableTrash, state.TableTrashedVolumes},
		Failure: "the data of a deleted volume cannot be removed yet",
	}
}

func (h *Handlers) eraseVolumes(ctx context.Context) error {
	if h.cfg.Store.Snapshot().Count(state.TableTrashedVolumes) == 0 {
		return nil
	}
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return err
	}
	snap := h.cfg.Store.Snapshot()
	var failures []error
	for v := range snap.TrashedVolumes() {
		if snap.Trashed(v.Of) == nil {
			failures = append(failures, h.eraseVolume(ctx, snap, v.Volume))
		}
	}
	return errors.Join(failures...)
}

func (h *Handlers) eraseVolume(ctx context.Context, snap *state.Snapshot, v model.HostVolume) (err error) {
	reused := seq.Any(snap.Volumes(state.Range{}), func(other *model.HostVolume) bool {
		return other.ID == v.ID || other.NodeID == v.NodeID && other.HostPath == v.HostPath
	})
	switch n := snap.Node(v.NodeID); {
	case n == nil || reused || v.PluginID == "": // the data of a path that an operator chose is never deleted
	case n.Status != model.NodeStatusReady:
		err = fmt.Errorf("node %s is %s", n.Name, n.Status)
	default:
		_, err = msg.ClientVolume.Call(ctx, h.cfg.Admission.Node(n.ID), &msg.ClientVolumeRequest{Volume: v, Delete: true})
	}
	if err != nil {
		return fmt.Errorf("volume %q of %q: %w", v.Name, v.Namespace, err)
	}
	_, err = proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, "", &fsm.EraseTrash{Volumes: []string{v.ID}})
	return err
}
