package verdict_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/listening"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/readiness"
)

type instance struct {
	*model.Allocation
	node *model.Node
}

func (i instance) check(status string, c model.CheckState) {
	c.Name, c.Since, c.Unmet = "alive", ago(time.Minute), !c.Ignored && c.Status != model.CheckPassing
	i.Services[0].Status, i.Services[0].Checks = status, []*model.CheckState{&c}
}

var instanceStates = map[string]struct {
	change func(instance)
	level  verdict.Level
	code   verdict.Code
	cause  string
}{
	"it serves":           {func(instance) {}, verdict.Steady, "", ""},
	"its check passes":    {func(i instance) { i.check(model.CheckPassing, model.CheckState{Status: model.CheckPassing}) }, verdict.Steady, "", ""},
	"it has just started": {func(i instance) { i.TaskStates["t"].StartedAt = now.Add(-time.Second) }, verdict.Passing, verdict.Unproven, "min_healthy_time"},
	"an ignored check fails": {
		func(i instance) {
			i.check(model.CheckCritical, model.CheckState{Status: model.CheckCritical, Ignored: true})
		}, verdict.Steady, "", "",
	},
	"its check fails": {
		func(i instance) {
			i.check(model.CheckCritical, model.CheckState{Status: model.CheckCritical, Output: "status 500"})
		},
		verdict.Listening, verdict.CheckFails, "status 500",
	},
	"its check has no result": {
		func(i instance) { i.check(model.CheckPending, model.CheckState{Status: model.CheckPending}) }, verdict.Listening, verdict.CheckPending, "alive",
	},
	"its port is closed": {func(i instance) { i.Services[0].Status = model.CheckPending }, verdict.Started, verdict.PortClosed, "not ready"},
	"its script passes, and its port is closed": {
		func(i instance) { i.check(model.CheckPending, model.CheckState{Status: model.CheckPassing}) }, verdict.Started, verdict.PortClosed, "not ready",
	},
	"its route's port has never opened": {
		func(i instance) {
			i.Services[0].Checks = []*model.CheckState{{Name: listening.PortCheck, Status: model.CheckCritical, Ignored: true}}
		},
		verdict.Started, verdict.PortClosed, "not ready",
	},
	"its start hook runs":        {func(i instance) { i.TaskStates["t"].Warming = true }, verdict.Started, verdict.Warming, "post_start"},
	"its services are withdrawn": {func(i instance) { i.Services = nil }, verdict.Started, verdict.Unregistered, "not registered"},
	"it pulls its image": {
		func(i instance) {
			i.ClientStatus, i.TaskStates["t"] = model.ClientPending, &model.TaskState{State: model.TaskPending}
		},
		verdict.Placed, verdict.NotStarted, "",
	},
	"it waits to restart": {func(i instance) { i.TaskStates["t"].State = model.TaskPending }, verdict.Placed, verdict.Restarting, ""},
	"it rests until it repeats": {
		func(i instance) {
			i.TaskStates["t"].State = model.TaskPending
			i.TaskStates["t"].Events = []*model.TaskEvent{{Type: model.EventTerminated}, {Type: model.EventRestarting, RestartReason: model.ReasonRepeats}}
		},
		verdict.Steady, "", "",
	},
	"it has failed":    {func(i instance) { i.ClientStatus = model.ClientFailed }, verdict.Absent, verdict.Ended, "failed"},
	"its node is down": {func(i instance) { i.node.Status = model.NodeStatusDown }, verdict.Absent, verdict.NodeDown, "n1 is down"},
	"it is unknown":    {func(i instance) { i.ClientStatus = model.ClientUnknown }, verdict.Absent, verdict.NodeDown, "n1 is down"},
}

func dependentOn(job *model.Job) *model.Job {
	dependent := newService("dependent")
	dependent.TaskGroups[0].DependsOn = []*model.Dependency{{Job: job.ID, Condition: model.ConditionHealthy}}
	return dependent
}

func TestAllAgreeOnWhatServes(t *testing.T) {
	for name, want := range instanceStates {
		t.Run(name, func(t *testing.T) {
			job := newService("web")
			i, old := instance{newInstance(job, "new", "n1"), newNode("n1")}, newInstance(job, "old", "n2")
			want.change(i)
			snap := storeOf(job, i.node, i.Allocation).Snapshot()

			got := verdict.Instance(snap, i.Allocation, now)
			if got.Level != want.level || got.Code != want.code || !strings.Contains(got.Cause(), want.cause) {
				t.Fatalf("it has level %d and code %q, because %s", got.Level, got.Code, got.Cause())
			}
			serves := got.Reaches(verdict.Passing)
			if f := verdict.Job(snap, job, verdict.Passing, "", now); serves != (f.Code == "") {
				t.Errorf("node lost finds %q", f)
			}
			if f := verdict.Outage(snap, job, now); serves != (f.Code == "") {
				t.Errorf("app status -check finds %q", f)
			}
			if f := verdict.Replacement(snap, old, now); serves != (f.Code == "") {
				t.Errorf("a drain finds %q", f)
			}
			// Statuses and the scheduler read only reports. They learn of a lost node when its instances are marked.
			if got.Code == verdict.Unregistered || i.node.Status == model.NodeStatusDown {
				return
			}
			row := standing.NewJobRow(job, []*model.AllocListStub{verdict.Stub(snap, i.Allocation, false, true)}, nil, nil)
			if serves != (row.Standing.Word == "running") || strings.Contains(row.Standing.Word, "unhealthy") != (got.Code == verdict.CheckFails) {
				t.Errorf("the job's status is %s", row.Standing)
			}
			if status := (standing.AppFacts{Jobs: []standing.JobRow{row}}).Standing(); serves != (status.Word == "running") {
				t.Errorf("the app's status is %s", status)
			}
			if waits := readiness.WaitingGroups(&fleet.Basis{Snapshot: snap}, dependentOn(job), now); got.Reaches(verdict.Steady) != (waits == nil) {
				t.Errorf("a dependent waits for %+v", waits["g"])
			}
		})
	}
}

func TestPairServesWhileItsPrimaryDoes(t *testing.T) {
	job := newService("db")
	job.Meta, job.TaskGroups[0].Count = map[string]string{apps.MetaDatabase: "postgres"}, 2
	job.TaskGroups[0].Tasks[0].Env = map[string]string{replica.Env: "1"}
	pair := &replica.Pair{Namespace: job.Namespace, Name: job.ID, Primary: replica.Member{VolumeID: "primary"}, Replica: replica.Member{VolumeID: "replica"}}
	for volume, serves := range map[string]bool{"primary": true, "replica": false} {
		only := newInstance(job, "only", "n1")
		only.Volumes = []*model.VolumeClaim{{ID: volume}}
		snap := storeOf(job, pair, newNode("n1"), only).Snapshot()
		if f := verdict.Job(snap, job, verdict.Steady, "", now); serves != (f.Code == "") {
			t.Errorf("with only its %s, the verdict is %q", volume, f)
		}
		if waits := readiness.WaitingGroups(&fleet.Basis{Snapshot: snap}, dependentOn(job), now); serves != (waits == nil) {
			t.Errorf("with only its %s, a cron run waits for %+v", volume, waits["g"])
		}
	}
}
