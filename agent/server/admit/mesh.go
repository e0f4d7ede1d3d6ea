package admit

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// meshPatience limits the wait for nodes to receive new settings of the cluster's overlay network.
const meshPatience = 3 * time.Second

func (h *Handlers) meshSet(ctx context.Context, r *msg.MeshSetRequest) (*msg.MeshSetResponse, error) {
	snap := h.cfg.Store.Snapshot()
	now := snap.MeshConfig().OrDefault()
	next := r.Config
	next.Range = cmp.Or(next.Range, now.Range)
	next.Port = cmp.Or(next.Port, now.Port)
	if err := h.checkMesh(snap, &now, &next); err != nil {
		return nil, err
	}
	if !next.InUse() {
		if err := keepNetwork(ctx, snap); err != nil {
			return nil, err
		}
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.SetMesh{Config: next, CAS: r.CAS})
	if err != nil {
		return nil, err
	}
	stored := out.Value.(*mesh.Config)
	if stored.Active() && h.cfg.AwaitNodes != nil {
		// Wait until the nodes have the new settings. Otherwise a connectivity test right after this call could pass on the old port.
		ctx, cancel := context.WithTimeout(ctx, meshPatience)
		defer cancel()
		_ = h.cfg.AwaitNodes(ctx, stored.ModifyIndex) // the settings are stored, and a slow node gets them later
	}
	return &msg.MeshSetResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Config: *stored}, nil
}

// checkMesh refuses settings that are invalid, or that conflict with what the cluster uses.
func (h *Handlers) checkMesh(snap *state.Snapshot, now, next *mesh.Config) error {
	if err := next.Validate(); err != nil {
		return err
	}
	// The state has no service range until the first service is registered, so check against the configured range instead.
	if snap.ServiceNetwork() == nil {
		services, _ := netip.ParsePrefix(cmp.Or(h.cfg.ServiceRange, model.DefaultServiceRange)) // checked at the agent's start
		if err := next.CheckServiceRange(services); err != nil {
			return err
		}
	}
	if !next.Active() || now.Active() && now.Port == next.Port {
		return nil
	}
	for job := range snap.Jobs(state.Range{}) {
		if takesPort(job, next.Port) {
			return model.Errorf(model.CodeConflict,
				"a job has port %d as a static port or node port: give the network another one with steppe network enable -port", next.Port)
		}
	}
	return nil
}

// takesPort reports whether a job, which may be nil, has a port as a static port or node port.
func takesPort(job *model.Job, port int) bool {
	return job != nil && !job.Stop && slices.Contains(slices.Concat(fixedPorts(job)), strconv.Itoa(port))
}

// checkMeshPort rejects a job that starts to use the overlay network's WireGuard port. Publishing that port would divert the
// node's overlay traffic to the job.
func checkMeshPort(snap *state.Snapshot, job *model.Job) error {
	c := snap.MeshConfig()
	if !c.Active() || !takesPort(job, c.Port) || takesPort(snap.Job(job.Namespace, job.ID), c.Port) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "port %d carries the cluster's network: choose another port, or move the network with steppe network enable -port",
		c.Port)
}

// meshJoin stores a node's tunnel details. Nodes repeat this call, so requests that change nothing or are certain to fail are
// not written to the Raft log.
func (h *Handlers) meshJoin(ctx context.Context, r *msg.MeshJoinRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	if err := identity.CheckNode(snap, r.NodeProof); err != nil {
		return nil, err
	}
	cmd := &fsm.JoinMesh{Peer: r.Peer, Blocks: r.Blocks}
	cmd.Peer.NodeID = r.NodeID
	cmd.Peer.Blocks = nil
	row, err := cmd.Row(snap)
	if err != nil {
		return nil, err
	}
	if row == nil {
		return &msg.WriteMeta{Index: snap.Index()}, nil
	}
	return h.write(ctx, "", cmd)
}

// meshObserve tells a node the address from which its call arrived.
func meshObserve(ctx context.Context, _ *msg.MeshObserveRequest) (*msg.MeshObserveResponse, error) {
	from, err := netip.ParseAddrPort(rpc.PeerOf(ctx).Addr)
	if err != nil {
		return &msg.MeshObserveResponse{}, nil // the caller is in this process
	}
	return &msg.MeshObserveResponse{Address: from.Addr().Unmap().WithZone("").String()}, nil
}
