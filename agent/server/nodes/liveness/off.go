package liveness

import (
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// offInterval is the time between checks of whether a node that announced an agent restart has in fact been powered off.
const offInterval = 500 * time.Millisecond

// WatchMachines ends a node's restart grace period early when off reports that its machine is powered off. It must
// be called before the first step, and off must not block.
func (l *Liveness) WatchMachines(off func(nodeID string) bool) { l.off = off }

func (l *Liveness) noteAway(id string, n *model.Node) {
	if n.RestartGrace() > 0 {
		l.away[id] = l.away[id] && !l.leases[id].IsZero()
	} else {
		delete(l.away, id)
	}
}

// endGraces ends the restart grace period of nodes that were shut down rather than restarted. It returns when to
// check again.
func (l *Liveness) endGraces(now time.Time, snap *state.Snapshot) (wake time.Time) {
	if l.off == nil {
		return wake
	}
	for id, ended := range l.away {
		if ended && !l.leases[id].IsZero() {
			continue
		}
		wake = now.Add(offInterval)
		l.away[id] = l.off(id) && !fences(snap, id)
		if l.away[id] {
			l.leases[id] = now
		}
	}
	return wake
}

// fences reports whether a node runs an allocation that must never run twice (stop_on_client_after). Such a node
// always gets its whole grace period, because a network failure looks the same as a machine that is off.
func fences(snap *state.Snapshot, nodeID string) bool {
	for a := range snap.AllocsByNode(nodeID) {
		if g := a.Job.Group(a.TaskGroup); !a.ClientTerminal() && g != nil && g.StopAfter() > 0 {
			return true
		}
	}
	return false
}
