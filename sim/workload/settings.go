package workload

import (
	"time"

	propose "github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// Settings is a leader control loop that sets the scheduler's configuration. Preempt enables preemption for all job types. Rebalance
// enables rebalancing for most of the run.
type Settings struct {
	Preempt   bool
	Rebalance *model.RebalanceConfig
}

// Name implements loop.Component.
func (Settings) Name() string { return "settings" }

// Reads implements loop.Component.
func (Settings) Reads() []state.Table { return []state.Table{state.TableConfig} }

// Reset implements loop.Component.
func (Settings) Reset(*state.Snapshot) {}

// Observe implements loop.Component.
func (Settings) Observe([]state.Change) {}

// Step implements loop.Component.
func (l Settings) Step(at time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if config := *snap.SchedulerConfig(); l.Preempt && !config.PreemptionConfig.ServiceSchedulerEnabled {
		config.PreemptionConfig = model.PreemptionConfig{
			SystemSchedulerEnabled: true, SysBatchSchedulerEnabled: true, BatchSchedulerEnabled: true, ServiceSchedulerEnabled: true,
		}
		return []fsm.Command{propose.Of(&fsm.SchedulerConfig{Config: &config})}, time.Time{}
	}
	if l.Rebalance == nil {
		return nil, time.Time{}
	}
	if snap.Job(model.DefaultNamespace, wideID) == nil {
		return []fsm.Command{propose.Of(wide(l.Rebalance, at))}, time.Time{}
	}
	now := *snap.SchedulerConfig()
	want, next := turn(now, l.Rebalance, at)
	if want != now {
		return []fsm.Command{propose.Of(&fsm.SchedulerConfig{Config: &want})}, next
	}
	return nil, next
}
