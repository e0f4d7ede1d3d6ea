package verdict_test

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

var now = time.Now()

func ago(d time.Duration) int64 { return now.Add(-d).UnixNano() }

// storeOf returns a state that has the rows that are not nil.
func storeOf(rows ...any) *state.Store {
	store := state.New()
	x := store.Begin(1)
	_ = x.Do(func() error {
		for _, row := range slices.DeleteFunc(rows, func(row any) bool { return row == nil }) {
			x.Put(row)
		}
		return nil
	})
	x.Publish()
	return store
}

func newNode(name string) *model.Node {
	return &model.Node{ID: name, Name: name, Status: model.NodeStatusReady}
}

func newService(id string) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.ID, job.Name, job.Status = id, id, model.JobStatusRunning
	g := model.NewTaskGroup(job)
	g.Name, g.Count, g.Services = "g", 1, []*model.Service{{Name: id}}
	task := model.NewTask(g)
	task.Name = "t"
	g.Tasks, job.TaskGroups = append(g.Tasks, task), append(job.TaskGroups, g)
	return job
}

// newInstance returns one that has served for an hour.
func newInstance(job *model.Job, id, node string) *model.Allocation {
	return &model.Allocation{
		ID: id, Namespace: job.Namespace, JobID: job.ID, Job: job, TaskGroup: "g", Name: model.AllocName(job.ID, "g", 0), NodeID: node, NodeName: node,
		DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning, CreateTime: ago(time.Hour), ModifyTime: ago(0),
		TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning, StartedAt: now.Add(-time.Hour)}},
		Services:   []*model.AllocService{{ID: id, Name: job.ID, Status: model.CheckPassing}},
	}
}
