package claims

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const awaitsPlugin = "waits for plugin "

// csiVolume is a CSI volume with its live claims. It is replaced rather than changed, so that clones of a ledger
// can share it.
type csiVolume struct {
	record *model.CSIVolume // nil if there is no such volume
	users  []csiUser
}

type csiUser struct {
	alloc *model.Allocation
	claim *model.VolumeClaim
}

func (l *Ledger) csiVolume(namespace, id string) *csiVolume {
	if known := l.csi[id]; known != nil {
		return known
	}
	v := &csiVolume{record: l.state.CSIVolume(namespace, id)}
	if v.record != nil {
		for a := range l.state.CSIClaimants(v.record) {
			if a.Terminal() {
				continue
			}
			for _, c := range a.CSIClaims(id) {
				v.users = append(v.users, csiUser{a, c})
			}
		}
	}
	l.csi[id] = v
	return v
}

// csiRecord returns the volume that a request names, or the one that it would create, or nil.
func (l *Ledger) csiRecord(in *Instance, r *model.VolumeRequest) *model.CSIVolume {
	id := r.SourceFor(in.Index)
	if v := l.csiVolume(in.Job.Namespace, id).record; v != nil || !r.Create {
		return v
	}
	v := &model.CSIVolume{Namespace: in.Job.Namespace, ID: id}
	if r.NFS != "" {
		v.Name = id
		v.PluginID = model.NFSPlugin
		v.ExternalID = r.NFS
		v.State = model.VolumeReady
		return v
	}
	v.PluginID, v.CloneID = r.PluginID, r.CloneID
	v.State = model.VolumePending
	v.RequestedCapabilities = []*model.CSIVolumeCapability{{
		AccessMode: cmp.Or(r.AccessMode, model.AccessWriter), AttachmentMode: cmp.Or(r.AttachmentMode, model.AttachFileSystem),
	}}
	return v
}

// nfsCapabilities are the capabilities of an NFS volume that declares none. The first is the default.
var nfsCapabilities = func() (all []*model.CSIVolumeCapability) {
	for _, mode := range slices.Backward(model.CSIAccessModes) {
		all = append(all, &model.CSIVolumeCapability{AccessMode: mode, AttachmentMode: model.AttachFileSystem})
	}
	return all
}()

func capabilities(v *model.CSIVolume) []*model.CSIVolumeCapability {
	if len(v.RequestedCapabilities) == 0 {
		return nfsCapabilities
	}
	return v.RequestedCapabilities
}

// csiClaim returns the claim for a request, or nil if the volume has no fitting capability.
func csiClaim(r *model.VolumeRequest, v *model.CSIVolume) *model.VolumeClaim {
	all := capabilities(v)
	i := slices.IndexFunc(all, func(c *model.CSIVolumeCapability) bool {
		return cmp.Or(r.AccessMode, c.AccessMode) == c.AccessMode && cmp.Or(r.AttachmentMode, c.AttachmentMode) == c.AttachmentMode
	})
	if i < 0 {
		return nil
	}
	chosen := all[i]
	readOnly := r.ReadOnly || model.OnlyReads(chosen.AccessMode)
	if model.OnlyReads(chosen.AccessMode) {
		chosen = cmp.Or(writersCapability(all, chosen), chosen)
	}
	return &model.VolumeClaim{
		Request: r.Name, Name: v.ID, ID: v.Namespace + "/" + v.ID, PluginID: v.PluginID,
		AccessMode: chosen.AccessMode, AttachmentMode: chosen.AttachmentMode,
		ReadOnly: readOnly, Exclusive: model.HasOneWriter(chosen.AccessMode),
		Seed: r.PluginID != "" && chosen.AttachmentMode == model.AttachFileSystem,
	}
}

// HasOneWriter reports whether a request makes its allocation the only writer of a CSI volume.
func HasOneWriter(r *model.VolumeRequest, v *model.CSIVolume) bool {
	c := csiClaim(r, v)
	return c != nil && c.Excludes(c)
}

// writersCapability returns the capability that writers would use while a reader has the volume, or nil. The reader must use it
// too, because a volume is attached in one access mode at a time.
func writersCapability(all []*model.CSIVolumeCapability, reader *model.CSIVolumeCapability) *model.CSIVolumeCapability {
	for _, c := range all {
		if !model.OnlyReads(c.AccessMode) && c.AttachmentMode == reader.AttachmentMode &&
			model.SpansNodes(c.AccessMode) == model.SpansNodes(reader.AccessMode) {
			return c
		}
	}
	return nil
}

func (l *Ledger) csiObstacle(in *Instance, r *model.VolumeRequest, n *model.Node) string {
	v := l.csiRecord(in, r)
	if why, _ := l.csiMismatch(in, r, v); why != "" {
		return why
	}
	if why := l.unreachable(v, n); why != "" {
		return why
	}
	return l.csiConflict(in, csiClaim(r, v), n.ID)
}

// csiMismatch returns why an instance cannot use the CSI volume v on any node, and a suggested fix. v is nil if the volume does not exist.
func (l *Ledger) csiMismatch(in *Instance, r *model.VolumeRequest, v *model.CSIVolume) (why, remedy string) {
	id := r.SourceFor(in.Index)
	rename := fmt.Sprintf("give the volume block another source, or stop using the old volume and run steppe volume deregister '%s'", id)
	switch {
	case v == nil && len(l.named(in.Job.Namespace, id).byNode) > 0:
		return "is a host volume", fmt.Sprintf(`write type = "host" in the block of volume %q`, id)
	case v == nil:
		return "does not exist", fmt.Sprintf("make the volume: steppe volume create FILE, or steppe volume create '%s' -nfs SERVER:/EXPORT", id)
	case v.State == model.VolumeDeleting:
		return "is being deleted", fmt.Sprintf("finish that with steppe volume delete '%s'", id)
	case r.NFS != "" && (v.PluginID != model.NFSPlugin || v.ExternalID != r.NFS):
		return "exists already, and is not the share " + r.NFS, rename
	case r.PluginID != "" && v.PluginID != r.PluginID:
		return "exists already with plugin " + v.PluginID, rename
	case csiClaim(r, v) == nil:
		offered := seq.Map(capabilities(v), func(c *model.CSIVolumeCapability) string { return c.AccessMode + " " + c.AttachmentMode })
		return "has no capability " + strings.TrimSpace(r.AccessMode+" "+r.AttachmentMode),
			fmt.Sprintf("add that capability to volume %q, or ask for one of: %s", id, strings.Join(offered, ", "))
	}
	return "", ""
}

// unreachable returns why a node cannot mount a volume, or "".
func (l *Ledger) unreachable(v *model.CSIVolume, n *model.Node) string {
	plugin := n.NodePlugin(v.PluginID)
	switch {
	case plugin == nil && l.state.CSIAttachment(v.Namespace, v.ID, n.ID) != nil:
		return awaitsPlugin + v.PluginID + " to return to the node"
	case plugin == nil:
		return "needs plugin " + v.PluginID + " on the node"
	case !plugin.Healthy && plugin.AllocID == "":
		return "the node cannot mount: " + plugin.HealthDescription
	case !plugin.Healthy || plugin.NodeInfo == nil:
		return awaitsPlugin + v.PluginID + " to become healthy on the node"
	case !v.Reaches(plugin.NodeInfo.AccessibleTopology):
		return "is in another topology than the node"
	case plugin.NodeInfo.MaxVolumes > 0 && l.otherVolumes(v, n.ID) >= plugin.NodeInfo.MaxVolumes:
		return fmt.Sprintf("does not fit on the node: plugin %s mounts at most %d volumes there", v.PluginID, plugin.NodeInfo.MaxVolumes)
	}
	return ""
}

// otherVolumes counts the other volumes of v's plugin that are claimed on a node.
func (l *Ledger) otherVolumes(v *model.CSIVolume, nodeID string) int64 {
	others := map[string]bool{}
	for _, a := range slices.AppendSeq(slices.Clone(l.booked[nodeID]), l.state.AllocsByNode(nodeID)) {
		if a.Terminal() || l.freed[a.ID] {
			continue
		}
		for _, c := range a.Volumes {
			if c.PluginID == v.PluginID && (a.Namespace != v.Namespace || c.Name != v.ID) {
				others[c.ID] = true
			}
		}
	}
	return int64(len(others))
}

// csiConflict describes the allocation whose claim on a CSI volume conflicts with a new claim on a node. It returns "" if there
// is no conflict.
func (l *Ledger) csiConflict(in *Instance, c *model.VolumeClaim, nodeID string) string {
	for _, u := range l.csiVolume(in.Job.Namespace, c.Name).users {
		if !l.counts(in, u.alloc, nodeID) {
			continue
		}
		taken := func() string { return takenBy + describeAlloc(u.alloc) + " on node " + u.alloc.NodeName }
		switch {
		case u.claim.AccessMode != c.AccessMode || u.claim.AttachmentMode != c.AttachmentMode:
			return taken() + " as " + u.claim.AccessMode + " " + u.claim.AttachmentMode
		case !model.SpansNodes(c.AccessMode) && u.alloc.NodeID != nodeID, u.claim.Excludes(c):
			return taken()
		case c.ReadOnly || !c.Exclusive:
			return "" // the remaining claims are compatible with u, so also with c
		}
	}
	return ""
}

// bookCSI adds a claim on the requested CSI volume to a Booking. If the volume's record is new or changed, it adds that too.
func (l *Ledger) bookCSI(b *Booking, in *Instance, r *model.VolumeRequest, holder *model.Allocation, seed string) {
	v := l.csiRecord(in, r)
	if v == nil {
		return
	}
	c := csiClaim(r, v)
	if c == nil {
		return
	}
	size := int64(r.SizeMB) << 20
	// Until the plugin has created the volume, a new job version can correct the settings that the plugin rejected.
	corrects := v.State == model.VolumePending && r.HasPluginSettings() && !maps.Equal(v.Parameters, r.Parameters)
	if corrects || cmp.Or(r.SecretsFrom, v.SecretsFrom) != v.SecretsFrom || size > v.RequestedCapacityMin || !slices.Contains(v.Jobs, in.Job.ID) {
		v = new(*v)
		v.SecretsFrom = cmp.Or(r.SecretsFrom, v.SecretsFrom)
		if corrects {
			v.Parameters = r.Parameters
		}
		// The storage system identifies the volume by this name, so it must be unique across namespaces and clusters.
		v.Name = cmp.Or(v.Name, "steppe-"+DerivedID(seed, v.ID))
		v.RequestedCapacityMin = max(v.RequestedCapacityMin, size)
		if !slices.Contains(v.Jobs, in.Job.ID) {
			v.Jobs = append(slices.Clip(v.Jobs), in.Job.ID)
		}
		b.CSIVolumes = append(b.CSIVolumes, v)
	}
	users := l.csiVolume(v.Namespace, v.ID).users
	l.csi[v.ID] = &csiVolume{record: v, users: append(slices.Clip(users), csiUser{holder, c})}
	b.Claims = append(b.Claims, c)
}

// csiRemedies suggests what to do about a CSI volume of an instance that could not be placed.
func (l *Ledger) csiRemedies(in *Instance, r *model.VolumeRequest, nodes iter.Seq[*model.Node]) []string {
	v := l.csiRecord(in, r)
	if why, remedy := l.csiMismatch(in, r, v); why != "" {
		return []string{remedy}
	}
	c := csiClaim(r, v)
	for _, u := range l.csiVolume(v.Namespace, v.ID).users {
		own := u.alloc.Namespace == in.Job.Namespace && u.alloc.Name == in.name()
		if why := l.csiConflict(in, c, u.alloc.NodeID); why != "" && !own && l.counts(in, u.alloc, "") {
			return []string{fmt.Sprintf("volume %s %s: stop that one, give each instance its own volume with per_alloc, or use the access_mode %s in both",
				v.ID, why, model.AccessMultiNodeMultiWriter)}
		}
	}
	if remedy := pluginRemedy(v, nodes); remedy != "" {
		return []string{remedy}
	}
	return nil
}

// pluginRemedy suggests a fix if a volume's plugin is not working on any node that can access the volume. Otherwise it returns "".
func pluginRemedy(v *model.CSIVolume, nodes iter.Seq[*model.Node]) string {
	var example *model.Node
	anyNode := false
	for n := range nodes {
		anyNode = true
		plugin := n.NodePlugin(v.PluginID)
		switch {
		case plugin == nil:
		case plugin.Healthy && plugin.NodeInfo != nil && v.Reaches(plugin.NodeInfo.AccessibleTopology):
			return ""
		case example == nil || n.ID < example.ID:
			example = n
		}
	}
	switch {
	case !anyNode:
		return ""
	case example == nil && v.PluginID == model.NFSPlugin:
		return "upgrade the agent of a client: none has the NFS client"
	case example == nil:
		return fmt.Sprintf("run plugin %s on the nodes, as a system job with a csi_plugin block of type node or monolith; "+
			"steppe plugin status lists the plugins", v.PluginID)
	case example.NodePlugin(v.PluginID).Healthy:
		return fmt.Sprintf("bring back or add a node in the topology of volume %s, which steppe volume status shows", v.ID)
	}
	return fmt.Sprintf("repair plugin %s on a node such as %s: %s", v.PluginID, example.Name, example.NodePlugin(v.PluginID).HealthDescription)
}
