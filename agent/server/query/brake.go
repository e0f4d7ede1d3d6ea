package query

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// brakeGet returns the status of the mass-loss brake, which delays rescheduling when many nodes vanish at once. The brake
// counts as engaged while any node is disconnected.
func (q *Queries) brakeGet(ctx context.Context, r *msg.StatusRequest) (*msg.BrakeResponse, error) {
	topics := []state.Topic{state.TopicTable(state.TableNodes), state.TopicKey(state.TableConfig, state.KeyScheduler)}
	return run(ctx, q, &r.QueryOptions, topics,
		func(snap *state.Snapshot) (result[msg.BrakeResponse], error) {
			index := max(snap.TableIndex(state.TableNodes), snap.SchedulerConfig().ModifyIndex)
			return result[msg.BrakeResponse]{&msg.BrakeResponse{Brake: Brake(snap)}, index, ""}, nil
		})
}

// Brake computes the status of the mass-loss brake, which delays rescheduling when many nodes vanish at once.
func Brake(snap *state.Snapshot) msg.BrakeStatus {
	set := model.BrakeSettings(snap.SchedulerConfig().MassLoss)
	b := msg.BrakeStatus{Threshold: set.Threshold, MinNodes: set.MinNodes, Rate: set.Rate, ReleasedAt: set.ReleasedAt}
	if until := model.BrakeReleasedUntil(set); !until.IsZero() {
		b.ReleasedUntil = until.UnixNano()
	}
	down := 0
	for n := range snap.Nodes(state.Range{}) {
		if n.Status == model.NodeStatusDown {
			down++
			continue
		}
		b.Nodes++
		if n.Status == model.NodeStatusDisconnected {
			b.Held = append(b.Held, &msg.BrakeNode{ID: n.ID, Name: n.Name, Since: n.StatusUpdatedAt})
			if b.Since == 0 || n.StatusUpdatedAt < b.Since {
				b.Since = n.StatusUpdatedAt
			}
		}
	}
	if b.Engaged = len(b.Held) > 0; b.Engaged {
		pace := fmt.Sprintf("%d a minute are given up", b.Rate)
		if b.Rate < 0 {
			pace = "none is given up"
		}
		if down > 0 { // mostly nodes that vanished with the others and have since been marked down
			pace += fmt.Sprintf("; %d down", down)
		}
		b.Alarm = fmt.Sprintf("many nodes vanished together: %d of %d are held, and what they run is not replaced (%s); "+
			"if they will not come back: steppe operator brake release", len(b.Held), b.Nodes+down, pace)
	}
	return b
}
