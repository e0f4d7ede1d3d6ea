package written

import (
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// This file passes the uploads and databases in an instance's layer on to its successor, for as long as they have no volume.

// checkPredecessor returns CodeConflict while the allocation that another replaces has not ended, and has data. Its node reports that
// when it is asked, and the scheduler then stops it even in a handover.
func (h *Handlers) checkPredecessor(ctx context.Context, snap *state.Snapshot, a *model.Allocation, t *model.Task, r *msg.WrittenRequest) error {
	old := snap.Alloc(a.PreviousAllocation)
	isLeaving := old != nil && !old.ClientTerminal() && (old.ServerTerminal() || old.Migrating())
	if !isLeaving || !r.Patient || fsm.RequireNewest(snap) != nil {
		return nil
	}
	found, err := h.OnNodesOf(ctx, snap, []*model.Allocation{old})
	hasData := func(l *apps.Layer) bool { return l.AllocID == old.ID && l.Task == t.Name && len(l.LastingData(t)) > 0 }
	if slices.ContainsFunc(found.Layers, hasData) {
		return model.Errorf(model.CodeConflict, "allocation %.8s on node %s has not ended yet", old.ID, old.NodeName)
	}
	return err
}

// hasLeftData reports whether an earlier allocation of an instance may have left data in its layer.
func hasLeftData(snap *state.Snapshot, a *model.Allocation) bool {
	key := apps.WrittenKey(a.Namespace, a.Name)
	hadData := func(other *model.Allocation) bool {
		return other.Name == a.Name && other.Terminal() && other.HasAnonymousVolume("/")
	}
	announces := func(n *model.Node) bool { return strings.Contains(n.Attributes[apps.AttrWritten], key) }
	return seq.Any(snap.AllocsByJob(a.Namespace, a.JobID), hadData) || seq.Any(snap.Nodes(state.Range{}), announces)
}

// layerWithData returns the last of an instance's layers that had data. If its job has changed since, the task takes only that data.
func layerWithData(snap *state.Snapshot, a *model.Allocation, u apps.Unit, layers []*apps.Layer) []*apps.Layer {
	own := seq.Select(layers, func(l *apps.Layer) bool { return len(l.Data) > 0 && succeeds(a, l.Instance, l.NodeID) })
	if len(own) == 0 {
		return nil
	}
	last := slices.MinFunc(own, lastEndedFirst)
	ran := seq.Find(snap.JobVersions(a.Namespace, a.JobID), func(v *model.Job) bool { return v.JobModifyIndex == last.VersionIndex })
	last.OnlyData = ran == nil || reconcile.Changed(ran, a.Job, a.TaskGroup)
	last.Data = seq.Select(last.LastingData(u.Task), func(d apps.Data) bool {
		wouldHideCode := last.OnlyData && !d.CanBeVolume()
		return !wouldHideCode && !last.IsTaken(d.Path)
	})
	if len(last.Data) == 0 {
		return nil
	}
	return []*apps.Layer{last}
}
