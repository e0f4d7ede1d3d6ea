package admit

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/place"
)

func (h *Handlers) volumeCreate(ctx context.Context, r *msg.VolumeRequest) (*msg.VolumeResponse, error) {
	v := r.Volume
	v.PluginID = cmp.Or(v.PluginID, model.VolumePlugin)
	return h.putVolume(ctx, &r.WriteOptions, &v)
}

func (h *Handlers) volumeRegister(ctx context.Context, r *msg.VolumeRequest) (*msg.VolumeResponse, error) {
	v := r.Volume
	v.PluginID, v.HostPath = "", path.Clean(v.HostPath)
	return h.putVolume(ctx, &r.WriteOptions, &v)
}

// putVolume creates or updates a volume. It calls the node before it writes to the log, so that every recorded
// volume has its directory.
func (h *Handlers) putVolume(ctx context.Context, o *msg.WriteOptions, asked *model.HostVolume) (*msg.VolumeResponse, error) {
	snap := h.cfg.Store.Snapshot()
	if err := model.CheckConstraintsSize(asked.Constraints); err != nil {
		return nil, err
	}
	if err := claims.Validate(asked); err != nil {
		return nil, err
	}
	asked.Namespace = o.RequestNamespace()
	id := cmp.Or(asked.ID, proposal.ID("volume", asked.Namespace, asked.Name, cmp.Or(o.RequestID, h.cfg.NewID())))
	if v := snap.Volume(id); v != nil && v.Namespace == asked.Namespace && wasDone(snap, o.RequestID) {
		return &msg.VolumeResponse{WriteMeta: msg.WriteMeta{Index: v.ModifyIndex}, Volume: v}, nil
	}
	v, err := h.volumeRecord(snap, asked)
	if err != nil {
		return nil, err
	}
	v.ID = id
	v.Constraints = asked.Constraints
	v.Parameters = asked.Parameters
	v.RequestedCapabilities = asked.RequestedCapabilities
	v.RequestedCapacityMinBytes = asked.RequestedCapacityMinBytes
	v.RequestedCapacityMaxBytes = asked.RequestedCapacityMaxBytes
	v.CapacityBytes = asked.CapacityBytes
	if asked.SizeMB != 0 || !asked.Policy.IsDefault() {
		if v, err = withSettings(ctx, v, asked); err != nil {
			return nil, err
		}
	}
	release, err := proposal.Writer{Store: h.cfg.Store}.HoldRoom(ctx, &fsm.PutVolume{Volume: v})
	if err != nil {
		return nil, err
	}
	defer release()
	made, err := msg.ClientVolume.Call(ctx, h.cfg.Node(v.NodeID), &msg.ClientVolumeRequest{Volume: v})
	if err != nil {
		return nil, err
	}
	if made.Volume != nil {
		v.HostPath = cmp.Or(v.HostPath, made.Volume.HostPath)
	}
	out, err := h.propose(ctx, o.RequestID, &fsm.PutVolume{Volume: v})
	if err != nil {
		return nil, err
	}
	resp := &msg.VolumeResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Volume: cmp.Or(h.cfg.Store.Snapshot().Volume(id), &v)}
	if max(v.RequestedCapacityMinBytes, v.RequestedCapacityMaxBytes, v.CapacityBytes) > 0 && v.SizeMB == 0 {
		resp.Warnings = "capacity is neither reserved nor enforced: a volume may fill its node's disk"
	}
	return resp, h.evaluateUsers(ctx, &v)
}

// volumeRecord returns the existing volume that a request updates, or a new one on a suitable node.
func (h *Handlers) volumeRecord(snap *state.Snapshot, v *model.HostVolume) (none model.HostVolume, err error) {
	if v.ID == "" {
		n, err := h.volumeNode(snap, v)
		if err != nil {
			return none, err
		}
		return model.HostVolume{
			Namespace: v.Namespace, Name: v.Name, PluginID: v.PluginID, HostPath: v.HostPath,
			NodeID: n.ID, NodeName: n.Name, NodePool: n.NodePool, State: model.VolumeReady,
		}, nil
	}
	switch now := snap.Volume(v.ID); {
	case now == nil || now.Namespace != v.Namespace:
		return none, model.Errorf(model.CodeNotFound, "volume not found: leave out the id to make a new one")
	case now.State != model.VolumeReady:
		return none, model.Errorf(model.CodeConflict, "volume %q is being deleted", now.Name)
	case v.Name != now.Name || v.PluginID != now.PluginID || cmp.Or(v.NodeID, now.NodeID) != now.NodeID || cmp.Or(v.HostPath, now.HostPath) != now.HostPath:
		return none, model.Errorf(model.CodeInvalid, "volume %q cannot change its name, plugin, node or path", now.Name)
	default:
		return *now, nil
	}
}

// volumeNode is the suitable node with the fewest volumes.
func (h *Handlers) volumeNode(snap *state.Snapshot, v *model.HostVolume) (best *model.Node, err error) {
	ns := snap.Namespace(v.Namespace)
	if ns == nil {
		return nil, model.Errorf(model.CodeInvalid, "volume %q is in nonexistent namespace %q", v.Name, v.Namespace)
	}
	var count map[string]int
	has := map[string]bool{}
	for _, namesake := range snap.VolumesNamed(v.Namespace, v.Name) {
		has[namesake.NodeID] = true
	}
	pool, why := cmp.Or(v.NodePool, model.AllNodePool), "there is no node "+v.NodeID
	if v.NodeID == "" {
		pool, count = cmp.Or(v.NodePool, ns.Pool()), snap.VolumesPerNode()
		why = fmt.Sprintf("node pool %q has no nodes", pool)
	}
	for n := range snap.Nodes(state.Range{Prefix: v.NodeID}) {
		unmet := slices.IndexFunc(v.Constraints, func(c *model.Constraint) bool { return !place.Meets(c, n, h.cfg.Region) })
		switch outside := pool != model.AllNodePool && pool != n.NodePool; {
		case outside && v.NodeID == "", v.NodeID != "" && v.NodeID != n.ID:
		case outside || !ns.AllowsPool(n.NodePool):
			why = fmt.Sprintf("node %s is in node pool %q, which the volume or its namespace excludes", n.Name, n.NodePool)
		case n.Status != model.NodeStatusReady || v.NodeID == "" && !n.Ready():
			why = "node " + n.Name + " is not ready"
		case v.External() && n.Attributes[model.AttrStoragePlugin+v.PluginID] == "":
			why = fmt.Sprintf("node %s has no storage plugin %q: put it into plugin_dir, or write plugin_id = %q", n.Name, v.PluginID, model.VolumePlugin)
		case v.SizeMB > 0 && n.Attributes[copies.AttrImages] != "true":
			why = "node " + n.Name + " cannot have a volume with a size, which needs btrfs and btrfs-progs"
		case has[n.ID] || n.HostVolumes[v.Name] != nil:
			why = "node " + n.Name + " has a volume of that name already"
		case unmet >= 0:
			c := v.Constraints[unmet]
			why = fmt.Sprintf("node %s does not meet the constraint %s %s %s", n.Name, c.LTarget, c.Operand, c.RTarget)
		case best == nil || count[n.ID] < count[best.ID]:
			best = n
		}
	}
	if best == nil {
		return nil, model.Errorf(model.CodeInvalid, "no node can take volume %q: %s", v.Name, why)
	}
	return best, nil
}

// VolumeDelete moves a host volume to the trash, or erases it. The caller checks the permission.
func (h *Handlers) VolumeDelete(ctx context.Context, r *msg.VolumeDeleteRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	v := snap.Volume(r.ID)
	switch {
	case wasDone(snap, r.RequestID):
		return &msg.WriteMeta{Index: snap.Index()}, nil
	case v == nil || v.Namespace != r.RequestNamespace():
		return nil, model.Errorf(model.CodeNotFound, "volume not found")
	}
	if err := snap.BackupConfig().CheckOwnsVolumes(); err != nil {
		return nil, err
	}
	if err := effects.CheckVolumeDeletion(snap, v); err != nil && !r.Force {
		return nil, err
	}
	if s := snap.VolumeCopies(v.ID).Standby; s != nil && s.At != 0 && r.Force && abandoned(snap, snap.Node(v.NodeID)) {
		return nil, model.Errorf(model.CodeConflict, "node %s has a standby of volume %q, which may be the last copy: "+
			"run steppe volume promote %[2]s, and delete it then if you still want to", s.NodeName, v.Name)
	}
	if snap.VolumeCopies(v.ID).Move.Active() {
		return nil, model.Errorf(model.CodeConflict, "volume %q is being moved: wait, or run steppe volume move -cancel %[1]s", v.Name)
	}
	if v.PluginID == "" { // the operator chose the path, so the data is never deleted
		return h.write(ctx, r.RequestID, &fsm.DeleteVolume{ID: v.ID})
	}
	n := snap.Node(v.NodeID)
	ready := n != nil && n.Status == model.NodeStatusReady
	if !ready && !r.Force {
		return nil, model.Errorf(model.CodeConflict, "volume %q is on node %s, which is down: -force deletes it all the same. "+
			"A job that makes the volume on first use then starts empty. "+
			"If you have a backup or a copy of the data, use steppe volume restore or steppe volume adopt instead", v.Name, v.NodeName)
	}
	switch obstacle := trashObstacle(v); {
	case r.Forever && r.Trash:
		return nil, model.Errorf(model.CodeInvalid, "give either forever or trash")
	case !r.Forever && obstacle == "":
		return h.write(ctx, r.RequestID, &fsm.TrashVolume{ID: v.ID})
	case r.Trash:
		return nil, model.Errorf(model.CodeConflict, "the trash cannot keep volume %q, because %s. To erase it: steppe volume delete -forever %s",
			v.Name, obstacle, hint.InNamespace(v.Namespace, v.Name))
	case ready:
		if _, err := h.propose(ctx, "", &fsm.DeleteVolume{ID: v.ID, Begin: true}); err != nil {
			return nil, err
		}
		if _, err := msg.ClientVolume.Call(ctx, h.cfg.Node(n.ID), &msg.ClientVolumeRequest{Volume: *v, Delete: true}); err != nil && !r.Force {
			return nil, model.Errorf(model.CodeConflict, "%v: delete it again with -forever; -force forgets the volume and leaves its data there", err)
		}
	}
	return h.write(ctx, r.RequestID, &fsm.DeleteVolume{ID: v.ID})
}

// trashObstacle returns why the trash cannot keep a volume's data, or "".
func trashObstacle(v *model.HostVolume) string {
	switch {
	case v.External():
		return "the plugin " + v.PluginID + " has its data"
	case v.State != model.VolumeReady:
		return "it may be erased in part already"
	}
	return ""
}

// checkCanaries rejects a group with canaries if it uses a single-writer CSI volume. Job validation cannot catch that when the
// volume block omits the access mode, because the mode then comes from the stored volume.
func checkCanaries(snap *state.Snapshot, job *model.Job) error {
	for _, g := range job.TaskGroups {
		if g.Update == nil || g.Update.Canary == 0 {
			continue
		}
		for _, r := range g.VolumeRequests() {
			if v := snap.CSIVolume(job.Namespace, r.Source); r.IsCSI() && v != nil && claims.HasOneWriter(r, v) {
				return model.Errorf(model.CodeInvalid, "group %q: volume %q allows one writer, and a canary would run beside it: write canary = 0",
					g.Name, v.ID)
			}
		}
	}
	return nil
}

// evaluateUsers evaluates the system jobs that mount a volume, because they may now run on its node. Other jobs that wait for it are
// woken by its row.
func (h *Handlers) evaluateUsers(ctx context.Context, v *model.HostVolume) error {
	mounts := func(g *model.TaskGroup) bool { return verdict.Mounting(g, []string{v.Name}) > 0 }
	var evals []*model.Evaluation
	for job := range h.cfg.Store.Snapshot().JobsMounting(v.Namespace, v.Name) {
		if job.OnEveryNode() && !job.Stop && !job.IsFinishedChild() && slices.ContainsFunc(job.TaskGroups, mounts) {
			evals = append(evals, h.eval(job, model.TriggerNodeUpdate, 0, ""))
		}
	}
	if len(evals) == 0 {
		return nil
	}
	_, err := h.propose(ctx, "", &fsm.UpsertEvals{Evals: evals})
	return err
}
