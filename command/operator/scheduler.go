package operator

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/model"
)

// SchedulerGet is "operator scheduler get-config".
var SchedulerGet = &base.Command{
	Name: "operator scheduler get-config", Synopsis: "Show the scheduler configuration",
	Long:    "The scheduler configuration applies to the whole region.",
	Example: "steppe operator scheduler get-config",
	New:     base.WithData(showSchedulerConfig),
}

func showSchedulerConfig(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	c, _, err := o.Client.Cluster().SchedulerConfig(ctx)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, c); done {
		return err
	}
	o.SayHold(ctx)
	brake := model.BrakeSettings(c.MassLoss)
	o.Fields(
		"Scheduler Algorithm", c.SchedulerAlgorithm, "Memory Oversubscription", base.YesNo(c.MemoryOversubscriptionEnabled),
		"Preemption", preempting(c.PreemptionConfig),
		"Reject Job Registration", base.YesNo(c.RejectJobRegistration), "Pause Eval Broker", base.YesNo(c.PauseEvalBroker),
		"Mass Loss Threshold", orDefault(c.MassLoss.Threshold, brake.Threshold), "Mass Loss Nodes", orDefault(c.MassLoss.MinNodes, brake.MinNodes),
		"Mass Loss Rate", orDefault(c.MassLoss.Rate, brake.Rate),
		"Rebalancing", rebalancing(c.Rebalance),
		"Modify Index", fmt.Sprint(c.ModifyIndex),
	)
	return nil
}

// rebalancing describes whether and how running services are moved.
func rebalancing(c *model.RebalanceConfig) string {
	set := c.WithDefaults()
	if !set.Enabled {
		return base.YesNo(false)
	}
	return fmt.Sprintf("at most %d a minute, for a score better by %g", set.MaxMoves, set.MinGain)
}

// preempting lists the job types for which preemption is enabled.
func preempting(p model.PreemptionConfig) string {
	var out []string
	for _, t := range []struct {
		name string
		on   bool
	}{
		{model.JobTypeService, p.ServiceSchedulerEnabled}, {model.JobTypeBatch, p.BatchSchedulerEnabled},
		{model.JobTypeSystem, p.SystemSchedulerEnabled}, {model.JobTypeSysbatch, p.SysBatchSchedulerEnabled},
	} {
		if t.on {
			out = append(out, t.name)
		}
	}
	return cmp.Or(strings.Join(out, ", "), "none")
}

// orDefault formats a setting's effective value, and marks it as the default if the configured value is 0.
func orDefault[T int | float64](set, counts T) string {
	if set == 0 {
		return fmt.Sprint(counts, " (default)")
	}
	return fmt.Sprint(counts)
}

// SchedulerSet is "operator scheduler set-config".
var SchedulerSet = &base.Command{
	Name: "operator scheduler set-config", Synopsis: "Change the scheduler configuration",
	Long:    "Changes only the settings that you give.",
	Example: "steppe operator scheduler set-config -scheduler-algorithm spread -memory-oversubscription true",
	New:     func() base.Runner { return &schedulerSet{} },
}

type schedulerSet struct {
	algorithm, checkIndex            string
	threshold                        float64
	nodes, rate                      int
	oversubscription, reject, pause  *bool
	service, batch, system, sysbatch *bool
	rebalance                        *bool
	moves                            int
	gain                             float64
}

func (s *schedulerSet) Flags(fs *flag.FlagSet) {
	fs.StringVar(&s.algorithm, "scheduler-algorithm", "", "How nodes are filled: `binpack or spread`.")
	choice(fs, &s.oversubscription, "memory-oversubscription", "whether tasks may use memory up to their memory_max.")
	choice(fs, &s.service, "preempt-service-scheduler", "whether service jobs may preempt instances of lower priority.")
	choice(fs, &s.batch, "preempt-batch-scheduler", "whether batch jobs may preempt instances of lower priority.")
	choice(fs, &s.system, "preempt-system-scheduler", "whether system jobs may preempt instances of lower priority.")
	choice(fs, &s.sysbatch, "preempt-sysbatch-scheduler", "whether sysbatch jobs may preempt instances of lower priority.")
	choice(fs, &s.reject, "reject-job-registration", "whether new jobs are refused.")
	choice(fs, &s.pause, "pause-eval-broker", "whether scheduling is paused.")
	fs.Float64Var(&s.threshold, "mass-loss-threshold", 0, "The `share` of the nodes, up to 1, that must vanish together to engage the brake.")
	fs.IntVar(&s.nodes, "mass-loss-nodes", 0, "The minimum `number` of nodes that must vanish to engage the brake.")
	fs.IntVar(&s.rate, "mass-loss-rate", 0, "The `number` of nodes that are marked down per minute while the brake is engaged; -1 for none.")
	choice(fs, &s.rebalance, "rebalance", "whether running services are moved to better nodes.")
	fs.IntVar(&s.moves, "rebalance-moves", 0, "The maximum `number` of instances that are moved per minute.")
	fs.Float64Var(&s.gain, "rebalance-gain", 0, "How much higher another node's `score` must be for an instance to move.")
	fs.StringVar(&s.checkIndex, "check-index", "", "Change only if the configuration's modify `index` is still this.")
}

func (s *schedulerSet) Run(ctx context.Context, o *base.IO, _ []string) error {
	if *s == (schedulerSet{checkIndex: s.checkIndex}) {
		return errNothing("operator scheduler set-config")
	}
	c, _, err := o.Client.Cluster().SchedulerConfig(ctx)
	if err != nil {
		return err
	}
	index := c.ModifyIndex
	if s.checkIndex != "" {
		if index, err = strconv.ParseUint(s.checkIndex, 10, 64); err != nil {
			return model.Errorf(model.CodeInvalid, "-check-index %q is not an index: a number, 0 or more", s.checkIndex)
		}
	}
	c.SchedulerAlgorithm = cmp.Or(s.algorithm, c.SchedulerAlgorithm)
	c.MassLoss.Threshold = cmp.Or(s.threshold, c.MassLoss.Threshold)
	c.MassLoss.MinNodes = cmp.Or(s.nodes, c.MassLoss.MinNodes)
	c.MassLoss.Rate = cmp.Or(s.rate, c.MassLoss.Rate)
	optional.Assign(&c.MemoryOversubscriptionEnabled, s.oversubscription)
	optional.Assign(&c.PreemptionConfig.ServiceSchedulerEnabled, s.service)
	optional.Assign(&c.PreemptionConfig.BatchSchedulerEnabled, s.batch)
	optional.Assign(&c.PreemptionConfig.SystemSchedulerEnabled, s.system)
	optional.Assign(&c.PreemptionConfig.SysBatchSchedulerEnabled, s.sysbatch)
	optional.Assign(&c.RejectJobRegistration, s.reject)
	optional.Assign(&c.PauseEvalBroker, s.pause)
	s.move(c)
	updated, err := o.Client.Cluster().SetSchedulerConfig(ctx, c, &index)
	if err != nil {
		return err
	}
	if !updated {
		return errChanged()
	}
	o.Say("Scheduler configuration updated")
	return nil
}

// move applies the rebalancing options that were given. Without any it leaves the field unset, for servers that do
// not know it.
func (s *schedulerSet) move(c *model.SchedulerConfiguration) {
	if s.rebalance == nil && s.moves == 0 && s.gain == 0 {
		return
	}
	if c.Rebalance == nil {
		c.Rebalance = &model.RebalanceConfig{}
	}
	optional.Assign(&c.Rebalance.Enabled, s.rebalance)
	c.Rebalance.MaxMoves = cmp.Or(s.moves, c.Rebalance.MaxMoves)
	c.Rebalance.MinGain = cmp.Or(s.gain, c.Rebalance.MinGain)
}
