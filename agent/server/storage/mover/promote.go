package mover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/operation"
)

// A standby is not promoted automatically if, when the volume's node was lost, it lagged by more than both staleAfter and
// staleIntervals copy intervals. Only an operator may accept losing that much data.
const (
	staleIntervals = 10
	staleAfter     = 10 * time.Minute
)

// justPromoted is how long after a promotion a second one is treated as an accidental repeat, which must not move the volume again.
const justPromoted = 10 * time.Minute

func (m *Mover) handlePromote(ctx context.Context, r *msg.VolumePromoteRequest) (*msg.VolumePromoteResponse, error) {
	snap, v, err := m.requested(ctx, r.RequestNamespace(), r.ID)
	if err != nil {
		return nil, err
	}
	set := copies.Together(snap, v)
	if err := m.doubt(snap, set); err != nil && !r.Force && m.answers(ctx, snap.Node(v.NodeID)) {
		return nil, err
	}
	p, err := m.describe(ctx, set)
	if err != nil {
		return nil, err
	}
	if p.Lossless && r.Force {
		p.Lossless = false
		p.Forced = true
	}
	switch {
	case r.DryRun:
	case p.Lossless:
		p.Operation, err = m.promoteByMove(ctx, set, p)
	case p.Wait != "":
		err = model.Errorf(model.CodeConflict, "the standby of volume %q cannot be promoted yet: %s", v.Name, p.Wait)
	case !r.AcceptLoss:
		err = model.Errorf(model.CodeConflict, "the promotion loses what was written to volume %q on node %s after %s: ask again, and accept that loss",
			v.Name, p.FromNodeName, instant(p.At))
	case p.Forced:
		p.Operation, err = m.promoteByMove(ctx, set, p)
	default:
		p.Operation, err = m.seizeAndPromote(ctx, set, p)
	}
	if err != nil {
		return nil, err
	}
	return &msg.VolumePromoteResponse{WriteMeta: msg.WriteMeta{Index: m.cfg.Store.Snapshot().Index()}, Promotion: *p}, nil
}

// changeOf describes a promotion for the operation that follows it.
func changeOf(set *copies.Set, p *copies.Promotion, command fsm.Body) restores.Change {
	at := p.At
	if p.Lossless {
		at = 0
	}
	volumes := seq.Map(set.Volumes, func(v *model.HostVolume) restores.Volume { return restores.Of(v, at) })
	return restores.Change{Kind: restores.Promotion, Subject: set.Volumes[0].Name, Volumes: volumes, Abandons: !p.Lossless, Command: command}
}

// promoteByMove begins a promotion whose old node answers. A forced one copies nothing.
func (m *Mover) promoteByMove(ctx context.Context, set *copies.Set, p *copies.Promotion) (*operation.Operation, error) {
	move, err := m.planMove(ctx, set, p.NodeID)
	if err != nil {
		return nil, err
	}
	if p.Forced {
		move.AsOf = p.At
	}
	change := changeOf(set, p, move)
	change.ID = move.ID
	return m.cfg.Restores.Begin(ctx, change)
}

func instant(unixNano int64) string { return time.Unix(0, unixNano).UTC().Format(time.RFC3339) }

// doubt checks a promotion whose source node is still reachable, and which would therefore become a move. It returns an error
// if the operator probably does not intend that.
func (m *Mover) doubt(snap *state.Snapshot, set *copies.Set) error {
	for _, v := range set.Volumes {
		row := snap.VolumeCopies(v.ID)
		if s := row.Standby; s != nil && s.At != 0 && s.Problem != "" { // the standby may be the only good copy, and a move would overwrite it
			return model.Errorf(model.CodeConflict, "node %s answers, but the standby of volume %q has not been renewed since %s: %s. "+
				"To go on from the standby, use steppe volume promote -force. To keep the data of node %[1]s, use steppe volume move",
				v.NodeName, v.Name, instant(s.At), s.Problem)
		}
		if last := row.Move; last != nil && last.Phase == model.MoveDone && last.AsOf != 0 && m.cfg.Now().Sub(time.Unix(0, last.EndedAt)) < justPromoted {
			return model.Errorf(model.CodeConflict, "volume %q has just been promoted, and is on node %s. To move it on, use steppe volume move",
				v.Name, v.NodeName)
		}
	}
	return nil
}

// describe says what failing over a group of volumes to their standby copies would do. It returns an error if that is not possible.
func (m *Mover) describe(ctx context.Context, set *copies.Set) (*copies.Promotion, error) {
	basis, err := m.cfg.Basis(ctx)
	if err != nil {
		return nil, err
	}
	first := set.Volumes[0]
	to, at, err := wholeStandbys(basis, set)
	if err != nil {
		return nil, err
	}
	p := &copies.Promotion{
		Volumes: set.Names(), Jobs: set.Jobs(), FromNodeName: first.NodeName, NodeID: to.ID, NodeName: to.Name,
		At: at, Until: m.cfg.Now().UnixNano(), Fenced: fenced(basis.Snapshot, set), Warning: m.refusal(basis, set, to),
	}
	switch from := basis.Node(first.NodeID); {
	case from == nil:
	case m.answers(ctx, from):
		p.Lossless = true
	case from.Status == model.NodeStatusDown:
		p.Until = max(p.At, time.Unix(from.StatusUpdatedAt, 0).UnixNano())
		if left := fenceEnd(set, from).Sub(m.cfg.Now()); left > 0 {
			p.Wait = fmt.Sprintf("node %s may only be cut off, and has %v left to stop its tasks", from.Name, left.Round(time.Second))
		}
	default:
		p.Wait = fmt.Sprintf("node %s does not answer, but does not count as down yet, and its tasks may be running. "+
			"If it is gone for good, run steppe node delete %[1]s", from.Name)
	}
	return p, nil
}

// fenced reports whether all users of the volumes stop by themselves when their node is cut off.
func fenced(snap *state.Snapshot, set *copies.Set) bool {
	for _, v := range set.Volumes {
		for a := range snap.Claimants(v) {
			if claims.NeedsNoFence(a, a.Job.Group(a.TaskGroup)) {
				return false
			}
		}
	}
	return set.Unfenced() == nil
}

// wholeStandbys returns the node that has a complete standby of each volume, and the time of the oldest standby.
func wholeStandbys(basis *fleet.Basis, set *copies.Set) (to *model.Node, at int64, err error) {
	nodeID := standbyNode(basis.Snapshot, set)
	for _, v := range set.Volumes {
		s := basis.Snapshot.VolumeCopies(v.ID).Standby
		switch {
		case s == nil:
			return nil, 0, model.Errorf(model.CodeConflict, "volume %q has no standby. If its node is lost, steppe volume restore -node brings back its backup",
				v.Name)
		case s.At == 0 || s.NodeID != nodeID:
			return nil, 0, model.Errorf(model.CodeConflict, "the standby of volume %q has no whole copy: %s",
				v.Name, cmp.Or(s.Problem, "its first pass has not ended"))
		case v.Closed == model.VolumeRestoring:
			return nil, 0, model.Errorf(model.CodeConflict, "volume %q is being restored", v.Name)
		}
		at = min(cmp.Or(at, s.At), s.At)
	}
	to = basis.Node(nodeID)
	if to == nil || to.Status != model.NodeStatusReady {
		name := basis.Snapshot.VolumeCopies(set.Volumes[0].ID).Standby.NodeName
		return nil, 0, model.Errorf(model.CodeConflict, "the standby of volume %q is on node %s, which is down", set.Volumes[0].Name, name)
	}
	return to, at, nil
}

// fenceEnd returns when a node that is down has certainly stopped the groups that have stop_on_client_after.
func fenceEnd(set *copies.Set, n *model.Node) time.Time {
	after := time.Duration(0)
	for _, u := range set.Users {
		after = max(after, u.Group.GoneAfter())
	}
	if after == 0 {
		return time.Time{}
	}
	return time.Unix(n.StatusUpdatedAt+1, 0).Add(after) // add a second, because StatusUpdatedAt is rounded down
}

func (m *Mover) seizeAndPromote(ctx context.Context, set *copies.Set, p *copies.Promotion) (*operation.Operation, error) {
	ctx, release, err := m.tasks.seize(ctx, kindPromote, set.Volumes)
	if err != nil {
		return nil, err
	}
	defer release()
	return m.promote(ctx, set, p, false)
}

// promote turns the standby copies into the active volumes. The caller has claimed the volumes.
func (m *Mover) promote(ctx context.Context, set *copies.Set, p *copies.Promotion, automatic bool) (*operation.Operation, error) {
	to := m.cfg.Store.Snapshot().Node(p.NodeID)
	if to == nil {
		return nil, model.Errorf(model.CodeConflict, "node %s is gone", p.NodeName)
	}
	switched, err := m.activate(ctx, set.Volumes, to)
	if err != nil {
		return nil, err
	}
	op, err := m.cfg.Restores.Begin(ctx, changeOf(set, p, &fsm.SwitchVolumes{Volumes: switched, NodeID: to.ID, AsOf: p.At, Automatic: automatic}))
	if err == nil {
		m.cfg.Logger.Warn("a standby has been promoted; later writes on the old node are lost", "volumes", p.Volumes, "from", p.FromNodeName, "to", to.Name,
			"as_of", instant(p.At))
	}
	return op, err
}

// promoteIfFenced fails over the volumes of a node that is down to their standby copies, once the node has certainly stopped
// the tasks that use them.
func (m *Mover) promoteIfFenced(ctx context.Context, set *copies.Set) {
	defer func() { m.tasks.rest(kindPromote, set.Volumes, time.Now().Add(watchPause)) }()
	needed := slices.ContainsFunc(set.Users, func(u copies.User) bool { return !u.Job.Stop && u.Group.Count > 0 })
	if !needed {
		return
	}
	p, err := m.describe(ctx, set)
	if err != nil || !promotesItself(set, p) {
		return // nothing to log: alerts about the node and the standby copy tell the operator
	}
	if _, err := m.promote(ctx, set, p, true); err != nil && ctx.Err() == nil {
		m.cfg.Logger.Warn("a standby cannot be promoted; retrying", "volumes", p.Volumes, "error", err)
	}
}

// promotesItself reports whether volumes may fail over to their standby copies without an operator. That requires that two
// writers cannot result, that little data is lost, and that the jobs can start.
func promotesItself(set *copies.Set, p *copies.Promotion) bool {
	fresh := time.Duration(p.Until-p.At) <= max(staleIntervals*set.StandbyEvery(), staleAfter)
	return p.Fenced && fresh && !p.Lossless && p.Wait == "" && p.Warning == ""
}
