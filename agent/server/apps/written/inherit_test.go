package written

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func jobWith(id string, count int) *model.Job {
	group := &model.TaskGroup{Name: "db", Count: count, Tasks: []*model.Task{{Name: "db"}}}
	return &model.Job{Namespace: "team", ID: id, Type: model.JobTypeService, CreateIndex: 3, JobModifyIndex: 3, TaskGroups: []*model.TaskGroup{group}}
}

func instance(job *model.Job, id, previous, status string, started bool, volumes ...string) *model.Allocation {
	task := &model.TaskState{State: model.TaskRunning, AnonymousVolumes: volumes}
	if started {
		task.StartedAt = time.Unix(1, 0)
	}
	return &model.Allocation{
		ID: id, Namespace: "team", JobID: job.ID, Job: job, TaskGroup: "db", Name: job.ID + ".db[0]", PreviousAllocation: previous,
		DesiredStatus: model.DesiredRun, ClientStatus: status, TaskStates: map[string]*model.TaskState{"db": task},
	}
}

func storeWith(rows ...any) *state.Snapshot {
	store := state.New()
	x := store.Begin(10)
	for _, row := range rows {
		x.Put(row)
		if job, ok := row.(*model.Job); ok {
			x.PutVersion(job)
		}
	}
	x.Publish()
	return store.Snapshot()
}

func TestTheLineEndsWithTheLastInstanceThatHadTheData(t *testing.T) {
	job := jobWith("shop", 1)
	next := instance(job, "next", "stopped before its start", model.ClientPending, false)
	snap := storeWith(job, next,
		instance(job, "stopped before its start", "wrong image", model.ClientComplete, false, "/data"),
		instance(job, "wrong image", "holder", model.ClientFailed, true),
		instance(job, "holder", "older", model.ClientComplete, true, "/data"),
		instance(job, "older", "", model.ClientComplete, true, "/data"))
	line, isWhole := predecessors(snap, next, []string{"/data"})
	got := seq.Map(line, func(a *model.Allocation) string { return a.ID })
	if want := []string{"stopped before its start", "wrong image", "holder"}; !isWhole || !slices.Equal(got, want) {
		t.Errorf("got %q, whole %v", got, isWhole)
	}
}

func TestVolumesAreAwaitedUntilTheirInstanceRunsAgain(t *testing.T) {
	stopped, again, zero := jobWith("stopped", 1), jobWith("again", 1), jobWith("zero", 0)
	snap := storeWith(stopped, again, zero, instance(again, "new", "", model.ClientRunning, true, "/data"))
	for name, want := range map[string]bool{
		"stopped.db[0]": false, "zero.db[0]": false, "deleted.db[0]": false, "again.db[0]": true, "stopped.db[1]": true, "stopped.gone[0]": true,
	} {
		id, _, _ := strings.Cut(name, ".")
		if got := isSuperseded(snap, msg.KeptLayer{Namespace: "team", JobID: id, JobIndex: 3, Instance: name, AllocID: "old"}, "n"); got != want {
			t.Errorf("%s: superseded is %v", name, got)
		}
	}
}

// The job was created at 20 and came out of the trash at 90. It has no release, and its first versions are forgotten.
func TestANamesakeGetsNoFilesWithoutProof(t *testing.T) {
	store := state.New()
	x := store.Begin(90)
	x.Put(&model.Job{Namespace: "team", ID: "shop", CreateIndex: 90, JobModifyIndex: 90, Version: 8})
	x.PutVersion(&model.Job{Namespace: "team", ID: "shop", CreateIndex: 90, JobModifyIndex: 70, Version: 7})
	x.Publish()
	own, earlier := &apps.Layer{JobID: "shop", JobIndex: 20, VersionIndex: 70}, &apps.Layer{JobID: "shop", JobIndex: 5, VersionIndex: 6}
	if !belongs(store.Snapshot(), "team", own) || belongs(store.Snapshot(), "team", earlier) {
		t.Error("the job lacks its own files, or gets those of an earlier job of its name")
	}
}
