package verdict_test

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

func TestReturns(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*model.Job, *model.Allocation)
		want   bool
	}{
		"restarted":      {func(*model.Job, *model.Allocation) {}, true},
		"replaced":       {func(_ *model.Job, a *model.Allocation) { a.DesiredStatus = model.DesiredStop }, true},
		"crashed":        {func(_ *model.Job, a *model.Allocation) { a.TaskStates["t"].State = model.TaskPending }, false},
		"job stopped":    {func(j *model.Job, _ *model.Allocation) { j.Stop = true }, false},
		"scaled to zero": {func(j *model.Job, _ *model.Allocation) { j.TaskGroups[0].Count = 0 }, false},
	} {
		job := newService("web")
		a := newInstance(job, "a", "n")
		c.change(job, a)
		withdrawn := &model.ServiceRegistration{Namespace: job.Namespace, JobID: job.ID, AllocID: a.ID}
		if got := verdict.Returns(storeOf(job, a).Snapshot(), withdrawn); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestReturnsAfterACrashOfAWatchedRelease(t *testing.T) {
	for watched, want := range map[string]bool{"web": true, "worker": false} {
		job := newService("web")
		a := newInstance(job, "a", "n")
		a.TaskStates["t"].State = model.TaskPending
		release := &apps.Record{Release: apps.Release{Namespace: job.Namespace, App: "web", Number: 2}, Work: &apps.Work{Watched: []string{watched}}}
		release.WatchedUntil, release.Bytes = ago(0), 1
		withdrawn := &model.ServiceRegistration{Namespace: job.Namespace, JobID: job.ID, AllocID: a.ID}
		if got := verdict.Returns(storeOf(job, a, release).Snapshot(), withdrawn); got != want {
			t.Errorf("while %s is watched: got %v", watched, got)
		}
	}
}
