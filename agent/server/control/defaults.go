package control

import (
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// DefaultSettings are the settings from the agent's configuration. A nil field keeps the built-in
// default.
type DefaultSettings struct {
	Autopilot *model.AutopilotConfiguration
	Scheduler *model.SchedulerConfiguration
}

// Defaults is the control loop that gives a new cluster the settings from the agent's configuration. It replaces only settings
// that were never written.
type Defaults struct{ settings DefaultSettings }

// NewDefaults makes the component.
func NewDefaults(s DefaultSettings) *Defaults { return &Defaults{s} }

// Name implements loop.Component.
func (*Defaults) Name() string { return "initial" }

// Reads implements loop.Component.
func (*Defaults) Reads() []state.Table { return []state.Table{state.TableConfig} }

// Reset implements loop.Component.
func (*Defaults) Reset(*state.Snapshot) {}

// Observe implements loop.Component.
func (*Defaults) Observe([]state.Change) {}

// Step implements loop.Component.
func (i *Defaults) Step(_ time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	var cmds []fsm.Command
	if now := snap.AutopilotConfig(); i.settings.Autopilot != nil && now.ModifyIndex == state.SeedIndex {
		next := *i.settings.Autopilot
		next.CreateIndex, next.ModifyIndex = now.CreateIndex, now.ModifyIndex
		if next != *now {
			cmds = append(cmds, proposal.Of(&fsm.AutopilotConfig{Config: &next, CAS: true, Index: now.ModifyIndex}))
		}
	}
	if now := snap.SchedulerConfig(); i.settings.Scheduler != nil && now.ModifyIndex == state.SeedIndex {
		next := *i.settings.Scheduler
		next.MassLoss, next.Rebalance = now.MassLoss, now.Rebalance // keep these: the agent's configuration cannot set them
		next.CreateIndex, next.ModifyIndex = now.CreateIndex, now.ModifyIndex
		if next != *now {
			cmds = append(cmds, proposal.Of(&fsm.SchedulerConfig{Config: &next, CAS: true, Index: now.ModifyIndex}))
		}
	}
	return cmds, time.Time{}
}
