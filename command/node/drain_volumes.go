package node

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/volume"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/insight"
)

// drainVolumes follows the host volumes that Steppe made on a draining node.
type drainVolumes struct {
	o      *base.IO
	nodeID string
	said   map[string]string // by ID: the last line about each volume that has been on the node
	left   []string          // the names of the volumes that are still on the node
	// unprotected names the volumes, on any node, whose standby copy is on the draining node or is not complete yet.
	unprotected []string
}

// tell prints what has changed. A token that may not read volumes sees none.
func (d *drainVolumes) tell(ctx context.Context, n *model.Node) {
	all, _, err := d.o.Client.Volumes().List(ctx, &api.Query{Namespace: model.AllNamespaces})
	if err != nil || n.LastDrain == nil {
		return
	}
	d.left = nil
	d.unprotected = nil
	for _, v := range all {
		here := v.NodeID == d.nodeID && v.Managed()
		ofThisDrain := v.Move != nil && v.Move.FromNodeName == n.Name && (v.Move.Active() || v.Move.EndedAt >= n.LastDrain.StartedAt.UnixNano())
		name := base.Clean(d.o.Name(v.Namespace, v.Name))
		if here {
			d.left = append(d.left, name)
		}
		if s := v.Standby; s != nil && (s.NodeID == d.nodeID || s.At == 0) {
			d.unprotected = append(d.unprotected, name)
		}
		if !ofThisDrain {
			continue
		}
		if text := volume.MoveText(v.Move); text != d.said[v.ID] {
			d.said[v.ID] = text
			d.o.Say("  volume %s: %s", name, base.Clean(text))
		}
	}
	slices.Sort(d.left)
}

// mentionVolumes says that a drain leaves the node's volumes behind, if it has any that could move.
func mentionVolumes(ctx context.Context, o *base.IO, n *model.Node) {
	all, _, _ := o.Client.Volumes().List(ctx, &api.Query{Namespace: model.AllNamespaces, Params: map[string]string{"node_id": n.ID}})
	allocs, _, _ := o.Client.Nodes().Allocations(ctx, n.ID, &api.Query{Namespace: model.AllNamespaces})
	var names []string
	for _, v := range all {
		hasReplica := slices.ContainsFunc(allocs, func(a *model.Allocation) bool {
			return apps.Replicated(a.Job) && a.Namespace == v.Namespace && a.JobID+apps.DataSuffix == v.Name
		})
		if v.Managed() && !hasReplica {
			names = append(names, base.Clean(o.Name(v.Namespace, v.Name)))
		}
	}
	if len(names) > 0 {
		o.Say("These volumes stay on it: %s\nTo move them with their jobs: steppe node drain -enable -move-volumes %s", some(names), base.ShortID(n.ID, false))
	}
}

// confirmSwitches asks before a drain makes the primaries on a node hand over, if that loses something. It reports
// whether a loss is accepted.
func confirmSwitches(ctx context.Context, o *base.IO, n *model.Node, yes bool) (accepted bool, err error) {
	accepted = yes
	all, _, _ := o.Client.Apps().Databases(ctx, &api.Query{Namespace: model.AllNamespaces}) // a token that may not read them sees none
	for _, d := range all {
		if d.Replication == nil || d.Replication.Primary != n.Name {
			continue
		}
		name := o.Name(d.Namespace, d.Name)
		unreplicated, err := o.Client.Apps().Unreplicated(ctx, d.Name, &api.Query{Namespace: d.Namespace})
		if err != nil {
			o.Say("Warning: %s switches to its replica, which lacks any unlogged tables. Whether it has some is unknown: %s",
				base.Clean(name), base.Clean(err.Error()))
		} else if len(unreplicated) > 0 {
			if err := o.ConfirmLoss(ctx, yes, apps.SwitchLoss(name, unreplicated)); err != nil {
				return false, err
			}
			accepted = true
		}
	}
	return accepted, nil
}

// forecastPatience is short, because the forecast only adds to the drain.
const forecastPatience = 3 * time.Second

// warnOfOutages names what a drain's deadline would take down. It says nothing if the forecast is slow, or the token may not ask.
func warnOfOutages(ctx context.Context, o *base.IO, n *model.Node, spec *model.DrainSpec) {
	ctx, cancel := context.WithTimeout(ctx, forecastPatience)
	defer cancel()
	drain := &insight.Draining{Selection: insight.Selection{Node: n.ID}, Deadline: spec.Deadline, IgnoreSystemJobs: spec.IgnoreSystemJobs}
	answer, _, err := o.Client.Forecasts().WhatIf(ctx, &insight.Question{Drain: []*insight.Draining{drain}}, nil)
	if err != nil {
		return
	}
	down := seq.Select(answer.Risks, func(r insight.Risk) bool { return r.Down })
	for _, text := range seq.Abridge(seq.Map(down, func(r insight.Risk) string { return r.Text }), maxLeft) {
		o.Say("Warning: after the deadline, %s", base.Clean(text))
	}
}
