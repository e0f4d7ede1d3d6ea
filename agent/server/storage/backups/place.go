package backups

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// presence returns a function that reports whether a node, which may be nil, is active in this cluster. During the pause after
// a restore it also checks gossip, because the original cluster's nodes still appear ready.
func (h *Handlers) presence(snap *state.Snapshot) func(*model.Node) bool {
	alive := map[string]bool{}
	for _, m := range h.cfg.Members() {
		alive[m.ID] = m.Status == gossip.StatusAlive
	}
	held := snap.SchedulerConfig().RestoreHold
	return func(n *model.Node) bool {
		return n != nil && n.Status == model.NodeStatusReady && (!held || alive[n.ID])
	}
}

func (h *Handlers) presentNodes(snap *state.Snapshot) []*model.Node {
	return slices.Collect(seq.Filter(snap.Nodes(state.Range{}), h.presence(snap)))
}

// obstacle says why a node cannot get a volume; "" if it can.
func obstacle(snap *state.Snapshot, v *model.HostVolume, n *model.Node) string {
	ns, offers := snap.Namespace(v.Namespace), n.HostVolumes[v.Name] != nil
	switch other := volumeOn(snap, v.Namespace, v.Name, n.ID); {
	case ns == nil || !ns.AllowsPool(n.NodePool):
		return fmt.Sprintf("namespace %q does not allow its node pool %q", v.Namespace, n.NodePool)
	case other != nil && other.ID != v.ID:
		return "it has another volume of that name"
	case offers && !v.Static:
		return "its configuration has a host_volume of that name"
	case !offers && v.Static:
		return "its configuration has no host_volume of that name"
	case v.External() && n.Attributes[model.AttrStoragePlugin+v.PluginID] == "":
		return fmt.Sprintf("it has no storage plugin %q", v.PluginID)
	case v.PluginID != "" || v.Static:
		return ""
	}
	for other := range snap.Volumes(state.Range{}) {
		if other.NodeID == n.ID && other.ID != v.ID && overlap(other.HostPath, v.HostPath) && lostNodeOf(snap, other) != lostNodeOf(snap, v) {
			return "another volume has its path " + other.HostPath
		}
	}
	return ""
}

// lostNodeOf returns the node that a volume's data is from.
func lostNodeOf(snap *state.Snapshot, v *model.HostVolume) string {
	if row := snap.BackupVolume(v.ID); row != nil && row.Restore != nil {
		return cmp.Or(row.Restore.LostNodeID, v.NodeID)
	}
	return v.NodeID
}

// emptiest returns the node whose volumes have the fewest bytes, as far as backups tell.
func emptiest(snap *state.Snapshot, nodes []*model.Node) *model.Node {
	load := map[string]int64{}
	for v := range snap.Volumes(state.Range{}) {
		load[v.NodeID]++
		if last := snap.BackupVolume(v.ID).Last(); last != nil {
			load[v.NodeID] += last.Size
		}
	}
	return slices.MinFunc(nodes, func(a, b *model.Node) int {
		return cmp.Or(cmp.Compare(load[a.ID], load[b.ID]), cmp.Compare(a.Name, b.Name))
	})
}

// unplaced returns the volumes of a restored cluster that have not been assigned a new node yet, grouped by the lost node that they were on.
func unplaced(snap *state.Snapshot) map[string][]*model.HostVolume {
	out := map[string][]*model.HostVolume{}
	for row := range snap.BackupVolumes() {
		if v := snap.Volume(row.ID); v != nil && row.Restore.Pending() && row.Restore.Unplaced {
			out[row.Restore.LostNodeID] = append(out[row.Restore.LostNodeID], v)
		}
	}
	return out
}

// heirOf returns the node that receives all volumes of a lost node, or nil. They stay together, because a job may need several of them.
func heirOf(snap *state.Snapshot, lostID string, volumes []*model.HostVolume, nodes []*model.Node, released bool) *model.Node {
	chosen := map[string]bool{lostID: true}
	for v := range snap.Volumes(state.Range{}) {
		if row := snap.BackupVolume(v.ID); row != nil && row.Restore != nil && row.Restore.LostNodeID == lostID && !row.Restore.Unplaced {
			chosen[v.NodeID] = true
		}
	}
	if n := seq.Find(slices.Values(nodes), func(n *model.Node) bool { return chosen[n.ID] }); n != nil {
		return n
	}
	nodes = seq.Select(nodes, func(n *model.Node) bool { return n.NodePool == volumes[0].NodePool && n.Ready() })
	if named := seq.Select(nodes, func(n *model.Node) bool { return n.Name == volumes[0].NodeName }); len(named) > 0 {
		nodes = named
	} else if !released || len(nodes) == 0 {
		return nil
	}
	refused := func(n *model.Node) int {
		return len(seq.Select(volumes, func(v *model.HostVolume) bool { return obstacle(snap, v, n) != "" }))
	}
	fewest := slices.Min(seq.Map(nodes, refused))
	return emptiest(snap, seq.Select(nodes, func(n *model.Node) bool { return refused(n) == fewest }))
}

// placesAnywhere reports whether volumes no longer wait for a node with the name of their old one.
func (h *Handlers) placesAnywhere(c *backup.Config) bool {
	return c.Recovery.ReleasedAt != 0 || c.Follows() && h.cfg.Now().UnixNano() > c.Recovery.Following.Since+int64(joinTime)
}

// place assigns the volumes of a restored cluster to its nodes.
func (r *restorer) place(ctx context.Context, c *backup.Config) error {
	waiting := unplaced(r.cfg.Store.Snapshot())
	// First assign volumes to nodes with the same name as their lost node, so that the remaining volumes go to the nodes that
	// are emptiest afterwards.
	anywhere := r.placesAnywhere(c)
	for _, released := range slices.Compact([]bool{false, anywhere}) {
		for _, lostID := range seq.SortedKeys(waiting) {
			snap, volumes := r.cfg.Store.Snapshot(), waiting[lostID]
			heir := heirOf(snap, lostID, volumes, r.presentNodes(snap), released)
			if heir == nil && !released && anywhere {
				continue
			}
			for _, v := range volumes {
				if err := r.placeVolume(ctx, v, heir, released); err != nil {
					return err
				}
			}
			delete(waiting, lostID)
		}
	}
	return nil
}

func (r *restorer) placeVolume(ctx context.Context, v *model.HostVolume, heir *model.Node, released bool) error {
	snap := r.cfg.Store.Snapshot()
	row := snap.BackupVolume(v.ID)
	if row == nil || row.Restore == nil {
		return nil
	}
	next := fsm.AdvanceRestore{Phase: row.Restore.Phase}
	switch {
	case heir == nil && !released && snap.BackupConfig().Follows():
		next.Problem = fmt.Sprintf("it waits for a node called %s in node pool %q, and goes to another one after %s",
			v.NodeName, v.NodePool, day(snap.BackupConfig().Recovery.Following.Since+int64(joinTime)))
	case heir == nil && !released:
		next.Problem = fmt.Sprintf("it waits for a node called %s in node pool %q, or for steppe backup resume", v.NodeName, v.NodePool)
	case heir == nil:
		next.Problem = fmt.Sprintf("node pool %q has no node: join one, or run %s",
			v.NodePool, command("volume restore", v.Namespace, "-node", "NODE", nameOf(snap, v)))
	case obstacle(snap, v, heir) != "":
		next.Problem = fmt.Sprintf("node %s cannot take it: %s. Choose another with %s, or give it up with steppe volume delete -force",
			heir.Name, obstacle(snap, v, heir), command("volume restore", v.Namespace, "-node", "NODE", nameOf(snap, v)))
	default:
		next.NodeID = heir.ID
	}
	if next.NodeID == row.Restore.LostNodeID { // the node has survived, and its data is newer than any backup
		look := withPresentPath(snap, *v)
		if err := r.checkPath(ctx, look); err == nil {
			next.Phase, next.HostPath = backup.Skipped, look.HostPath
		} else if !errtext.NoSuchFile.Ends(err) {
			next.NodeID, next.Problem = "", problem(err)
		}
	}
	return r.advance(ctx, row, v, next)
}
