package workload

import "github.com/steppe-project/steppe/model"

// MaxAutoscaled is the highest count of an autoscaled group.
const MaxAutoscaled = 8

// WithAutoscaling reports whether services are autoscaled in the simulation run with this seed.
func WithAutoscaling(seed uint64) bool { return seed%5 == 4 }

// AddScaling lets the counts of a service change without a new version. No autoscaler runs in the simulator: the
// job's author sets the counts.
func AddScaling(j *model.Job) {
	for _, g := range j.TaskGroups {
		if j.Type == model.JobTypeService && g.Gang == nil {
			// The schedule is there only to make a minimum of 0 valid.
			g.Scaling = &model.ScalingPolicy{Enabled: true, Max: MaxAutoscaled, Schedules: []*model.ScalingSchedule{{From: "00:00", To: "00:01", Min: 1}}}
		}
	}
}
