package admit

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// parallelLooks limits how many nodes are asked concurrently whether they have a volume's data.
const parallelLooks = 32

// movedTo returns a volume's record after its data has moved to another node. The record does not let that node create the
// directory: if the data is missing, a database must fail rather than start empty.
func movedTo(v model.HostVolume, nodeID, nodeName, volumesDir string) model.HostVolume {
	v.NodeID, v.NodeName = nodeID, nodeName
	v.OnFirstUse = false
	if v.PluginID == model.VolumePlugin {
		v.HostPath = v.PathIn(volumesDir)
	}
	return v
}

// abandoned reports whether an unresponsive node can be considered gone. Normally it must be unknown or marked down. While
// scheduling is paused after a snapshot restore, any node qualifies, because node statuses still date from the snapshot.
func abandoned(snap *state.Snapshot, n *model.Node) bool {
	return n == nil || n.Status == model.NodeStatusDown || snap.SchedulerConfig().RestoreHold
}

// nodeReplace handles a machine that has rejoined under a new ID. It gives the new node the volumes of the machine's old nodes,
// also those in the trash, and purges the old nodes. A node whose agent still responds is never replaced.
func (h *Handlers) nodeReplace(ctx context.Context, r *msg.NodeReplaceRequest) (*join.Returned, error) {
	snap := h.cfg.Store.Snapshot()
	target := snap.Joined(r.AgentID)
	if target == nil {
		return nil, model.Errorf(model.CodeNotFound, "agent %s has not joined", r.AgentID)
	}
	out := new(join.Returned)
	earlier := h.earlierNodes(ctx, snap, target, r)
	claim := func(v *model.HostVolume) (inherited, hasData bool) {
		hasData, owner := slices.Contains(r.Return.Volumes, v.ID), snap.Node(v.NodeID)
		if owner == nil && v.NodeName == target.Name && (target.Node.Pool == "" || target.Node.Pool == v.NodePool) {
			return hasData || v.NodeID == r.Return.NodeID, hasData
		}
		return slices.Contains(earlier, owner), hasData
	}
	for v := range snap.Volumes(state.Range{}) {
		inherited, hasData := claim(v)
		switch {
		case v.NodeID == target.ID:
		case v.Closed == model.VolumeRestoring: // skip it: its data is being restored from a backup
		case inherited && (hasData || v.PluginID != model.VolumePlugin):
			moved := movedTo(*v, target.ID, target.Name, r.Return.VolumesDir)
			if _, err := h.propose(ctx, "", &fsm.PutVolume{Volume: moved}); err != nil {
				return nil, err
			}
			out.Adopted = append(out.Adopted, v.Name)
		case inherited:
			out.Missing = append(out.Missing, v.Name)
		case hasData:
			out.Foreign = append(out.Foreign, v.Name)
		}
	}
	for v := range snap.TrashedVolumes() {
		inherited, hasData := claim(&v.Volume)
		if !inherited || !hasData && v.Volume.PluginID == model.VolumePlugin {
			continue
		}
		moved := movedTo(v.Volume, target.ID, target.Name, r.Return.VolumesDir)
		if _, err := h.propose(ctx, "", &fsm.MoveTrashedVolume{ID: moved.ID, NodeID: target.ID, NodeName: target.Name, HostPath: moved.HostPath}); err != nil {
			return nil, err
		}
	}
	for _, n := range earlier {
		if _, err := h.nodePurge(ctx, &msg.NodeWriteRequest{NodeID: n.ID}); err != nil {
			return nil, err
		}
		out.Replaced = append(out.Replaced, n.ID)
	}
	return out, nil
}

// earlierNodes returns the nodes that a joining machine was registered as before. The old node's secret is sufficient proof. A
// matching name is not, because machines can share a name: the machine must also have the same address, or the data of one of
// the node's volumes.
func (h *Handlers) earlierNodes(ctx context.Context, snap *state.Snapshot, target *join.Agent, r *msg.NodeReplaceRequest) []*model.Node {
	hasDataOf := map[string]bool{}
	for _, id := range r.Return.Volumes {
		if v := snap.Volume(id); v != nil {
			hasDataOf[v.NodeID] = true
		} else if v := snap.TrashedVolume(id); v != nil {
			hasDataOf[v.Volume.NodeID] = true
		}
	}
	var out []*model.Node
	for n := range snap.Nodes(state.Range{}) {
		if n.ID == target.ID || target.Node.Pool != "" && target.Node.Pool != n.NodePool {
			continue
		}
		host, _, _ := net.SplitHostPort(n.HTTPAddr)
		proven := n.ID == r.Return.NodeID && n.HasSecret(r.Return.Secret)
		recognized := n.Name == target.Name && (host == r.From || hasDataOf[n.ID] && abandoned(snap, n))
		if (proven || recognized) && !rpc.Answers(ctx, h.cfg.Node(n.ID)) {
			out = append(out, n)
		}
	}
	return out
}

// volumeAdopt reassigns a volume to the node to which its data was copied. If the request names no node and the
// current node responds, the volume stays there.
func (h *Handlers) volumeAdopt(ctx context.Context, r *msg.VolumeRequest) (*msg.VolumeResponse, error) {
	snap := h.cfg.Store.Snapshot()
	v := snap.Volume(r.Volume.ID)
	if v == nil || v.Namespace != r.RequestNamespace() {
		return nil, model.Errorf(model.CodeNotFound, "volume not found")
	}
	owner := snap.Node(v.NodeID)
	answers := owner != nil && rpc.Answers(ctx, h.cfg.Node(owner.ID))
	if r.Volume.NodeID == v.NodeID || r.Volume.NodeID == "" && answers {
		return &msg.VolumeResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Volume: v}, nil
	}
	if snap.VolumeCopies(v.ID).Move.Active() {
		return nil, model.Errorf(model.CodeConflict, "volume %q is being moved: wait, or run steppe volume move -cancel %[1]s", v.Name)
	}
	target, err := h.nodeWithData(ctx, snap, v, r.Volume.NodeID)
	if err != nil {
		return nil, err
	}
	var reachable *model.Node
	if answers {
		reachable = owner
	}
	warning := ""
	if !r.Force {
		if warning, err = h.checkCopy(ctx, snap, v, target, reachable); err != nil {
			return nil, err
		}
	}
	moved := movedTo(*v, target.ID, target.Name, target.Attributes[model.AttrVolumesDir])
	moved.NodePool, moved.State = target.NodePool, model.VolumeReady
	if answers || !abandoned(snap, owner) {
		// Use the first step of a deletion to close the volume, so that no new task can use the old copy. That step fails if a
		// task is still using it.
		closed, err := h.propose(ctx, "", &fsm.DeleteVolume{ID: v.ID, Begin: true})
		if err != nil {
			return nil, err
		}
		moved.ModifyIndex = closed.Index
	}
	out, err := h.propose(ctx, "", &fsm.PutVolume{Volume: moved})
	if err != nil {
		return nil, err
	}
	_, _ = h.askAbout(ctx, &moved, target, msg.ClientVolumeRequest{Own: true}) // best effort: the first task to use the copy also records its new owner
	return &msg.VolumeResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Volume: &moved, Warnings: warning}, h.evaluateUsers(ctx, &moved)
}

// nodeWithData finds the single node that has a copy of a volume's data. It checks only the named node if one is given, and
// otherwise all nodes.
func (h *Handlers) nodeWithData(ctx context.Context, snap *state.Snapshot, v *model.HostVolume, named string) (*model.Node, error) {
	var (
		found []*model.Node
		mu    sync.Mutex
		wg    sync.WaitGroup
	)
	turns := make(chan struct{}, parallelLooks)
	for n := range snap.Nodes(state.Range{Prefix: named}) {
		// Many machines have a path such as /srv/data. So a volume whose path the operator chose is looked for only
		// on nodes with the same name as its old node.
		if named == "" && v.PluginID != model.VolumePlugin && n.Name != v.NodeName || adoptionObstacle(snap, v, n) != "" {
			continue
		}
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			if h.hasData(ctx, v, n) {
				mu.Lock()
				defer mu.Unlock()
				found = append(found, n)
			}
		})
	}
	wg.Wait()
	if len(found) == 1 {
		return found[0], nil
	}
	if len(found) > 1 {
		names := seq.Map(found, func(n *model.Node) string { return n.Name })
		slices.Sort(names)
		return nil, model.Errorf(model.CodeConflict,
			"several nodes have a copy of volume %q (%s): name the right one with steppe volume adopt -node NODE %[1]s", v.Name, strings.Join(names, ", "))
	}
	return nil, h.noData(ctx, snap, v, named)
}

// adoptionObstacle says why a node cannot take a volume; "" if it can.
func adoptionObstacle(snap *state.Snapshot, v *model.HostVolume, n *model.Node) string {
	ns := snap.Namespace(v.Namespace)
	offers := n.HostVolumes[v.Name] != nil
	switch {
	case n.Status != model.NodeStatusReady:
		return "it is " + n.Status
	case ns == nil || !ns.AllowsPool(n.NodePool):
		return fmt.Sprintf("namespace %q does not allow its node pool %q", v.Namespace, n.NodePool)
	case slices.ContainsFunc(snap.VolumesNamed(v.Namespace, v.Name), func(o *model.HostVolume) bool { return o.NodeID == n.ID }):
		return "it has another volume of that name"
	case offers && !v.Static:
		return "its configuration has a host_volume of that name"
	case !offers && v.Static:
		return "its configuration has no host_volume of that name"
	}
	return ""
}

func (h *Handlers) hasData(ctx context.Context, v *model.HostVolume, n *model.Node) bool {
	if !rpc.Answers(ctx, h.cfg.Node(n.ID)) {
		return false
	}
	if v.Static {
		return true // the node's configuration declares the volume
	}
	_, err := h.askAbout(ctx, v, n, msg.ClientVolumeRequest{})
	return err == nil
}

func (h *Handlers) noData(ctx context.Context, snap *state.Snapshot, v *model.HostVolume, named string) error {
	where, dir := "no node that answers has", "DATA_DIR/host_volumes"
	target, option := "on a node", ""
	if n := snap.Node(named); n != nil {
		why := adoptionObstacle(snap, v, n)
		if why == "" && !rpc.Answers(ctx, h.cfg.Node(n.ID)) {
			why = "its agent does not answer"
		}
		if why != "" {
			return model.Errorf(model.CodeConflict, "node %s cannot take volume %q: %s", n.Name, v.Name, why)
		}
		where = "node " + n.Name + " lacks"
		target = "there"
		option = "-node " + n.Name + " "
		dir = n.Attributes[model.AttrVolumesDir]
	}
	if v.PluginID != model.VolumePlugin {
		return model.Errorf(model.CodeConflict, "%s the data of volume %q: put it at %s %s, then run steppe volume adopt %s%[2]s",
			where, v.Name, v.HostPath, target, cmp.Or(option, "-node NODE "))
	}
	return model.Errorf(model.CodeConflict, "%s the data of volume %q: copy its directory to %s %s, then run steppe volume adopt %s%[2]s",
		where, v.Name, path.Join(dir, v.ID), target, option)
}
