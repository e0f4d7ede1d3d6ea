package workload

import (
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/model"
)

// unknown gives some groups a disconnect policy that keeps the allocations of lost nodes. It draws its random numbers after the
// earlier steps of generating the job, so that it does not change their results for a given seed.
func unknown(dice *rand.Rand, j *model.Job) {
	for _, g := range j.TaskGroups {
		if !chance(dice, 0.35) || g.Stateful != nil || g.Gang != nil {
			continue
		}
		g.Disconnect = model.NewDisconnectStrategy()
		g.Disconnect.LostAfter = []time.Duration{3 * time.Second, 10 * time.Second, 30 * time.Second, 2 * time.Minute}[dice.IntN(4)]
		g.Disconnect.Replace = chance(dice, 0.75)
		g.Disconnect.Reconcile = []string{model.ReconcileBestScore, model.ReconcileLongestRunning,
			model.ReconcileKeepOriginal, model.ReconcileKeepReplacement}[dice.IntN(4)]
		if !g.Disconnect.Replace && chance(dice, 0.3) {
			g.Disconnect.LostAfter = 0
		}
	}
}
