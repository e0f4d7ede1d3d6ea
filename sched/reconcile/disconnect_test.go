package reconcile

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

// TestTakesOver checks which is kept: a reconnected instance or its replacement.
func TestTakesOver(t *testing.T) {
	job := &model.Job{ID: "j", Type: model.JobTypeService, Version: 1,
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{{Name: "t", Driver: "exec"}}}}}
	older := &model.Job{ID: "j", Type: model.JobTypeService,
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{{Name: "t", Driver: "raw_exec"}}}}}
	now := time.Unix(1000, 0).UTC()
	alloc := func(j *model.Job, status string, started int64) *model.Allocation {
		return &model.Allocation{
			JobID: "j", TaskGroup: "g", Name: "j.g[0]", Job: j, JobVersion: j.Version, ClientStatus: status, ModifyTime: now.UnixNano(),
			TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning, StartedAt: time.Unix(started, 0)}},
		}
	}
	const runs = model.ClientRunning
	for name, c := range map[string]struct {
		how                   string
		original, replacement *model.Allocation
		better                bool // the replacement's node scores higher
		want                  bool
	}{
		"the original":                   {model.ReconcileKeepOriginal, alloc(job, runs, 1), alloc(job, runs, 2), true, false},
		"the original, of an older job":  {model.ReconcileKeepOriginal, alloc(older, runs, 1), alloc(job, runs, 2), false, true},
		"the replacement":                {model.ReconcileKeepReplacement, alloc(job, runs, 1), alloc(job, model.ClientPending, 0), false, true},
		"the replacement, of an old job": {model.ReconcileKeepReplacement, alloc(job, runs, 1), alloc(older, runs, 2), true, false},
		"the longer one is the original": {model.ReconcileLongestRunning, alloc(job, runs, 1), alloc(job, runs, 2), true, false},
		"the longer one is the other":    {model.ReconcileLongestRunning, alloc(job, runs, 3), alloc(job, runs, 2), false, true},
		"as long":                        {model.ReconcileLongestRunning, alloc(job, runs, 2), alloc(job, runs, 2), true, false},
		"one that does not run":          {model.ReconcileLongestRunning, alloc(job, runs, 3), alloc(job, model.ClientPending, 0), true, false},
		"the better node":                {model.ReconcileBestScore, alloc(job, runs, 1), alloc(job, runs, 2), true, true},
		"as good":                        {model.ReconcileBestScore, alloc(job, runs, 1), alloc(job, runs, 2), false, false},
		"a better node, and not running": {model.ReconcileBestScore, alloc(job, runs, 1), alloc(job, model.ClientPending, 0), true, false},
	} {
		r := &reconciler{in: Input{Job: job, Now: now, Rate: func(a, b *model.Allocation, _ *model.TaskGroup) (float64, float64) {
			if c.better {
				return 2, 1
			}
			return 1, 1
		}}, out: &Output{}, older: make(map[versionKey]bool)}
		g := *job.TaskGroups[0]
		g.Disconnect = &model.DisconnectStrategy{LostAfter: time.Hour, Replace: true, Reconcile: c.how}
		if got := r.replacementWins(&g, c.replacement, c.original); got != c.want {
			t.Errorf("%s: the replacement takes over: %v", name, got)
		}
	}
}
