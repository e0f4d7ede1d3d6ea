package written

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// inherit lists the layers from which an instance takes its anonymous volumes. It never waits for a node that is down.
func (h *Handlers) inherit(ctx context.Context, r *msg.WrittenRequest) (*apps.Written, error) {
	snap := h.Store.Snapshot()
	a, err := taker(snap, r)
	if err != nil {
		return nil, err
	}
	isEarlier := func(other *model.Allocation) bool { return other.Terminal() && succeeds(a, other.Name, other.NodeID) }
	earlier := slices.Collect(seq.Filter(snap.AllocsByJob(a.Namespace, a.JobID), isEarlier))
	if err := checkEnded(snap, earlier); err != nil {
		return nil, err
	}
	line, isWhole := predecessors(snap, a, r.Paths)
	if isWhole {
		earlier = line
	}
	key := apps.WrittenKey(a.Namespace, a.Name)
	mayHaveThem := func(n *model.Node) bool {
		announces := !isWhole && !a.Job.OnEveryNode() && strings.Contains(n.Attributes[apps.AttrWritten], key)
		return n.ID == a.NodeID || announces || slices.ContainsFunc(earlier, func(other *model.Allocation) bool { return other.NodeID == n.ID })
	}
	q := requestFor(snap, "", a.Job)
	q.Ended = true
	found, err := h.ask(ctx, snap, slices.Collect(seq.Filter(snap.Nodes(state.Range{}), mayHaveThem)), q, patientTime)
	if err != nil {
		return nil, err
	}
	rank := func(l *apps.Layer) int {
		if i := slices.IndexFunc(line, func(other *model.Allocation) bool { return other.ID == l.AllocID }); i >= 0 {
			return i
		}
		return len(line)
	}
	found.Layers = seq.Select(found.Layers, func(l *apps.Layer) bool {
		isOfLine := !isWhole || rank(l) < len(line)
		return l.ID != "" && isOfLine && succeeds(a, l.Instance, l.NodeID) && takesPlaceOf(a, r.Task, l.Task)
	})
	slices.SortStableFunc(found.Layers, func(x, y *apps.Layer) int {
		return cmp.Or(cmp.Compare(rank(x), rank(y)), lastEndedFirst(x, y))
	})
	return found, nil
}

// predecessors returns the allocations that one replaces, the newest first. The line is whole if it ends with one that has run with
// anonymous volumes at all of some paths. Whatever others have left there is older, or from a canary.
func predecessors(snap *state.Snapshot, a *model.Allocation, paths []string) (line []*model.Allocation, isWhole bool) {
	for a = snap.Alloc(a.PreviousAllocation); a != nil && !slices.Contains(line, a); a = snap.Alloc(a.PreviousAllocation) {
		line = append(line, a)
		lacksOne := slices.ContainsFunc(paths, func(path string) bool { return !a.HasAnonymousVolume(path) })
		if hasRun(a) && !lacksOne {
			return line, true
		}
	}
	return line, false
}

// hasRun reports whether all tasks of an allocation that have anonymous volumes have started, and so have taken their data.
func hasRun(a *model.Allocation) bool {
	for _, t := range a.TaskStates {
		if t != nil && len(t.AnonymousVolumes) > 0 && t.StartedAt.IsZero() {
			return false
		}
	}
	return a.ClientStatus != model.ClientPending
}

// succeeds reports whether an allocation is a later one of an instance on some node. That also holds if its group was renamed.
func succeeds(a *model.Allocation, instance, nodeID string) bool {
	if a.Job == nil || a.Job.OnEveryNode() && a.NodeID != nodeID {
		return false
	}
	return instance == a.Name || model.AllocIndex(instance) == a.Index() && groupOf(a.Job, instance) == nil
}

// groupOf returns the group of an instance's name, or nil if the job has it no longer.
func groupOf(job *model.Job, instance string) *model.TaskGroup {
	isItsGroup := func(g *model.TaskGroup) bool {
		return model.AllocName(job.ID, g.Name, model.AllocIndex(instance)) == instance
	}
	return seq.Find(slices.Values(job.TaskGroups), isItsGroup)
}

// takesPlaceOf reports whether a task of an allocation is an earlier one, or may be that under a new name.
func takesPlaceOf(a *model.Allocation, task, earlier string) bool {
	_, remains := apps.UnitOf(a.Job, a.TaskGroup, earlier)
	return task == earlier || !remains
}

// isSuperseded reports whether no instance is going to take a layer's anonymous volumes: its own runs again, or is no longer wanted.
// A job that is stopped, scaled to zero or in the trash may come back.
func isSuperseded(snap *state.Snapshot, l msg.KeptLayer, nodeID string) bool {
	job := snap.Job(l.Namespace, l.JobID)
	if l.Instance == "" || job == nil || !mayBelong(snap, l.Namespace, l.JobID, l.JobIndex) {
		return false
	}
	g := groupOf(job, l.Instance)
	if g == nil || g.Count > 0 && model.AllocIndex(l.Instance) >= g.Count {
		return true
	}
	return seq.Any(snap.AllocsByJob(l.Namespace, l.JobID), func(a *model.Allocation) bool {
		_, started := verdict.StartedAt(a)
		return started && !a.Terminal() && a.ID != l.AllocID && succeeds(a, l.Instance, nodeID)
	})
}
