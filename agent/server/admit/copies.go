package admit

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// askAbout sends a node a request about its copy of a volume.
func (h *Handlers) askAbout(ctx context.Context, v *model.HostVolume, n *model.Node, r msg.ClientVolumeRequest) (*msg.VolumeResponse, error) {
	r.Volume = movedTo(*v, n.ID, n.Name, n.Attributes[model.AttrVolumesDir])
	if n.ID == v.NodeID {
		r.Volume.HostPath = v.HostPath
	}
	r.Volume.PluginID = "" // without a plugin, the node only checks the path and creates nothing
	return msg.ClientVolume.Call(ctx, h.cfg.Node(n.ID), &r)
}

// checkCopy compares a volume's data on its new node with the original. It returns an error if the copy is incomplete or
// outdated, and a warning if the two cannot be compared. owner is the volume's current node, or nil if that does not respond.
func (h *Handlers) checkCopy(ctx context.Context, snap *state.Snapshot, v *model.HostVolume, heir, owner *model.Node) (warning string, err error) {
	if v.Static {
		return "", nil // not compared: each node's configuration defines a static volume's path
	}
	var original *msg.VolumeCopy
	if owner != nil {
		for a := range snap.Claimants(v) {
			return "", model.Errorf(model.CodeConflict, "volume %q is in use by allocation %s %.8s on node %s: "+
				"stop job %s, and copy the data once it has ended", v.Name, a.Name, a.ID, a.NodeName, a.JobID)
		}
		// The flag Own marks the original as last used by its old node, so that it is recognized as outdated after
		// the move.
		out, err := h.askAbout(ctx, v, owner, msg.ClientVolumeRequest{Survey: true, Own: true})
		if err == nil { // on an error, the original is gone, so there is nothing to compare
			original = out.Copy
		}
	}
	out, err := h.askAbout(ctx, v, heir, msg.ClientVolumeRequest{Survey: true})
	if err != nil {
		return "", err
	}
	if fault := copyFault(v, out.Copy, original); fault != "" {
		return "", model.Errorf(model.CodeConflict, "the copy of volume %q on node %s %s. "+
			"Replace it with a complete and current one, or take it as it is: steppe volume adopt -force -node %[2]s %[1]s",
			v.Name, heir.Name, fault)
	}
	if original == nil {
		return fmt.Sprintf("the copy could not be compared with the data on node %s. Check that it is complete: it has %s",
			v.NodeName, describeCopy(out.Copy)), nil
	}
	return "", nil
}

// copyFault describes what is wrong with the copy of a volume, or returns "" if no fault is known. original may be
// nil.
func copyFault(v *model.HostVolume, found, original *msg.VolumeCopy) string {
	switch {
	case original != nil && found.Digest == original.Digest && found.Changed >= original.Changed:
		return ""
	case found.LastNodeID != "" && found.LastNodeID != v.NodeID && found.LastNodeName != v.NodeName:
		return fmt.Sprintf("is outdated: it was last used on node %s, and the volume has been on node %s since. It has %s",
			found.LastNodeName, v.NodeName, describeCopy(found))
	case original == nil:
		return ""
	}
	smaller := found.Files < original.Files || found.Bytes < original.Bytes
	older := found.Changed < original.Changed
	fault := "differs in the names or sizes of its files"
	switch {
	case smaller && older:
		fault = "is incomplete or outdated"
	case smaller:
		fault = "is incomplete"
	case older:
		fault = "is outdated"
	}
	return fmt.Sprintf("%s: it has %s, and node %s has %s", fault, describeCopy(found), v.NodeName, describeCopy(original))
}

func describeCopy(c *msg.VolumeCopy) string {
	if c.Files == 0 {
		return "no files"
	}
	return fmt.Sprintf("%d files (%s, last changed %s)", c.Files, humanize.IBytes(uint64(c.Bytes)), time.Unix(c.Changed, 0).UTC().Format(time.RFC3339))
}
