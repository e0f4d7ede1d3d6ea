package csi

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

const (
	// firstRetry is the pause after a step's first failure. It doubles up to maxRetry.
	firstRetry = 250 * time.Millisecond
	maxRetry   = 20 * time.Second
)

// LeaderTask attaches and detaches volumes.
func (h *Handlers) LeaderTask() loop.Task {
	return loop.Continuous(func(ctx context.Context) {
		// Following every allocation and node is only worth it in a cluster that has a volume.
		for ctx.Err() == nil && h.cfg.Store.Snapshot().Count(state.TableCSIVolumes) > 0 {
			h.follow(ctx)
		}
	}, state.TableCSIVolumes)
}

// slot identifies an attachment or, with an empty nodeID, the volume itself. Only one step runs per slot at a time.
type slot struct {
	volume model.NamespacedID
	nodeID string
}

// attempt tracks an operation on a volume (a step) that is running or has failed.
type attempt struct {
	action action
	// cancel is nil unless the step runs.
	cancel  context.CancelFunc
	backoff time.Duration
	retryAt time.Time
}

// outcome is the result of a finished step.
type outcome struct {
	slot slot
	err  error
}

// leader works out the next steps, such as attaching or detaching, for the volumes that have changed, and runs them. Only the
// goroutine that runs follow uses it.
type leader struct {
	*Handlers
	dirty    map[model.NamespacedID]bool
	due      map[model.NamespacedID]time.Time
	attempts map[model.NamespacedID]map[string]*attempt // by volume and node
	// attaching caches for each plugin whether a controller attaches its volumes.
	attaching map[string]bool
	outcomes  chan outcome
	wg        sync.WaitGroup
}

// follow attaches and detaches volumes as the state changes. It returns when ctx ends or the subscription falls behind.
func (h *Handlers) follow(ctx context.Context) {
	l := &leader{
		Handlers: h, dirty: map[model.NamespacedID]bool{}, due: map[model.NamespacedID]time.Time{},
		attempts: map[model.NamespacedID]map[string]*attempt{}, attaching: map[string]bool{}, outcomes: make(chan outcome),
	}
	_, sub := h.cfg.Store.Subscribe(state.TableCSIVolumes, state.TableAttachments, state.TableAllocs, state.TableNodes, state.TableConfig)
	defer sub.Close()
	defer l.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	feed := make(chan []state.Change)
	l.wg.Go(func() {
		defer cancel()
		for {
			changes, err := sub.Next(ctx)
			if err != nil {
				return
			}
			select {
			case feed <- changes:
			case <-ctx.Done():
			}
		}
	})
	l.markAll()
	for {
		select {
		case <-l.planDirty(ctx):
		case changes := <-feed:
			l.observe(changes)
		case o := <-l.outcomes:
			l.finish(o)
		case <-ctx.Done():
			return
		}
	}
}

// markAll has every volume planned again, and every failed step repeated at once.
func (l *leader) markAll() {
	clear(l.attaching)
	for v := range l.cfg.Store.Snapshot().CSIVolumes(state.Range{}) {
		l.dirty[keyOf(v)] = true
	}
	for _, attempts := range l.attempts {
		for _, a := range attempts {
			a.retryAt = time.Time{}
		}
	}
}

// observe marks the volumes that the changes affect, so that they are planned again.
func (l *leader) observe(changes []state.Change) {
	all := false
	for i := range changes {
		c := &changes[i]
		row := c.After
		if row == nil {
			row = c.Before
		}
		switch row := row.(type) {
		case *model.CSIVolume:
			l.dirty[keyOf(row)] = true
		case *model.CSIAttachment:
			l.dirty[model.NamespacedID{Namespace: row.Namespace, ID: row.VolumeID}] = true
		case *model.Allocation:
			before, after := state.Rows[model.Allocation](c)
			if before == nil || after == nil || before.JobVersion != after.JobVersion ||
				before.ServerTerminal() != after.ServerTerminal() || before.ClientTerminal() != after.ClientTerminal() {
				l.markClaimed(row)
			}
		case *model.Node:
			all = all || mattersToVolumes(state.Rows[model.Node](c))
		case *model.SchedulerConfiguration: // the scheduling pause that follows a snapshot restore may have ended
			all = true
		}
	}
	if all {
		l.markAll()
	}
}

func (l *leader) markClaimed(a *model.Allocation) {
	for _, c := range a.Volumes {
		if c.IsCSI() {
			l.dirty[model.NamespacedID{Namespace: a.Namespace, ID: c.Name}] = true
		}
	}
}

// mattersToVolumes reports whether a node's status, agent or plugins have changed.
func mattersToVolumes(before, after *model.Node) bool {
	return before == nil || after == nil || before.Status != after.Status || before.ReportsFrom != after.ReportsFrom ||
		!reflect.DeepEqual(before.CSINodePlugins, after.CSINodePlugins) || !reflect.DeepEqual(before.CSIControllerPlugins, after.CSIControllerPlugins)
}

// planDirty starts the next steps for the volumes that are marked dirty or whose wait is over. The returned channel fires when
// the next volume is due.
func (l *leader) planDirty(ctx context.Context) <-chan time.Time {
	now := l.cfg.Now()
	for key, at := range l.due {
		if !at.After(now) {
			l.dirty[key] = true
		}
	}
	snap := l.cfg.Store.Snapshot()
	for key := range l.dirty {
		delete(l.due, key)
		var steps []step
		if v := snap.CSIVolume(key.Namespace, key.ID); v != nil && !snap.SchedulerConfig().RestoreHold {
			var wake time.Time
			steps, wake = plan(now, snap, v, l.attaches(snap, v.PluginID))
			l.wakeAt(key, wake)
		}
		l.start(ctx, now, key, steps)
	}
	clear(l.dirty)
	if len(l.due) == 0 {
		return nil
	}
	next := maxRetry // cap the wait, because the cluster's clock may jump
	for _, at := range l.due {
		next = min(next, at.Sub(now))
	}
	return time.After(next)
}

func (l *leader) wakeAt(volume model.NamespacedID, at time.Time) {
	if known, ok := l.due[volume]; !at.IsZero() && (!ok || at.Before(known)) {
		l.due[volume] = at
	}
}

func (l *leader) attaches(snap *state.Snapshot, pluginID string) bool {
	attaches, known := l.attaching[pluginID]
	if !known {
		c, _ := findController(snap, pluginID, nil, "")
		attaches = c != nil && c.can.SupportsAttachDetach
		l.attaching[pluginID] = attaches
	}
	return attaches
}

// start runs a volume's steps. It skips a step that has just failed, or if another is still running for the same volume and node.
func (l *leader) start(ctx context.Context, now time.Time, volume model.NamespacedID, steps []step) {
	before := l.attempts[volume]
	attempts := maps.Clone(before)
	if attempts == nil {
		attempts = map[string]*attempt{}
	}
	maps.DeleteFunc(attempts, func(_ string, a *attempt) bool { return a.cancel == nil })
	for _, s := range steps {
		at := slot{volume: volume}
		if s.attachment != nil {
			at.nodeID = s.attachment.NodeID
		}
		a := before[at.nodeID]
		if a == nil || a.cancel == nil && a.action != s.action {
			a = &attempt{action: s.action}
		}
		attempts[at.nodeID] = a
		switch {
		case a.cancel != nil && a.action == doRelease && s.action != doRelease:
			a.cancel() // an unresponsive node must not delay fencing or a forced detach
		case a.cancel != nil:
		case a.retryAt.After(now):
			l.wakeAt(volume, a.retryAt)
		default:
			a.cancel = l.run(ctx, at, s)
		}
	}
	l.attempts[volume] = attempts
	if len(attempts) == 0 {
		delete(l.attempts, volume)
	}
}

// run performs a step in a goroutine, which reports to outcomes.
func (l *leader) run(ctx context.Context, at slot, s step) context.CancelFunc {
	call, cancel := context.WithCancel(ctx)
	l.wg.Go(func() {
		defer cancel()
		o := outcome{at, l.perform(call, s)}
		select {
		case l.outcomes <- o:
		case <-ctx.Done():
		}
	})
	return cancel
}

// finish records that a step has ended, so that another may run for the same volume and node, and marks the volume for planning again.
func (l *leader) finish(o outcome) {
	l.dirty[o.slot.volume] = true
	attempts := l.attempts[o.slot.volume]
	if o.err == nil || errors.Is(o.err, errStale) {
		delete(attempts, o.slot.nodeID)
		return
	}
	a := attempts[o.slot.nodeID]
	a.cancel = nil
	next := retry.Double(a.backoff, firstRetry, maxRetry)
	if next == maxRetry && a.backoff < maxRetry { // brief failures are normal while a task or a plugin ends
		l.cfg.Logger.Warn("a step for a volume keeps failing; retrying",
			"namespace", o.slot.volume.Namespace, "volume", o.slot.volume.ID, "node_id", o.slot.nodeID, "step", a.action, "error", o.err)
	}
	a.backoff = next
	a.retryAt = l.cfg.Now().Add(next)
}
