package noderelay

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (t *Routes) registerVolumes(srv *rpc.Server) {
	rpc.Handle(srv, msg.ClientVolume, call(t, msg.ClientVolume,
		func(r *msg.ClientVolumeRequest) (string, string) { return "", r.Volume.NodeID }))
	rpc.Handle(srv, msg.ClientSuspension, call(t, msg.ClientSuspension,
		func(r *msg.SuspensionRequest) (string, string) { return "", r.NodeID }))
	serverNode := func(r *msg.ServerRequest) (string, string) { return "", r.NodeID }
	rpc.HandleStream(srv, msg.ClientDatabaseWatch, relay(t, msg.ClientDatabaseWatch, serverNode))
	rpc.Handle(srv, msg.ClientDatabaseOrder, call(t, msg.ClientDatabaseOrder, serverNode))
	rpc.HandleStream(srv, msg.ClientDisk, relay(t, msg.ClientDisk,
		func(r *model.DiskSource) (string, string) { return "", r.NodeID }))
	layersNode := func(r *msg.LayersRequest) (string, string) { return "", r.NodeID }
	rpc.Handle(srv, msg.ClientWritten, call(t, msg.ClientWritten, layersNode))
	rpc.HandleStream(srv, msg.ClientWrittenRead, relay(t, msg.ClientWrittenRead, layersNode))
	rpc.HandleStream(srv, msg.ClientCopy, relay(t, msg.ClientCopy, copyNode))
	rpc.HandleStream(srv, msg.ClientBackupDir, relay(t, msg.ClientBackupDir, copyNode))
	rpc.HandleStream(srv, msg.DiskFetch, t.fetchDisk)
	rpc.HandleStream(srv, msg.VolumeExport, t.exportVolume)
	rpc.HandleStream(srv, msg.VolumeImport, t.importVolume)
}

func copyNode(m *msg.CopyMessage) (allocID, nodeID string) {
	if m.Start == nil {
		return "", ""
	}
	return "", m.Start.NodeID
}

// diskSource returns where to fetch an ephemeral disk from. Only the node of a live allocation that inherits the
// disk may ask.
func (t *Routes) diskSource(r *msg.DiskRequest) (*model.DiskSource, error) {
	snap := t.cfg.Store.Snapshot()
	node, a := snap.Node(r.NodeID), snap.Alloc(r.AllocID)
	if node == nil || a == nil {
		return nil, model.Errorf(model.CodeUnavailable, "this server does not know allocation %.8s yet", r.AllocID)
	}
	i := slices.IndexFunc(a.DiskFrom, func(s *model.DiskSource) bool { return s.AllocID == r.From })
	if i < 0 || a.NodeID != node.ID || a.ClientTerminal() || !node.HasSecret(r.SecretID) {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: this node does not run the replacement of allocation %.8s", r.From)
	}
	old := snap.Node(a.DiskFrom[i].NodeID)
	isDown := old != nil && (old.Status == model.NodeStatusDown || old.Status == model.NodeStatusDisconnected)
	switch {
	case isDown && wentDownDuringMove(old, a):
		return nil, model.Errorf(model.CodeUnavailable, "that node does not answer")
	case old == nil || isDown:
		return nil, model.Errorf(model.CodeNotFound, "that node is lost")
	}
	return a.DiskFrom[i], nil
}

// wentDownDuringMove reports whether a node was still up when its disk's heir was placed. Only the node's removal then gives the disk up.
func wentDownDuringMove(n *model.Node, heir *model.Allocation) bool {
	return heir.CreateTime < time.Unix(n.StatusUpdatedAt, 0).UnixNano()
}

func (t *Routes) fetchDisk(ctx context.Context, down *rpc.Stream[msg.DiskPart, msg.DiskRequest]) error {
	r, err := down.Recv()
	if err != nil {
		return err
	}
	from, err := t.diskSource(r)
	if err != nil {
		return err
	}
	up, err := msg.ClientDisk.Open(ctx, t.cfg.Server.Node(from.NodeID))
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "node %s: %v", from.NodeName, err)
	}
	defer up.Close()
	_ = up.Send(from) // if this fails, Recv returns the reason
	for {
		part, err := up.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = down.Send(part)
		}
		if err != nil {
			return err
		}
	}
}
