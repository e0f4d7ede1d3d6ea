package mover

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

const (
	// replaceAfter is how long the node that has a volume's standby copy may be down before another node is chosen. It is long
	// enough that a reboot does not cause the whole volume to be copied again.
	replaceAfter = 10 * time.Minute
	// leastRest is the pause after a refresh of a standby copy that took longer than the refresh interval.
	leastRest = time.Second
	// recheckPause is how often a volume's standby copy is checked while it waits for a node or for its next refresh.
	recheckPause = 3 * time.Second
)

// standbyNode returns the ID of the node that has the standby copies of a group of volumes, or "". The copies can be on several
// nodes if a job has begun to use volumes of two groups; it then returns the node with the newest copy.
func standbyNode(snap *state.Snapshot, set *copies.Set) (id string) {
	newest := int64(-1)
	for _, v := range set.Volumes {
		if s := snap.VolumeCopies(v.ID).Standby; s != nil && s.NodeID != "" && s.NodeID != v.NodeID && s.At > newest {
			id, newest = s.NodeID, s.At
		}
	}
	return id
}

// tendStandby creates, refreshes or removes the standby copies of a group of volumes that must stay together.
func (m *Mover) tendStandby(ctx context.Context, set *copies.Set) {
	began, every := time.Now(), set.StandbyEvery()
	to, why, err := m.standbyTarget(ctx, set)
	if err == nil {
		err = m.assign(ctx, set, to, why)
	}
	if err == nil && why == "" && every > 0 {
		err = m.renew(ctx, set, to)
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		m.cfg.Logger.Warn("the standby of a volume cannot be renewed; retrying", "volume", set.Volumes[0].Name, "error", err)
		m.tasks.backOff(kindStandby, set.Volumes, recheckPause)
	case why != "" || every == 0:
		m.tasks.rest(kindStandby, set.Volumes, time.Now().Add(recheckPause))
	default:
		m.tasks.rest(kindStandby, set.Volumes, time.Now().Add(max(every-time.Since(began), leastRest)))
	}
}

// standbyTarget returns the node that should have the standby copies of a group of volumes, or nil. If they cannot be copied
// now, it also returns the reason.
func (m *Mover) standbyTarget(ctx context.Context, set *copies.Set) (to *model.Node, why string, err error) {
	snap, v := m.cfg.Store.Snapshot(), set.Volumes[0]
	to = snap.Node(standbyNode(snap, set))
	if set.StandbyEvery() == 0 || set.Obstacle != "" {
		return nil, set.Obstacle, nil
	}
	if err := m.absent(v.NodeID, v.NodeName); err != nil {
		return to, err.Error(), nil // keep the standby: it may be the only remaining copy
	}
	if to != nil && to.Status != model.NodeStatusReady && m.cfg.Now().Sub(time.Unix(to.StatusUpdatedAt, 0)) < replaceAfter {
		return to, "node " + to.Name + " is " + to.Status, nil
	}
	basis, err := m.cfg.Basis(ctx)
	if err != nil {
		return nil, "", err
	}
	return m.bestStandby(basis, set, to)
}

// bestStandby chooses the node for standby copies of volumes. It keeps the current node as long as the jobs could start there,
// or no other node is better.
func (m *Mover) bestStandby(basis *fleet.Basis, set *copies.Set, present *model.Node) (*model.Node, string, error) {
	preferred := ""
	if present != nil {
		if m.refusal(basis, set, present) == "" {
			return present, "", nil
		}
		preferred = present.ID
	}
	other, why := m.choose(basis, set, preferred, "")
	switch {
	case other != nil:
		return other, "", nil
	case present == nil:
		return nil, why, nil
	case present.Status != model.NodeStatusReady:
		return present, "node " + present.Name + " is " + present.Status, nil
	}
	return present, "", nil
}

// assign records which node has the standby copies of a group of volumes, and why they cannot be refreshed. It writes only what has changed.
func (m *Mover) assign(ctx context.Context, set *copies.Set, to *model.Node, why string) error {
	for _, v := range set.Volumes {
		before := m.cfg.Store.Snapshot().VolumeCopies(v.ID).Standby
		var next *model.VolumeStandby
		switch {
		case set.StandbyEvery() == 0:
		case before != nil && (to == nil && before.NodeID == "" || to != nil && before.NodeID == to.ID):
			next = new(*before)
			if why != "" { // otherwise keep the recorded problem until the next refresh updates it
				next.Problem = why
			}
		case to == nil:
			next = &model.VolumeStandby{Problem: why, Since: m.cfg.Now().UnixNano()}
		default:
			next = &model.VolumeStandby{NodeID: to.ID, NodeName: to.Name, Problem: why, Since: m.cfg.Now().UnixNano()}
		}
		if before == next || before != nil && next != nil && *before == *next {
			continue
		}
		if _, err := m.propose(ctx, &fsm.RecordStandby{Volume: fsm.EpochOf(v), Standby: next}); err != nil {
			return err
		}
	}
	return nil
}

// renew updates the standbys of a set to the current data, and records the result.
func (m *Mover) renew(ctx context.Context, set *copies.Set, to *model.Node) error {
	snap := m.cfg.Store.Snapshot()
	// A volume without a standby has been deleted, so skip it.
	volumes := seq.Select(set.Volumes, func(v *model.HostVolume) bool { return snap.VolumeCopies(v.ID).Standby != nil })
	if len(volumes) == 0 {
		return nil
	}
	first := slices.ContainsFunc(volumes, func(v *model.HostVolume) bool { return snap.VolumeCopies(v.ID).Standby.At == 0 })
	results, failure := m.renewTogether(ctx, volumes, to, first)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var unrecorded error
	for i, v := range volumes {
		before := snap.VolumeCopies(v.ID).Standby
		next := *before
		if failure != nil {
			next.Problem = problem(failure)
		} else {
			next.At, next.Problem = results[i].At, ""
			next.Paused = time.Duration(results[i].Paused)
		}
		if next != *before {
			_, err := m.propose(ctx, &fsm.RecordStandby{Volume: fsm.EpochOf(v), Standby: &next})
			unrecorded = cmp.Or(unrecorded, err)
		}
	}
	return cmp.Or(failure, unrecorded)
}

// renewTogether refreshes the standby copies of a group of volumes. Each result has the time, by the cluster's clock, as of
// which the copy holds the data.
func (m *Mover) renewTogether(ctx context.Context, volumes []*model.HostVolume, to *model.Node, first bool) ([]*msg.CopyResult, error) {
	v := volumes[0]
	ctx, stop := watched(ctx, func(context.Context) error {
		if err := m.absent(v.NodeID, v.NodeName); err != nil {
			return err
		}
		return m.absent(to.ID, to.Name)
	})
	defer stop()
	places := m.renewals
	if first {
		places = m.whole
	}
	release, err := acquire(ctx, places, volumes)
	if err != nil {
		return nil, err
	}
	defer release()
	began := m.cfg.Now().UnixNano()
	results, err := m.passTogether(ctx, volumes, to, msg.SendInstant)
	if err != nil {
		return nil, cause(ctx, err)
	}
	for _, result := range results {
		if result.At < began || result.At > m.cfg.Now().UnixNano() { // the node's clock is off
			result.At = began
		}
	}
	return results, nil
}
