package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// DescVolumeMoved is the stop reason of an allocation whose volume has moved to another node. The scheduler matches this text,
// and replaces the allocation.
const DescVolumeMoved = "alloc is being migrated"

// BeginMove starts moving volumes to a node. If NodeID is empty, it only records Problem, the reason why a drain cannot move
// them. It fails with conflict if a volume is already moving or is closed to new claims. It returns no value.
type BeginMove struct {
	ID        string
	VolumeIDs []string
	NodeID    string
	Drain     bool
	Problem   string
	// AsOf is set to use the standbys on the target node without updating them. It is the time of their data.
	AsOf int64
}

func (c *BeginMove) apply(x *tx) (result, error) {
	target := x.Node(c.NodeID)
	if target == nil && c.Problem == "" {
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	for _, id := range c.VolumeIDs {
		v, row := x.Volume(id), x.VolumeCopies(id)
		switch {
		case v == nil:
			return nil, model.Errorf(model.CodeNotFound, "volume not found")
		case row.Move.Active():
			return nil, model.Errorf(model.CodeConflict, "volume %q is being moved to node %s: wait, or run steppe volume move -cancel %[1]s",
				v.Name, row.Move.NodeName)
		case v.Closed != "" || v.State != model.VolumeReady:
			return nil, model.Errorf(model.CodeConflict, "volume %q is being restored or deleted", v.Name)
		case v.NodeID == c.NodeID:
			return nil, model.Errorf(model.CodeConflict, "volume %q is on node %s already", v.Name, v.NodeName)
		}
		row.Move = &model.VolumeMove{ID: c.ID, Phase: model.MoveFailed, FromNodeName: v.NodeName,
			Drain: c.Drain, Problem: c.Problem, StartedAt: x.time, EndedAt: x.time}
		if target != nil {
			row.Move.Phase, row.Move.EndedAt = model.MoveCopying, 0
			row.Move.NodeID, row.Move.NodeName = target.ID, target.Name
			row.Move.AsOf = c.AsOf
		}
		x.putCopies(row)
	}
	return nil, nil
}

// AdvanceMove sets the phase of a volume move. MoveStopping closes the volumes to new claims and suspends their allocations,
// and any other phase undoes that. It fails with conflict if the move has ended. No value.
type AdvanceMove struct {
	ID      string
	Phase   string
	Problem string
	// Failed records one more failed attempt.
	Failed bool
	// Copied and Size are the progress of the current round of copying.
	Copied, Size int64
}

func (c *AdvanceMove) apply(x *tx) (result, error) {
	if !slices.Contains([]string{model.MoveCopying, model.MoveStopping, model.MoveFailed}, c.Phase) {
		return nil, model.Errorf(model.CodeInvalid, "a move cannot be set to %q", c.Phase)
	}
	rows := x.moving(c.ID)
	if len(rows) == 0 {
		return nil, errMoveEnded
	}
	for _, row := range rows {
		x.advanceMove(row, c)
	}
	return nil, nil
}

var errMoveEnded = model.Errorf(model.CodeConflict, "the move has ended or was cancelled")

// moving returns the records of the volumes for which the given move is still in progress.
func (x *tx) moving(moveID string) (rows []model.VolumeCopies) {
	for row := range x.AllVolumeCopies() {
		if row.Move.Active() && row.Move.ID == moveID {
			rows = append(rows, *row)
		}
	}
	return rows
}

func (x *tx) advanceMove(row model.VolumeCopies, c *AdvanceMove) {
	move := *row.Move
	move.Phase, move.Problem = c.Phase, c.Problem
	move.Copied, move.Size = c.Copied, c.Size
	if c.Failed {
		move.Attempts++
	}
	closed, reason := "", ""
	switch c.Phase {
	case model.MoveStopping:
		move.StoppedAt = max(x.time, move.StoppedAt+1) // always increases, because StoppedAt also identifies the attempt
		closed, reason = model.VolumeMoving, "its volumes move to node "+move.NodeName
	case model.MoveFailed:
		move.EndedAt = x.time
		row.Leftovers = withNode(row.Leftovers, move.NodeID)
	}
	row.Move = &move
	x.putCopies(row)
	v := x.Volume(row.VolumeID)
	if v == nil {
		return
	}
	if v.Closed != closed && v.Closed != model.VolumeRestoring {
		next := *v
		next.Closed = closed
		x.putVolume(next)
	}
	for _, a := range slices.Collect(x.Claimants(v)) {
		if a.Suspended != reason || reason != "" {
			next := *a
			next.Suspended = reason
			x.touch(&next)
			x.Put(&next)
		}
	}
}

// SwitchVolumes reassigns volumes to the node that has activated its copies of them. With a MoveID it completes that move,
// provided that the tasks have stayed suspended since StoppedAt. Without a MoveID it promotes standbys whose data is from the
// time AsOf. It fails with conflict if a volume's epoch has changed. No value.
type SwitchVolumes struct {
	Volumes   []VolumeEpoch
	NodeID    string
	MoveID    string
	StoppedAt int64
	AsOf      int64
	Automatic bool
}

// VolumeEpoch identifies a volume at one epoch, so that a command can detect that the volume has moved since.
type VolumeEpoch struct {
	ID, NodeID string
	Epoch      uint64
}

// EpochOf returns a volume's VolumeEpoch. The epoch increases each time a copy on another node takes over as the volume.
func EpochOf(v *model.HostVolume) VolumeEpoch {
	return VolumeEpoch{ID: v.ID, NodeID: v.NodeID, Epoch: v.Epoch}
}

// unmoved returns a volume if it is still where the command expects it.
func (x *tx) unmoved(expected VolumeEpoch) (*model.HostVolume, error) {
	v := x.Volume(expected.ID)
	if v == nil || EpochOf(v) != expected || v.State != model.VolumeReady {
		return nil, model.Errorf(model.CodeConflict, "the volume has been moved or deleted meanwhile")
	}
	return v, nil
}

func (c *SwitchVolumes) apply(x *tx) (result, error) {
	target := x.Node(c.NodeID)
	if target == nil {
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	for _, expected := range c.Volumes {
		v, err := x.unmoved(expected)
		if err != nil {
			return nil, err
		}
		move := x.VolumeCopies(v.ID).Move
		stopped := move.Active() && move.ID == c.MoveID && move.Phase == model.MoveStopping && move.StoppedAt == c.StoppedAt
		if c.MoveID != "" && !stopped {
			return nil, errMoveEnded
		}
		if err := x.relocate(*v, target); err != nil {
			return nil, err
		}
		done := model.VolumeMove{NodeID: target.ID, NodeName: target.Name, FromNodeName: v.NodeName, AsOf: c.AsOf, Automatic: c.Automatic, StartedAt: x.time}
		if stopped {
			done = *move
		}
		done.Phase = model.MoveDone
		done.Problem = ""
		done.EndedAt = x.time
		row := x.VolumeCopies(v.ID)
		row.Move = &done
		x.putCopies(row)
	}
	return nil, nil
}

// relocate reassigns a volume to a node that has its data. It stops the allocations that use the volume on the old node, and
// evaluates their jobs. The volume then accepts claims again, unless it is being restored.
func (x *tx) relocate(v model.HostVolume, n *model.Node) error {
	for _, other := range x.VolumesNamed(v.Namespace, v.Name) {
		if other.NodeID == n.ID {
			return model.Errorf(model.CodeConflict, "node %s has a volume %q already", n.Name, v.Name)
		}
	}
	for _, a := range slices.Collect(x.Claimants(&v)) {
		if !a.ServerTerminal() {
			next := *a
			next.DesiredStatus, next.DesiredDescription = model.DesiredStop, DescVolumeMoved
			next.DesiredTransition.NoShutdownDelay = new(true) // stop at once: any task still running writes to the outdated copy
			x.touch(&next)
			x.Put(&next)
		}
		x.evaluateMoved(a)
	}
	row := x.VolumeCopies(v.ID)
	row.Leftovers = withNode(row.Leftovers, v.NodeID)
	if row.Move.Active() {
		row.Leftovers = withNode(row.Leftovers, row.Move.NodeID)
	}
	row.Leftovers = withoutNode(row.Leftovers, n.ID)
	row.Move = nil
	if row.Standby != nil && row.Standby.NodeID == n.ID {
		row.Standby = &model.VolumeStandby{Since: x.time}
	}
	x.putCopies(row)
	moved := v.MovedTo(n)
	moved.Epoch++
	if moved.Closed == model.VolumeMoving {
		moved.Closed = ""
	}
	x.putVolume(moved)
	return nil
}

// evaluateMoved creates an evaluation for an allocation's job, at most one per job and log entry.
func (x *tx) evaluateMoved(a *model.Allocation) {
	job := cmp.Or(x.Job(a.Namespace, a.JobID), a.Job)
	if job == nil {
		return
	}
	id := claims.DerivedID(fmt.Sprintf("volume moved/%d/%s", x.index, a.Namespace), a.JobID)
	x.putEval(&model.Evaluation{
		ID: id, Namespace: a.Namespace, JobID: a.JobID,
		Type: job.Type, Priority: job.Priority, JobModifyIndex: job.JobModifyIndex, TriggeredBy: TriggerVolumeMove, Status: model.EvalPending,
	})
}

// TriggerVolumeMove is the trigger of the evaluations created when a volume moves to another node.
const TriggerVolumeMove = "volume-move"

// RecordStandby records the state of a volume's standby; nil means that there is none. It fails with conflict if the volume's
// epoch has changed. No value.
type RecordStandby struct {
	Volume  VolumeEpoch
	Standby *model.VolumeStandby
}

func (c *RecordStandby) apply(x *tx) (result, error) {
	v, err := x.unmoved(c.Volume)
	if err != nil {
		return nil, err
	}
	row := x.VolumeCopies(v.ID)
	if old := row.Standby; old != nil && old.NodeID != v.NodeID && (c.Standby == nil || c.Standby.NodeID != old.NodeID) {
		row.Leftovers = withNode(row.Leftovers, old.NodeID)
	}
	row.Standby = c.Standby
	x.putCopies(row)
	x.announceStandby(v)
	return nil, nil
}

// announceStandby updates the allocations that use a volume with whether it has a standby, and whether promotion is manual.
func (x *tx) announceStandby(v *model.HostVolume) {
	for _, a := range slices.Collect(x.Claimants(v)) {
		if claims, changed := x.withStandbys(a.Volumes); changed {
			next := *a
			next.Volumes = claims
			x.touch(&next)
			x.Put(&next)
		}
	}
}

// withStandbys returns a copy of claims with Standby and ManualPromotion brought up to date, and reports whether any changed.
func (x *tx) withStandbys(claims []*model.VolumeClaim) (out []*model.VolumeClaim, changed bool) {
	out = slices.Clone(claims)
	for i, c := range claims {
		has := x.VolumeCopies(c.ID).Standby != nil
		manual := has && x.promotedManually(c)
		if has != c.Standby || manual != c.ManualPromotion {
			out[i] = new(*c)
			out[i].Standby = has
			out[i].ManualPromotion = manual
			changed = true
		}
	}
	return out, changed
}

// promotedManually reports whether only an operator may promote the standby of a claimed volume. A node that is down cannot
// learn of a new setting, so its claims keep the setting that it last received.
func (x *tx) promotedManually(c *model.VolumeClaim) bool {
	v := x.Volume(c.ID)
	if v == nil || !x.follows(manualPromotionsCount) {
		return false
	}
	if n := x.Node(v.NodeID); n == nil || n.Status != model.NodeStatusReady {
		return c.ManualPromotion || !c.Standby
	}
	return v.Policy == nil || !v.Policy.AutoPromote
}

// ForgetLeftover records that a node no longer has outdated data of a volume. It does nothing if the record has
// changed since ModifyIndex. No value.
type ForgetLeftover struct {
	VolumeID, NodeID string
	ModifyIndex      uint64
}

func (c *ForgetLeftover) apply(x *tx) (result, error) {
	if row := x.VolumeCopies(c.VolumeID); row.ModifyIndex == c.ModifyIndex {
		row.Leftovers = withoutNode(row.Leftovers, c.NodeID)
		x.putCopies(row)
	}
	return nil, nil
}

// abandonCopies marks the copies of a deleted volume as leftovers, for their nodes to remove.
func (x *tx) abandonCopies(volumeID string) {
	row := x.VolumeCopies(volumeID)
	if row.Standby != nil {
		row.Leftovers = withNode(row.Leftovers, row.Standby.NodeID)
	}
	if row.Move.Active() {
		row.Leftovers = withNode(row.Leftovers, row.Move.NodeID)
	}
	row.Move, row.Standby = nil, nil
	x.putCopies(row)
}

// putCopies writes the record of a volume's copies, or deletes it if it is empty.
func (x *tx) putCopies(row model.VolumeCopies) {
	if len(row.Leftovers) == 0 && x.follows(emptyLeftoversAreNil) {
		row.Leftovers = nil // as after a snapshot restore, or the state hashes differ
	}
	if row.Move != nil || row.Standby != nil || len(row.Leftovers) > 0 {
		row.ModifyIndex = x.index
		x.Put(&row)
	} else if row.ModifyIndex != 0 {
		x.Delete(&row)
	}
}

// withNode returns the list with a node ID added, unless the ID is empty.
func withNode(ids []string, id string) []string {
	if id == "" || slices.Contains(ids, id) {
		return ids
	}
	return append(slices.Clip(ids), id)
}

func withoutNode(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == id })
}
