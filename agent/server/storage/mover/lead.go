package mover

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/copies"
)

const (
	// lookPause is the minimum time between two scans of all volumes.
	lookPause = 50 * time.Millisecond
	// maxBackoff is the longest pause after failures.
	maxBackoff = 5 * time.Minute
)

// leader starts the tasks that the state calls for. Only the goroutine of LeaderTask uses it.
type leader struct {
	*Mover
	wg   sync.WaitGroup
	snap *state.Snapshot
	next time.Time // when a paused task is due; zero for never
}

// LeaderTask moves volumes and refreshes their standby copies on other nodes, during one term of leadership.
func (m *Mover) LeaderTask() loop.Task {
	l := &leader{Mover: m}
	m.tasks.forget(func(string) bool { return true })
	return loop.Task{
		Run: func(ctx context.Context) error {
			l.look(ctx)
			wake.Sleep(ctx, lookPause)
			return nil
		},
		Tables: []state.Table{state.TableVolumes, state.TableVolumeCopies, state.TableNodes, state.TableConfig},
		Wake:   m.tasks.ended,
		Due:    func() time.Time { return l.next },
		Close:  l.wg.Wait,
	}
}

// look starts the tasks that are due.
func (l *leader) look(ctx context.Context) {
	l.snap, l.next = l.cfg.Store.Snapshot(), time.Time{}
	defer func() { l.snap = nil }()
	if l.snap.SchedulerConfig().RestoreHold {
		return
	}
	for row := range l.snap.AllVolumeCopies() {
		if row.Move.Active() {
			l.startMove(ctx, row)
		} else if len(row.Leftovers) > 0 {
			l.startRetire(ctx, row)
		}
	}
	for _, v := range l.candidates() {
		row := l.snap.VolumeCopies(v.ID)
		if row.Move.Active() || v.State != model.VolumeReady || claims.InTransit(v) {
			continue
		}
		if n := l.snap.Node(v.NodeID); v.Managed() && movesVolumes(n) && n.Status == model.NodeStatusReady {
			l.startOnSet(ctx, kindBegin, v, l.beginForDrain)
		}
		if row.Standby != nil || v.Policy.StandbyEvery() > 0 {
			l.startStandby(ctx, v, row.Standby)
		}
	}
	l.tasks.forget(func(id string) bool { return l.snap.Volume(id) == nil && l.snap.VolumeCopies(id).ModifyIndex == 0 })
}

// candidates returns the volumes that are on a draining node, or have or want a standby copy, by id.
func (l *leader) candidates() []*model.HostVolume {
	found := slices.Collect(l.snap.VolumesWantingStandby())
	for n := range seq.Filter(l.snap.Nodes(state.Range{}), movesVolumes) {
		found = slices.AppendSeq(found, l.snap.VolumesOn(n.ID))
	}
	for row := range l.snap.AllVolumeCopies() {
		if v := l.snap.Volume(row.VolumeID); v != nil && row.Standby != nil {
			found = append(found, v)
		}
	}
	slices.SortFunc(found, func(a, b *model.HostVolume) int { return strings.Compare(a.ID, b.ID) })
	return slices.Compact(found)
}

// movesVolumes reports whether a node is being drained of its volumes. n may be nil.
func movesVolumes(n *model.Node) bool {
	return n != nil && n.DrainStrategy != nil && n.DrainStrategy.MoveVolumes
}

// due reports whether a kind of task may start for a volume now. If not, it schedules a wake-up for the time when it may.
func (l *leader) due(k kind, volumeID string) bool {
	if l.tasks.busy(volumeID) != nil {
		return false
	}
	at := l.tasks.paused(k, volumeID)
	if !at.After(time.Now()) {
		return true
	}
	if l.next.IsZero() || at.Before(l.next) {
		l.next = at
	}
	return false
}

// start runs a task, unless one of its volumes is busy.
func (l *leader) start(ctx context.Context, k kind, volumes []*model.HostVolume, work func(context.Context)) {
	ctx, release, busy := l.tasks.claim(ctx, k, volumes)
	if busy != nil {
		if k == kindMove && busy.yields() {
			busy.cancel()
		}
		return
	}
	l.wg.Go(func() {
		defer release()
		work(ctx)
	})
}

// startOnSet runs a task, if it is due, on a volume and the volumes that must stay on the same node.
func (l *leader) startOnSet(ctx context.Context, k kind, v *model.HostVolume, work func(context.Context, *copies.Set)) {
	if l.due(k, v.ID) {
		set := copies.Together(l.snap, v)
		l.start(ctx, k, set.Volumes, func(ctx context.Context) { work(ctx, set) })
	}
}

func (l *leader) startMove(ctx context.Context, row *model.VolumeCopies) {
	if busy := l.tasks.busy(row.VolumeID); busy != nil && !busy.yields() {
		return
	}
	move := *row.Move
	volumes := movingVolumes(l.snap, move.ID)
	l.start(ctx, kindMove, volumes, func(ctx context.Context) { l.runMove(ctx, move.ID) })
}

func (l *leader) startStandby(ctx context.Context, v *model.HostVolume, standby *model.VolumeStandby) {
	n := l.snap.Node(v.NodeID)
	if n != nil && n.Status == model.NodeStatusDown && v.Policy != nil && v.Policy.AutoPromote {
		l.startOnSet(ctx, kindPromote, v, l.promoteIfFenced)
	}
	if standby != nil && l.tasks.paused(kindStandby, v.ID).IsZero() { // a new leader continues the previous leader's schedule
		age := l.cfg.Now().Sub(time.Unix(0, standby.At))
		l.tasks.rest(kindStandby, []*model.HostVolume{v}, time.Now().Add(v.Policy.StandbyEvery()-max(age, 0)))
	}
	if every := v.Policy.StandbyEvery(); every > 0 { // the interval may have been shortened
		l.tasks.hasten(kindStandby, v.ID, max(every, recheckPause))
	} else if copies.Together(l.snap, v).StandbyEvery() == 0 { // the standby is no longer wanted
		l.tasks.hasten(kindStandby, v.ID, recheckPause)
	}
	if standby != nil && restoredAfter(l.snap.BackupVolume(v.ID), standby.At) { // refresh soon: failing over to this older copy would undo the restore
		l.tasks.hasten(kindStandby, v.ID, recheckPause)
	}
	l.startOnSet(ctx, kindStandby, v, l.tendStandby)
}

func restoredAfter(saved *backup.Volume, instant int64) bool {
	return saved != nil && saved.Restore != nil && saved.Restore.Phase == backup.Restored && saved.Restore.Ended > instant
}

// startRetire starts cleaning up a volume's obsolete data on the nodes that no longer need it, once those nodes are reachable again.
func (l *leader) startRetire(ctx context.Context, row *model.VolumeCopies) {
	i := slices.IndexFunc(row.Leftovers, func(id string) bool {
		n := l.snap.Node(id)
		return n == nil || n.Status == model.NodeStatusReady
	})
	if i < 0 || !l.due(kindRetire, row.VolumeID) {
		return
	}
	volumes := []*model.HostVolume{{ID: row.VolumeID}}
	l.start(ctx, kindRetire, volumes, func(ctx context.Context) {
		if err := l.retire(ctx, row.VolumeID, row.Leftovers[i]); err != nil {
			l.cfg.Logger.Debug("a node cannot set aside its outdated data of a volume yet",
				"volume_id", row.VolumeID, "node_id", row.Leftovers[i], "error", err)
			l.tasks.backOff(kindRetire, volumes, time.Second)
			return
		}
		l.tasks.rest(kindRetire, volumes, time.Time{})
	})
}
