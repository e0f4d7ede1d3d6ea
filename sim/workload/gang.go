package workload

import (
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/model"
)

// together makes some groups all-or-nothing (gangs). It draws its random numbers after the earlier steps of generating the job,
// so that it does not change their results for a given seed.
func together(dice *rand.Rand, j *model.Job) {
	if j.Type != model.JobTypeService && j.Type != model.JobTypeBatch || j.Periodic != nil || j.ParameterizedJob != nil {
		return
	}
	for _, g := range j.TaskGroups {
		if !chance(dice, 0.35) || g.Stateful != nil || len(g.DependsOn)+len(j.DependsOn) > 0 {
			continue
		}
		g.Gang = &model.GangConfig{MaxPartial: []time.Duration{0, 5 * time.Second, 15 * time.Second, 40 * time.Second}[dice.IntN(4)]}
		g.Count = 2 + dice.IntN(4)
		if g.Update != nil {
			g.Update.Canary, g.Update.AutoPromote = 0, false
		}
		if chance(dice, 0.3) { // without a limit on attempts, a failing gang is rescheduled forever
			g.ReschedulePolicy = &model.ReschedulePolicy{Attempts: 1, Interval: time.Hour, Delay: 5 * time.Second, DelayFunction: model.DelayConstant}
		}
		for _, t := range g.Tasks {
			t.Resources.CPU, t.Resources.MemoryMB = min(t.Resources.CPU, 500), min(t.Resources.MemoryMB, 400)
		}
	}
}

// bound gives some batch groups a max_run_duration. It draws its random numbers after the earlier steps of generating the job,
// so that it does not change their results for a given seed.
func bound(dice *rand.Rand, j *model.Job) {
	if j.Type != model.JobTypeBatch && j.Type != model.JobTypeSysbatch {
		return
	}
	for _, g := range j.TaskGroups {
		if chance(dice, 0.3) {
			g.MaxRunDuration = between(dice, 2*time.Second, 15*time.Second).Round(time.Millisecond)
		}
	}
}
