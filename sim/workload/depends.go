package workload

import (
	"math/rand/v2"

	"github.com/steppe-project/steppe/model"
)

// written lists the jobs that the simulated users write. A job only depends on jobs earlier in
// the list, so that none is refused for a cycle.
var written = []string{"b1", "s1", "y1", "b2", "s2", "z1", "s3"}

// precede gives some groups dependencies on groups of their own job or of other jobs. It draws its random numbers after the
// earlier steps of generating the job, so that it does not change their results for a given seed.
func precede(dice *rand.Rand, j *model.Job) {
	if len(j.TaskGroups) > 1 && chance(dice, 0.4) {
		d := &model.Dependency{Name: j.TaskGroups[0].Name, Condition: condition(dice, j.ID)}
		j.TaskGroups[1].DependsOn = append(j.TaskGroups[1].DependsOn, d)
	}
	place := 0
	for i, id := range written {
		if id == j.ID {
			place = i
		}
	}
	if place == 0 || !chance(dice, 0.25) {
		return
	}
	on := written[dice.IntN(place)]
	d := &model.Dependency{Name: "other", Job: on, Group: []string{"", "g0"}[dice.IntN(2)], Condition: condition(dice, on)}
	if chance(dice, 0.3) {
		j.DependsOn = append(j.DependsOn, d)
	} else {
		j.TaskGroups[0].DependsOn = append(j.TaskGroups[0].DependsOn, d)
	}
}

// condition returns a random dependency condition that the job with this ID can meet.
func condition(dice *rand.Rand, id string) string {
	second := model.ConditionHealthy
	if id[0] == 'b' || id[0] == 'z' {
		second = model.ConditionCompleted
	}
	return []string{model.ConditionStarted, second}[dice.IntN(2)]
}
