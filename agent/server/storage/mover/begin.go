package mover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

const (
	// If a drain finds no node to move a volume to, it searches again after searchPause. It retries a failed move after
	// failedPause, or after maxBackoff if that move had stopped the job.
	searchPause = 3 * time.Second
	failedPause = 30 * time.Second
)

func (m *Mover) handleMove(ctx context.Context, r *msg.VolumeMoveRequest) (*msg.VolumeMoveResponse, error) {
	snap, v, err := m.requested(ctx, r.RequestNamespace(), r.ID)
	if err != nil {
		return nil, err
	}
	move := snap.VolumeCopies(v.ID).Move
	switch {
	case r.Cancel:
		return m.cancelMove(ctx, snap, v)
	case move.Active() && cmp.Or(r.NodeID, move.NodeID) == move.NodeID: // the caller may be repeating its request
		out := moveResponse(snap.Index(), snap, movingVolumes(snap, move.ID))
		out.Operation = restores.Watching(snap, v.Namespace, move.ID)
		return out, nil
	}
	set := copies.Together(snap, v)
	begin, err := m.planMove(ctx, set, r.NodeID)
	if err != nil {
		return nil, err
	}
	volumes := seq.Map(set.Volumes, func(v *model.HostVolume) restores.Volume { return restores.Of(v, 0) })
	op, err := m.cfg.Restores.Begin(ctx, restores.Change{Kind: restores.Move, Subject: v.Name, ID: begin.ID, Volumes: volumes, Command: begin})
	if err != nil {
		return nil, err
	}
	snap = m.cfg.Store.Snapshot()
	out := moveResponse(snap.Index(), snap, set.Volumes)
	out.Operation = op
	return out, nil
}

func moveResponse(index uint64, snap *state.Snapshot, volumes []*model.HostVolume) *msg.VolumeMoveResponse {
	return &msg.VolumeMoveResponse{WriteMeta: msg.WriteMeta{Index: index}, Volumes: seq.Map(volumes, func(v *model.HostVolume) *model.HostVolume {
		view := *v
		view.Move = snap.VolumeCopies(v.ID).Move
		return &view
	})}
}

func (m *Mover) cancelMove(ctx context.Context, snap *state.Snapshot, v *model.HostVolume) (*msg.VolumeMoveResponse, error) {
	move := snap.VolumeCopies(v.ID).Move
	switch {
	case !move.Active():
		return nil, model.Errorf(model.CodeConflict, "volume %q is not being moved", v.Name)
	case move.Drain:
		return nil, model.Errorf(model.CodeConflict, "a drain is moving volume %q: cancel it with steppe node drain -disable %s", v.Name, v.NodeName)
	}
	index, err := m.propose(ctx, &fsm.AdvanceMove{ID: move.ID, Phase: model.MoveFailed, Problem: "an operator cancelled it"})
	if err != nil {
		return nil, err
	}
	return moveResponse(index, m.cfg.Store.Snapshot(), movingVolumes(snap, move.ID)), nil
}

// planMove returns the command for a move that an operator requested, to the given node, or to the best node if nodeID is "".
func (m *Mover) planMove(ctx context.Context, set *copies.Set, nodeID string) (*fsm.BeginMove, error) {
	to, why, err := m.target(ctx, set, nodeID, "")
	if err != nil {
		return nil, err
	}
	if why != "" {
		return nil, model.Errorf(model.CodeConflict, "volume %q cannot move: %s", set.Volumes[0].Name, why)
	}
	return &fsm.BeginMove{ID: proposal.RandomID(), VolumeIDs: volumeIDs(set), NodeID: to.ID}, nil
}

// target returns the node to which a set of volumes can move, or why there is none.
func (m *Mover) target(ctx context.Context, set *copies.Set, nodeID, avoid string) (to *model.Node, why string, err error) {
	basis, err := m.cfg.Basis(ctx)
	if err != nil {
		return nil, "", err
	}
	v := set.Volumes[0]
	switch from := basis.Node(v.NodeID); {
	case set.Obstacle != "":
		return nil, set.Obstacle, nil
	case from == nil || from.Status != model.NodeStatusReady:
		return nil, fmt.Sprintf("its node %s is down. If that node is lost, use steppe volume promote with a standby, "+
			"or steppe volume restore -node with a backup", v.NodeName), nil
	}
	if why := lateWriter(claimants(basis.Snapshot, set.Volumes)); why != "" {
		return nil, why, nil
	}
	if nodeID == "" {
		to, why = m.choose(basis, set, standbyNode(basis.Snapshot, set), avoid)
		return to, why, nil
	}
	if to = basis.Node(nodeID); to == nil {
		return nil, "", model.Errorf(model.CodeNotFound, "node not found")
	}
	if why := m.refusal(basis, set, to); why != "" {
		return nil, fmt.Sprintf("node %s cannot take it, because %s", to.Name, why), nil
	}
	return to, "", nil
}

// lateWriter returns why some allocations' volumes cannot move while they run, or "". A move only suspends an allocation until the
// switch, so its poststop task would write to the outdated copy.
func lateWriter(allocs []*model.Allocation) string {
	for _, a := range allocs {
		g := a.Job.Group(a.TaskGroup)
		if g == nil || a.Terminal() {
			continue
		}
		for _, t := range g.Tasks {
			if t.Lifecycle != nil && t.Lifecycle.Hook == model.HookPoststop && writesHostVolume(g, t) {
				return fmt.Sprintf("the poststop task %q would write to the old copy: run steppe job stop %s first, and start the job after the move",
					t.Name, hint.InNamespace(a.Namespace, a.JobID))
			}
		}
	}
	return ""
}

func writesHostVolume(g *model.TaskGroup, t *model.Task) bool {
	writable := func(r *model.VolumeRequest) bool { return r != nil && !r.ReadOnly && !r.IsCSI() }
	mountsWritable := func(m *model.VolumeMount) bool { return !m.ReadOnly && writable(g.Volumes[m.Volume]) }
	return slices.ContainsFunc(t.VolumeMounts, mountsWritable) || slices.ContainsFunc(t.NamedVolumes(), writable)
}

// beginForDrain begins the move of volumes whose node is being drained, or records why that is not possible.
func (m *Mover) beginForDrain(ctx context.Context, set *copies.Set) {
	defer func() { m.tasks.rest(kindBegin, set.Volumes, time.Now().Add(searchPause)) }()
	snap := m.cfg.Store.Snapshot()
	n, last := snap.Node(set.Volumes[0].NodeID), snap.VolumeCopies(set.Volumes[0].ID).Move
	if !movesVolumes(n) {
		return
	}
	if last == nil || last.Phase != model.MoveFailed || !last.Drain || last.StartedAt < n.DrainStrategy.StartedAt.UnixNano() {
		last = new(model.VolumeMove) // the last move was not part of this drain
	}
	pause := failedPause
	if last.StoppedAt != 0 {
		pause = maxBackoff
	}
	if last.NodeID != "" && m.cfg.Now().Sub(time.Unix(0, last.EndedAt)) < pause {
		return
	}
	to, why, err := m.target(ctx, set, "", last.NodeID)
	if err == nil && (why == "" || why != last.Problem) {
		command := &fsm.BeginMove{ID: proposal.RandomID(), VolumeIDs: volumeIDs(set), Drain: true, Problem: why}
		if to != nil {
			command.NodeID = to.ID
		}
		_, err = m.propose(ctx, command)
	}
	if err != nil && ctx.Err() == nil {
		m.cfg.Logger.Warn("the move of a draining node's volume cannot begin; retrying", "volume", set.Volumes[0].Name, "error", err)
	}
}

func volumeIDs(set *copies.Set) []string {
	return seq.Map(set.Volumes, func(v *model.HostVolume) string { return v.ID })
}
