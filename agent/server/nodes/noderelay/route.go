// Package noderelay forwards requests for a client agent to that node, through the server that the node is connected to.
//
// Contract and invariants:
//
//   - A request about an allocation goes to that allocation's node. If this server does not know the allocation
//     yet, it asks the leader.
//   - Streams run at the speed of the slower side. Nothing is buffered here.
//   - A node that is connected to no server gives CodeUnavailable. An unknown allocation or node gives
//     CodeNotFound, with the message that API clients expect.
//
// Example:
//
//	route.New(route.Config{Store: store, Server: server}).Register(server)
package noderelay

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

// Config is what Routes need. All fields are required.
type Config struct {
	Store *state.Store
	// Server reaches nodes and the leader.
	Server *rpc.Server
	// Tunnels holds the streams that nodes have opened to this server so that it can call them.
	Tunnels *rpc.Tunnels
	// Login finds the cluster's login for the registry of an image.
	Login func(ctx context.Context, image string) (*msg.RegistryLogin, error)
	// Imported starts the operation that follows an import, which has begun at the given time. That may be nil.
	Imported func(ctx context.Context, v *model.HostVolume, began time.Time) (*operation.Operation, error)
}

// Routes holds the handlers.
type Routes struct{ cfg Config }

// New makes the handlers.
func New(cfg Config) *Routes { return &Routes{cfg: cfg} }

// Register adds the handlers to srv.
func (t *Routes) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.ClientFSList, call(t, msg.ClientFSList, fileNode))
	rpc.Handle(srv, msg.ClientFSStat, call(t, msg.ClientFSStat, fileNode))
	rpc.Handle(srv, msg.ClientAllocChecks, call(t, msg.ClientAllocChecks, fileNode))
	rpc.Handle(srv, msg.ClientAllocRefused, call(t, msg.ClientAllocRefused, fileNode))
	rpc.Handle(srv, msg.ClientAllocStats, call(t, msg.ClientAllocStats, fileNode))
	rpc.Handle(srv, msg.ClientAllocUsage, call(t, msg.ClientAllocUsage,
		func(r *msg.AllocUsageRequest) (string, string) { return r.AllocID, "" }))
	rpc.Handle(srv, msg.ClientAllocRestart, t.restart)
	rpc.Handle(srv, msg.ClientAllocSignal, call(t, msg.ClientAllocSignal,
		func(r *msg.AllocSignalRequest) (string, string) { return r.AllocID, "" }))
	rpc.Handle(srv, msg.ClientStats, call(t, msg.ClientStats, namedNode))
	rpc.Handle(srv, msg.ClientKubeletMetrics, call(t, msg.ClientKubeletMetrics,
		func(r *msg.KubeletMetricsRequest) (string, string) { return "", r.NodeID }))
	rpc.Handle(srv, msg.ClientCertificate, call(t, msg.ClientCertificate, namedNode))
	rpc.Handle(srv, msg.ClientRenew, call(t, msg.ClientRenew, namedNode))
	rpc.Handle(srv, msg.ClientGC, call(t, msg.ClientGC,
		func(r *msg.ClientGCRequest) (string, string) { return r.AllocID, r.NodeID }))
	rpc.Handle(srv, msg.ClientMeta, call(t, msg.ClientMeta,
		func(r *msg.NodeMetaRequest) (string, string) { return "", r.NodeID }))
	rpc.HandleStream(srv, msg.ClientFSStream, relay(t, msg.ClientFSStream, fileNode))
	rpc.HandleStream(srv, msg.ClientLogs, relay(t, msg.ClientLogs,
		func(r *msg.AllocLogsRequest) (string, string) { return r.AllocID, "" }))
	rpc.HandleStream(srv, msg.ClientOutput, relay(t, msg.ClientOutput,
		func(r *msg.OutputRequest) (string, string) { return r.AllocID, "" }))
	rpc.HandleStream(srv, msg.ClientExec, relay(t, msg.ClientExec, func(r *msg.ExecInput) (string, string) {
		if r.Start == nil {
			return "", ""
		}
		return r.Start.AllocID, ""
	}))
	rpc.HandleStream(srv, msg.ClientForward, relay(t, msg.ClientForward, forwardNode))
	rpc.HandleStream(srv, msg.ClientConnect, relay(t, msg.ClientConnect, forwardNode))
	rpc.HandleStream(srv, msg.ClientProbe, relay(t, msg.ClientProbe,
		func(r *msg.ProbeRequest) (string, string) { return "", r.NodeID }))
	rpc.Handle(srv, msg.ClientMeshProbe, call(t, msg.ClientMeshProbe,
		func(r *msg.MeshProbeRequest) (string, string) { return "", r.NodeID }))
	t.registerImages(srv)
	t.registerVolumes(srv)
	rpc.Handle(srv, msg.HasNode, func(_ context.Context, r *msg.HasNodeRequest) (*msg.BoolResponse, error) {
		_, here := t.cfg.Tunnels.Get(r.NodeID)
		return &msg.BoolResponse{Value: here}, nil
	})
}

func (t *Routes) registerImages(srv *rpc.Server) {
	rpc.Handle(srv, msg.ImageInspect, t.inspectImage)
	rpc.Handle(srv, msg.ClientImageInspect, call(t, msg.ClientImageInspect,
		func(r *msg.ImageInspectRequest) (string, string) { return "", r.NodeID }))
	rpc.Handle(srv, msg.ClientPullAhead, call(t, msg.ClientPullAhead,
		func(r *msg.PullAheadRequest) (string, string) { return "", r.NodeID }))
	rpc.Handle(srv, msg.ClientImages, call(t, msg.ClientImages,
		func(r *msg.ImagesRequest) (string, string) { return "", r.NodeID }))
	rpc.Handle(srv, msg.ClientImagePrune, call(t, msg.ClientImagePrune,
		func(r *msg.ImagePruneRequest) (string, string) { return "", r.NodeID }))
	rpc.HandleStream(srv, msg.ClientImagePull, relay(t, msg.ClientImagePull,
		func(r *msg.ImagePullRequest) (string, string) { return "", r.NodeID }))
	rpc.HandleStream(srv, msg.ClientBuildUpload, relay(t, msg.ClientBuildUpload, func(r *msg.BuildPart) (string, string) { return r.AllocID, "" }))
	rpc.HandleStream(srv, msg.ClientImageLoad, relay(t, msg.ClientImageLoad, loadNode))
	rpc.HandleStream(srv, msg.ClientImageImport, relay(t, msg.ClientImageImport, loadNode))
	rpc.Handle(srv, msg.ClientImagesHeld, call(t, msg.ClientImagesHeld,
		func(r *msg.ImagesHeldRequest) (string, string) { return "", r.NodeID }))
	rpc.HandleStream(srv, msg.ClientImageBlob, relay(t, msg.ClientImageBlob,
		func(r *msg.ImageBlobRequest) (string, string) { return "", r.NodeID }))
	rpc.HandleStream(srv, msg.ClientImageReceive, relay(t, msg.ClientImageReceive, func(r *msg.ImagePart) (string, string) {
		if r.Offer == nil {
			return "", ""
		}
		return "", r.Offer.NodeID
	}))
	rpc.HandleStream(srv, msg.ClientUpload, relay(t, msg.ClientUpload, func(r *msg.UploadPart) (string, string) {
		return "", cmp.Or(r.Target, &msg.UploadTarget{}).NodeID
	}))
	rpc.Handle(srv, msg.ClientUploaded, call(t, msg.ClientUploaded, func(r *msg.UploadedRequest) (string, string) { return "", r.NodeID }))
}

func forwardNode(r *msg.ForwardData) (allocID, nodeID string) {
	if r.Start == nil {
		return "", ""
	}
	return r.Start.AllocID, ""
}

func loadNode(r *msg.ImageLoadPart) (allocID, nodeID string) {
	if r.Start == nil {
		return "", ""
	}
	return "", r.Start.NodeID
}

func namedNode(r *msg.NodeStatsRequest) (allocID, nodeID string) { return "", r.NodeID }

func fileNode(r *msg.AllocFileRequest) (allocID, nodeID string) { return r.AllocID, "" }

// call returns a handler that forwards a call to a node. The callback "of" returns the allocation or node that the request names.
func call[Req, Resp any](t *Routes, m rpc.Method[Req, Resp], of func(*Req) (allocID, nodeID string),
) func(context.Context, *Req) (*Resp, error) {
	return func(ctx context.Context, r *Req) (*Resp, error) {
		node, err := routeOf(ctx, t, of, r)
		if err != nil {
			return nil, err
		}
		return m.Call(ctx, node, r)
	}
}

// restart refuses to take the majority of a group that replicates itself.
func (t *Routes) restart(ctx context.Context, r *msg.AllocRestartRequest) (*msg.WriteMeta, error) {
	snap := t.cfg.Store.Snapshot()
	if a := snap.Alloc(r.AllocID); a != nil {
		if f := verdict.Indispensable(snap, a, time.Now()); f.Code != "" {
			return nil, model.Errorf(model.CodeConflict, "it is not restarted, because %s: first bring the others back; %s", f.Cause, f.Cure)
		}
	}
	r.Direct = false
	return call(t, msg.ClientAllocRestart, func(r *msg.AllocRestartRequest) (string, string) { return r.AllocID, "" })(ctx, r)
}

// routeOf returns a caller for the node that a request is about.
func routeOf[Req any](ctx context.Context, t *Routes, of func(*Req) (allocID, nodeID string), r *Req) (rpc.Caller, error) {
	msg.DropToken(r)
	allocID, nodeID := of(r)
	if allocID != "" {
		alloc, err := t.alloc(ctx, allocID)
		if err != nil {
			return nil, err
		}
		nodeID = alloc.NodeID
	}
	if nodeID == "" {
		return nil, model.Errorf(model.CodeInvalid, "the request names no allocation and no node")
	}
	node := t.cfg.Store.Snapshot().Node(nodeID)
	if node != nil && node.Status == model.NodeStatusReady {
		return t.cfg.Server.ReadyNode(nodeID), nil
	}
	if node == nil {
		if _, here := t.cfg.Tunnels.Get(nodeID); !here {
			return nil, model.Errorf(model.CodeNotFound, "Unknown node %q", nodeID)
		}
	}
	return t.cfg.Server.Node(nodeID), nil
}

// alloc finds an allocation in the local state, or else asks the leader.
func (t *Routes) alloc(ctx context.Context, id string) (*model.Allocation, error) {
	if a := t.cfg.Store.Snapshot().Alloc(id); a != nil {
		return a, nil
	}
	query := &msg.IDQuery{ID: id}
	query.Namespace = model.AllNamespaces
	resp, err := msg.AllocGet.Call(ctx, t.cfg.Server.Caller(), query)
	if err != nil {
		return nil, err
	}
	if resp.Alloc == nil {
		return nil, model.Errorf(model.CodeNotFound, "Unknown allocation %q", id)
	}
	return resp.Alloc, nil
}
