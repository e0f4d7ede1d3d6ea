package csi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// detachWait is how long a request waits for the leader to detach a volume.
const detachWait = 20 * time.Second

func (h *Handlers) create(ctx context.Context, r *msg.CSIVolumeRequest) (*msg.CSIVolumeResponse, error) {
	if r.Volume.PluginID == model.NFSPlugin {
		return h.register(ctx, r)
	}
	return h.put(ctx, r, h.createNew)
}

func (h *Handlers) register(ctx context.Context, r *msg.CSIVolumeRequest) (*msg.CSIVolumeResponse, error) {
	return h.put(ctx, r, h.registerNew)
}

// put writes the volume of a request. If the volume is new, put calls fresh to fill in its remaining fields.
func (h *Handlers) put(ctx context.Context, r *msg.CSIVolumeRequest, fresh func(context.Context, *model.CSIVolume) error) (*msg.CSIVolumeResponse, error) {
	v := requested(r)
	if err := claims.ValidateCSI(v); err != nil {
		return nil, err
	}
	unlock, err := h.lock(ctx, keyOf(v))
	if err != nil {
		return nil, err
	}
	defer unlock()
	snap := h.cfg.Store.Snapshot()
	if snap.Namespace(v.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "volume %q is in nonexistent namespace %q", v.ID, v.Namespace)
	}
	now := snap.CSIVolume(v.Namespace, v.ID)
	release, err := h.holdRoom(ctx, now, v)
	if err != nil {
		return nil, err
	}
	defer release()
	if now != nil {
		v, err = h.update(ctx, now, v)
	} else if err = h.checkSource(ctx, snap, v); err == nil {
		v.Name = cmp.Or(v.Name, v.ID)
		err = fresh(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	sealed, err := h.cfg.Secrets.SealVolume(ctx, *v)
	if err != nil {
		return nil, err
	}
	out, err := h.writer.Propose(ctx, "", &fsm.PutCSIVolume{Volume: sealed})
	if err != nil {
		return nil, err
	}
	snap = h.cfg.Store.Snapshot()
	plugin := Plugins(snap, false)[v.PluginID]
	status := Status(snap, cmp.Or(snap.CSIVolume(v.Namespace, v.ID), &sealed), plugin, false)
	return &msg.CSIVolumeResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Volume: status, Warnings: unusable(snap, v)}, nil
}

// holdRoom checks the quota before a plugin creates or expands a disk. now is the stored volume, or nil for a new one.
func (h *Handlers) holdRoom(ctx context.Context, now, asked *model.CSIVolume) (release func(), err error) {
	next := *cmp.Or(now, asked)
	next.Secrets = nil
	next.RequestedCapacityMin = asked.RequestedCapacityMin
	next.RequestedCapacityMax = asked.RequestedCapacityMax
	return h.writer.HoldRoom(ctx, &fsm.PutCSIVolume{Volume: next})
}

// requested returns the fields of a request's volume that users may set.
func requested(r *msg.CSIVolumeRequest) *model.CSIVolume {
	v := &r.Volume
	return &model.CSIVolume{
		Namespace: r.RequestNamespace(), ID: v.ID, Name: v.Name, PluginID: v.PluginID, ExternalID: v.ExternalID,
		RequestedCapabilities: v.RequestedCapabilities, RequestedCapacityMin: v.RequestedCapacityMin, RequestedCapacityMax: v.RequestedCapacityMax,
		RequestedTopologies: v.RequestedTopologies, Topologies: v.Topologies, MountOptions: v.MountOptions,
		Parameters: v.Parameters, Context: v.Context, Secrets: v.Secrets, CloneID: v.CloneID, SnapshotID: v.SnapshotID,
	}
}

// unusable returns a warning if no node can mount a volume at present.
func unusable(snap *state.Snapshot, v *model.CSIVolume) string {
	why := "no node has plugin " + v.PluginID
	for n := range snap.Nodes(state.Range{}) {
		switch plugin := n.NodePlugin(v.PluginID); {
		case plugin == nil:
		case !plugin.Healthy || plugin.NodeInfo == nil:
			why = fmt.Sprintf("on node %s: %s", n.Name, plugin.HealthDescription)
		case !v.Reaches(plugin.NodeInfo.AccessibleTopology):
			why = fmt.Sprintf("node %s is in another topology", n.Name)
		default:
			return ""
		}
	}
	return fmt.Sprintf("no node can mount volume %q yet (%s)", v.ID, why)
}

func (h *Handlers) createNew(ctx context.Context, v *model.CSIVolume) error {
	snap := h.cfg.Store.Snapshot()
	if v.ExternalID != "" {
		return model.Errorf(model.CodeInvalid, "volume %q has an external_id, so it exists already: use steppe volume register", v.ID)
	}
	// Given a name that it already knows, a plugin returns the existing volume, and may modify it.
	if seq.Any(snap.CSIVolumes(state.Range{}), func(o *model.CSIVolume) bool { return o.PluginID == v.PluginID && o.Name == v.Name }) {
		return model.Errorf(model.CodeConflict, "plugin %s has a volume with the name %q already: give volume %q another name", v.PluginID, v.Name, v.ID)
	}
	cluster := snap.ClusterMetadata()
	if cluster == nil {
		return model.Errorf(model.CodeUnavailable, "the cluster has no ID yet")
	}
	name := diskName(cluster.ClusterID, v)
	if h.cfg.OnlyRecords {
		v.Name, v.State = name, model.VolumePending
		return nil
	}
	if source := snap.CSIVolume(v.Namespace, v.CloneID); source != nil && source.PluginID == v.PluginID {
		v.CloneID = source.ExternalID
		return h.provisionCopy(ctx, v, source, name)
	}
	if v.CloneID != "" || v.SnapshotID != "" {
		return h.provisionCopy(ctx, v, nil, name)
	}
	c, err := findController(snap, v.PluginID, &model.CSIVolume{Topologies: requiredTopologies(v)}, "")
	if err != nil {
		return err
	}
	return h.provision(ctx, c, v, name)
}

// diskName returns the name under which a plugin makes a volume. No other cluster or namespace gets the same one, but
// a repeated request does. It keeps to the 63 letters, digits and dashes that storage systems commonly accept.
func diskName(clusterID string, v *model.CSIVolume) string {
	words := strings.FieldsFunc(strings.ToLower(v.Name), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	sum := sha256.Sum256([]byte(clusterID + "/" + v.Namespace + "/" + v.Name))
	return fmt.Sprintf("%.50s-%x", cmp.Or(strings.Join(words, "-"), "volume"), sum[:6])
}

func requiredTopologies(v *model.CSIVolume) []*model.CSITopology {
	if v.RequestedTopologies == nil {
		return nil
	}
	return v.RequestedTopologies.Required
}

func (h *Handlers) registerNew(ctx context.Context, v *model.CSIVolume) error {
	switch {
	case v.ExternalID == "":
		return model.Errorf(model.CodeInvalid, "volume %q needs the external_id by which its storage system knows it; steppe volume create makes a new one",
			v.ID)
	case v.PluginID != model.NFSPlugin && !h.cfg.OnlyRecords && !pluginExists(h.cfg.Store.Snapshot(), v.PluginID):
		return model.Errorf(model.CodeInvalid, "volume %q: no node has plugin %q: run its job first; steppe plugin status lists the plugins", v.ID, v.PluginID)
	}
	v.State = model.VolumeReady
	if len(v.Topologies) == 0 {
		v.Topologies = requiredTopologies(v)
	}
	return h.validate(ctx, v)
}

// validate asks the plugin's controller whether a volume exists and has the requested capabilities. Many plugins run without a
// controller; the check is then skipped.
func (h *Handlers) validate(ctx context.Context, v *model.CSIVolume) error {
	c, _ := findController(h.cfg.Store.Snapshot(), v.PluginID, v, "")
	if c == nil || h.cfg.OnlyRecords {
		return nil
	}
	v.NeedsAttach = v.NeedsAttach || c.can.SupportsAttachDetach
	_, err := h.callController(ctx, c, msg.ClientCSIValidate, msg.ClientCSIRequest{Volume: v})
	return err
}

// update returns a known volume with the changes that were asked for, and expands it if necessary.
func (h *Handlers) update(ctx context.Context, now, asked *model.CSIVolume) (*model.CSIVolume, error) {
	if err := h.checkUpdate(now, asked); err != nil {
		return nil, err
	}
	v := new(*now)
	v.SealedSecrets = ""
	v.Secrets = asked.Secrets
	if len(asked.Secrets) == 0 { // the API never returns secrets, so a read-modify-write client sends none
		opened, err := h.cfg.Secrets.OpenVolume(ctx, *now)
		if err != nil {
			return nil, err
		}
		v.Secrets = opened.Secrets
	} else {
		v.SecretsFrom = ""
	}
	v.RequestedCapabilities = asked.RequestedCapabilities
	v.RequestedCapacityMin = asked.RequestedCapacityMin
	v.RequestedCapacityMax = asked.RequestedCapacityMax
	v.Context = merged(now.Context, asked.Context)
	if asked.MountOptions == nil || !slices.Equal(asked.MountOptions.MountFlags, []string{model.RedactedFlags}) {
		v.MountOptions = asked.MountOptions
	}
	v.Problem = ""
	if v.State == model.VolumePending {
		v.Parameters = asked.Parameters
		return v, nil
	}
	if h.cfg.OnlyRecords {
		return v, checkKnownSize(now, v)
	}
	if err := h.validate(ctx, v); err != nil {
		return nil, err
	}
	// A registered volume's size is unknown, so expand it whenever the requested capacity has grown.
	if tooSmall(v) || v.Capacity == 0 && now.RequestedCapacityMin > 0 && v.RequestedCapacityMin > now.RequestedCapacityMin {
		return v, h.expand(ctx, v)
	}
	return v, nil
}

// checkKnownSize refuses to record a larger size for a volume that the leader would not expand.
func checkKnownSize(now, next *model.CSIVolume) error {
	if now.Capacity == 0 && now.RequestedCapacityMin > 0 && next.RequestedCapacityMin > now.RequestedCapacityMin {
		return model.Errorf(model.CodeConflict, "the size of the registered volume %q is not known: expand it with steppe volume register", now.ID)
	}
	return nil
}

// checkUpdate refuses a change that would point the volume's record at different storage, or that no plugin can carry out.
func (h *Handlers) checkUpdate(now, asked *model.CSIVolume) error {
	refuse := func(format string, args ...any) error {
		return model.Errorf(model.CodeConflict, "volume %q exists already, and %s", now.ID, fmt.Sprintf(format, args...))
	}
	const anew = ": deregister it first, or choose another id"
	switch {
	case now.State == model.VolumeDeleting:
		return refuse("is being deleted: finish that with steppe volume delete")
	case asked.PluginID != now.PluginID:
		return refuse("belongs to plugin %s"+anew, now.PluginID)
	case asked.ExternalID != "" && asked.ExternalID != now.ExternalID:
		return refuse("stands for %q"+anew, now.ExternalID)
	case asked.Name != "" && asked.Name != now.Name:
		return refuse("has the name %q"+anew, now.Name)
	case now.State == model.VolumeReady && len(asked.Parameters) > 0 && !maps.Equal(asked.Parameters, now.Parameters):
		return refuse("its parameters cannot change" + anew)
	case asked.SnapshotID != "" && asked.SnapshotID != now.SnapshotID, asked.CloneID != "" && now.CloneID == "":
		return refuse("only a new volume starts from a snapshot or a clone: choose another id")
	case asked.RequestedCapacityMax > 0 && asked.RequestedCapacityMax < now.Capacity:
		return refuse("cannot shrink from %d bytes: raise capacity_max", now.Capacity)
	}
	for a := range h.cfg.Store.Snapshot().CSIAttachments(now) {
		used := model.CSIVolumeCapability{AccessMode: a.AccessMode, AttachmentMode: a.AttachmentMode}
		kept := slices.ContainsFunc(asked.RequestedCapabilities, func(c *model.CSIVolumeCapability) bool { return *c == used })
		if len(asked.RequestedCapabilities) > 0 && !kept {
			return refuse("node %s uses it as %s %s: keep that capability", a.NodeName, a.AccessMode, a.AttachmentMode)
		}
	}
	return nil
}

// merged returns base with the entries of more.
func merged(base, more map[string]string) map[string]string {
	if len(more) == 0 {
		return base
	}
	all := maps.Clone(more)
	for key, value := range base {
		if _, ok := all[key]; !ok {
			all[key] = value
		}
	}
	return all
}

// removable returns the volume that a request is to remove, or nil if an earlier attempt has done that. It gives
// the leader time to detach a volume whose last allocation has just ended.
func (h *Handlers) removable(ctx context.Context, r *msg.CSIVolumeIDRequest) (*model.CSIVolume, error) {
	snap := h.cfg.Store.Snapshot()
	if r.RequestID != "" && snap.Request(r.RequestID) != nil {
		return nil, nil
	}
	v := snap.CSIVolume(r.RequestNamespace(), r.ID)
	if v == nil {
		return nil, notFound(r.ID)
	}
	h.await(ctx, detachWait, state.TopicTable(state.TableAttachments), func(snap *state.Snapshot) bool {
		running := seq.Any(snap.CSIHolders(v), func(a *model.Allocation) bool { return !a.ServerTerminal() })
		return running || !seq.Any(snap.CSIAttachments(v), func(a *model.CSIAttachment) bool { return a.Problem == "" })
	})
	return v, nil
}

func (h *Handlers) deregister(ctx context.Context, r *msg.CSIVolumeIDRequest) (*msg.WriteMeta, error) {
	v, err := h.removable(ctx, r)
	if v == nil {
		return &msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, err
	}
	out, err := h.writer.Propose(ctx, r.RequestID, &fsm.DeleteCSIVolume{Namespace: v.Namespace, ID: v.ID, Force: r.Force})
	return &msg.WriteMeta{Index: out.Index}, err
}

func (h *Handlers) delete(ctx context.Context, r *msg.CSIVolumeIDRequest) (*msg.WriteMeta, error) {
	v, err := h.removable(ctx, r)
	if v == nil {
		return &msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, err
	}
	unlock, err := h.lock(ctx, keyOf(v))
	if err != nil {
		return nil, err
	}
	defer unlock()
	if v = h.cfg.Store.Snapshot().CSIVolume(v.Namespace, v.ID); v == nil {
		return nil, notFound(r.ID)
	}
	if v.PluginID != model.NFSPlugin && v.State != model.VolumePending {
		if err := h.destroy(ctx, v, r.Secrets); err != nil {
			return nil, err
		}
	}
	out, err := h.writer.Propose(ctx, r.RequestID, &fsm.DeleteCSIVolume{Namespace: v.Namespace, ID: v.ID})
	return &msg.WriteMeta{Index: out.Index}, err
}

// destroy closes a volume to new claims, and has its plugin remove the data.
func (h *Handlers) destroy(ctx context.Context, v *model.CSIVolume, secrets map[string]string) error {
	const forget = "steppe volume deregister forgets the volume and leaves its data"
	all, missing := sites(h.cfg.Store.Snapshot(), v.PluginID, v)
	if len(all) > 0 && len(v.Topologies) > 0 { // any site that reaches it will do. A volume without a topology may be at any
		all, missing = all[:1], nil
	}
	if missing != nil {
		return model.Errorf(model.CodeConflict, "%v. Nothing was deleted; %s", missing, forget)
	}
	if err := all[0].require(all[0].can.SupportsCreateDelete, "delete volumes: "+forget); err != nil {
		return err
	}
	opened, err := h.open(ctx, *v)
	if err != nil {
		return err
	}
	opened.Secrets = merged(opened.Secrets, secrets)
	if _, err := h.writer.Propose(ctx, "", &fsm.DeleteCSIVolume{Namespace: v.Namespace, ID: v.ID, Begin: true}); err != nil {
		return err
	}
	err = askAll(all, func(_ int, c *controller) error {
		_, err := h.callController(ctx, c, msg.ClientCSIDelete, msg.ClientCSIRequest{Volume: opened})
		return err
	})
	if err != nil {
		return model.Errorf(model.CodeConflict, "%v: delete it again; %s", err, forget)
	}
	return nil
}

// detach detaches a volume from a node without waiting for the node's confirmation.
func (h *Handlers) detach(ctx context.Context, r *msg.CSIVolumeIDRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	v := snap.CSIVolume(r.RequestNamespace(), r.ID)
	if v == nil {
		return nil, notFound(r.ID)
	}
	a := snap.CSIAttachment(v.Namespace, v.ID, r.NodeID)
	switch {
	case a == nil && snap.Node(r.NodeID) == nil:
		return nil, model.Errorf(model.CodeNotFound, "volume %q is not attached to a node %.64q", v.ID, r.NodeID)
	case a == nil:
		return &msg.WriteMeta{Index: snap.Index()}, nil
	}
	for holder := range snap.CSIHolders(v) {
		if holder.NodeID == a.NodeID {
			return nil, model.Errorf(model.CodeConflict,
				"allocation %s %.8s uses volume %q on node %s: stop it with steppe alloc stop, or wait until it counts as lost",
				holder.Name, holder.ID, v.ID, a.NodeName)
		}
	}
	if a.State != model.Detaching {
		if _, err := h.writer.Propose(ctx, "", &fsm.PutAttachment{Attachment: *inState(a, model.Detaching)}); err != nil {
			return nil, err
		}
		h.cfg.Logger.Warn("an operator detaches a volume that its node has not let go of", "namespace", v.Namespace, "volume", v.ID, "node", a.NodeName)
	}
	var left *model.CSIAttachment
	h.await(ctx, detachWait, state.TopicAttachment(v.Namespace, v.ID, a.NodeID), func(snap *state.Snapshot) bool {
		left = snap.CSIAttachment(v.Namespace, v.ID, a.NodeID)
		return left == nil || left.State != model.Detaching || left.Problem != ""
	})
	if left != nil && left.State == model.Detaching {
		return nil, model.Errorf(model.CodeConflict, "volume %q is not detached from node %s yet, and this is tried again by itself: %s",
			v.ID, a.NodeName, cmp.Or(left.Problem, "its plugin has not answered"))
	}
	return &msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, nil
}
