package query

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func TestStandingOf(t *testing.T) {
	job := &model.Job{
		Namespace: "default", ID: "web", Type: model.JobTypeService, Status: model.JobStatusRunning, CreateIndex: 5, JobModifyIndex: 7,
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2}},
	}
	purged := &model.Job{Namespace: "default", ID: "web", CreateIndex: 1}
	alloc := func(of *model.Job, index int, status string) *model.Allocation {
		name := model.AllocName("web", "g", index)
		return &model.Allocation{
			ID: name, Name: name, Namespace: "default", JobID: "web", Job: of, TaskGroup: "g", ModifyIndex: uint64(8 + index),
			DesiredStatus: model.DesiredRun, ClientStatus: status, ClientDescription: "broken",
		}
	}
	failedDeployment := func(jobModifyIndex uint64) *model.Deployment {
		return &model.Deployment{ID: "d", ModifyIndex: 9, Namespace: "default", JobID: "web", JobSpecModifyIndex: jobModifyIndex,
			Status: model.DeploymentFailed, StatusDescription: "late"}
	}
	for _, c := range []struct {
		name string
		row  any
		want string
	}{
		{"all run", alloc(job, 1, model.ClientRunning), "running"},
		{"one has failed", alloc(job, 1, model.ClientFailed), "running (1 of 2 failed): broken"},
		{"one of a purged job has failed", alloc(purged, 1, model.ClientFailed), "running"},
		{"the deployment has failed", failedDeployment(7), "running (deployment failed): version 0: late"},
		{"that of an earlier version has failed", failedDeployment(5), "running"},
	} {
		txn := state.New().Begin(10)
		txn.Put(job)
		txn.Put(alloc(job, 0, model.ClientRunning))
		txn.Put(c.row)
		if got, index := standingOf(&txn.Snapshot, job); got.String() != c.want || index != 9 {
			t.Errorf("%s: %q at index %d, want %q", c.name, got, index, c.want)
		}
	}
}

func TestCurrentAllocs(t *testing.T) {
	job := &model.Job{Namespace: "default", ID: "web", TaskGroups: []*model.TaskGroup{{Name: "g", Count: 4}}}
	txn := state.New().Begin(10)
	txn.Put(job)
	want := map[*model.Allocation]bool{}
	for i, c := range []struct {
		instance int
		status   string
		current  bool
	}{
		{0, model.ClientFailed, false}, {0, model.ClientRunning, true}, {1, model.ClientFailed, true},
		{2, model.ClientComplete, false}, {3, model.ClientLost, true}, {4, model.ClientFailed, false},
	} {
		a := &model.Allocation{
			ID: fmt.Sprint(i), Name: model.AllocName("web", "g", c.instance), Namespace: "default", JobID: "web", Job: job, TaskGroup: "g",
			CreateIndex: uint64(1 + i), DesiredStatus: model.DesiredRun, ClientStatus: c.status,
		}
		txn.Put(a)
		want[a] = c.current
	}
	current := currentAllocs(&txn.Snapshot)
	for a, is := range want {
		if current(a) != is {
			t.Errorf("%s, %s: current is %t", a.Name, a.ClientStatus, !is)
		}
	}
}
