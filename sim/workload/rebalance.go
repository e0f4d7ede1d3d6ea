package workload

import (
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
)

const (
	// off is how long rebalancing is turned off at the end of every period.
	off    = 30 * time.Second
	period = 150 * time.Second
	// flip is the interval at which the scheduler alternates between spreading and bin packing, which gives the
	// rebalancer something to move. It stops alternating once the run's age reaches the constant settled.
	flip    = 25 * time.Second
	settled = 100 * time.Second
)

// Rebalancing returns the rebalancing configuration for a seed, which is nil (off) for three seeds in four. It
// uses its own random source, so that the rest of the run does not depend on it.
func Rebalancing(seed uint64) *model.RebalanceConfig {
	dice := rand.New(rand.NewPCG(seed, 0x6d6f766573))
	if dice.IntN(4) > 0 {
		return nil
	}
	return &model.RebalanceConfig{Enabled: true, MaxMoves: 2 + dice.IntN(12), MinGain: []float64{0, 0.02, 0.3}[dice.IntN(3)]}
}

// turn returns the scheduler configuration for a moment, and when it next changes. Rebalancing is periodically
// turned off.
func turn(config model.SchedulerConfiguration, c *model.RebalanceConfig, now time.Time) (model.SchedulerConfiguration, time.Time) {
	age := now.Sub(engine.Epoch)
	next := now.Add(period - off - age%period)
	set := *c
	if set.Enabled = next.After(now); !set.Enabled {
		next = now.Add(period - age%period)
	}
	if config.Rebalance == nil || config.Rebalance.Enabled != set.Enabled {
		config.Rebalance = &set
	}
	config.SchedulerAlgorithm = model.AlgorithmBinpack
	if age < settled {
		if age/flip%2 == 0 {
			config.SchedulerAlgorithm = model.AlgorithmSpread
		}
		if at := now.Add(flip - age%flip); at.Before(next) {
			next = at
		}
	}
	return config, next
}

// wide returns a service that is easy to rebalance: many small instances without constraints.
func wide(c *model.RebalanceConfig, at time.Time) *fsm.RegisterJob {
	j := model.NewJob(model.JobTypeService)
	j.ID = wideID
	j.Name = wideID
	j.Datacenters = []string{"*"}
	j.NodePool = model.DefaultNodePool
	j.Region = model.DefaultRegion
	j.Meta = map[string]string{"mark": wideID}
	g := model.NewTaskGroup(j)
	g.Name, g.Count = "g0", 5+c.MaxMoves%3
	g.Migrate.MaxParallel, g.Migrate.MinHealthyTime = 1+c.MaxMoves%2, 2*time.Second
	t := model.NewTask(g)
	t.Name = "t0"
	t.Driver = "exec"
	t.KillTimeout = time.Second
	t.Config = map[string]any{"command": "/bin/sleep"}
	t.Resources.CPU, t.Resources.MemoryMB = 50, 16
	g.Tasks = []*model.Task{t}
	j.TaskGroups = []*model.TaskGroup{g}
	j.Update = nil
	g.Update = nil
	if c.MaxMoves%4 < 2 { // with canaries, two may run, so its instances hand over
		g.Update = model.NewUpdateStrategy()
		g.Update.Canary, g.Update.MinHealthyTime = 1, 2*time.Second
	}
	return &fsm.RegisterJob{Job: j, Eval: &model.Evaluation{
		ID: proposal.ID(wideID), Namespace: j.Namespace, JobID: j.ID, Type: j.Type, Priority: j.Priority,
		TriggeredBy: model.TriggerJobRegister, Status: model.EvalPending, CreateTime: at.UnixNano(), ModifyTime: at.UnixNano(),
	}}
}

const wideID = "wide"
