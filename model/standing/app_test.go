package standing

import (
	"testing"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
)

func TestStandingOfAnApp(t *testing.T) {
	job := func(id, word, cause string, running int) JobRow {
		return JobRow{ID: id, Standing: Standing{Word: word, Cause: cause}, Wanted: 2, Running: running, Stop: word == Stopped}
	}
	jobs := func(rows ...JobRow) []JobRow { return rows }
	web, migration, unplaced := job("web", "running", "", 2), job("migrate", "complete", "", 0), job("web", "pending", "", 0)
	unplaced.Unplaced = 2
	failed := &apps.Release{Number: 2, Status: apps.Failed, Failure: "it crashed", CreateTime: 5}
	for want, facts := range map[string]AppFacts{
		"running":                              {Jobs: jobs(migration, web)},
		"stopped":                              {Jobs: jobs(migration, job("web", "stopped", "", 0))},
		"restarting: exit code 1":              {Jobs: jobs(job("web", "restarting", "exit code 1", 0))},
		"degraded: worker: exit code 1":        {Jobs: jobs(web, job("worker", "failed", "exit code 1", 0))},
		"degraded: 1 of 2 unhealthy: 500":      {Jobs: jobs(job("web", "running (1 of 2 unhealthy)", "500", 2))},
		"degraded: its database db: stopped":   {Jobs: jobs(web), Databases: jobs(job("db", "stopped", "", 0))},
		"degraded: it has an old password":     {Jobs: jobs(web), Obstacle: "it has an old password"},
		"releasing: v3 is migrating":           {Jobs: jobs(web), Release: &apps.Release{Number: 3, Status: apps.Migrating}},
		"running: v2 failed: it crashed":       {Jobs: jobs(web), Release: failed, Build: &builds.Build{Status: builds.Failed, CreateTime: 4}},
		"failed: the last build failed: no cc": {Release: failed, Build: &builds.Build{Status: builds.Failed, Reason: "no cc", CreateTime: 6}},

		"waiting: no node can run 2 of its 2 instances": {Jobs: jobs(unplaced)},
		"failed: its repository cannot be read: denied": {Repository: &repos.Source{Problem: "denied"}},
	} {
		if got := facts.Standing().String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
