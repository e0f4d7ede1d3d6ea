package standing

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

// instance makes an allocation with one task. The letters are its events.
func instance(index int, desired, client, state, events string) *model.AllocListStub {
	st := &model.TaskState{State: state, Failed: client == model.ClientFailed}
	for _, e := range events {
		st.Events = append(st.Events, map[rune]*model.TaskEvent{
			's': {Type: model.EventStarted}, 'k': {Type: model.EventKilling}, 'r': {Type: model.EventRestarting},
			'0': {Type: model.EventTerminated}, 'd': {Type: model.EventDriverFailure, DisplayMessage: "no such image"},
			'3': {Type: model.EventTerminated, ExitCode: 3, Details: map[string]string{"stderr": "a\nb"}},
			'9': {Type: model.EventTerminated, ExitCode: 137, Signal: 9, Message: "OOM Killed"},
		}[e])
		if e == 's' {
			st.StartedAt = time.Unix(1, 0)
		}
	}
	return &model.AllocListStub{
		Name: model.AllocName("j", "g", index), TaskGroup: "g", NodeName: "n", DesiredStatus: desired, ClientStatus: client,
		TaskStates: map[string]*model.TaskState{"t": st},
	}
}

func TestAllocStanding(t *testing.T) {
	for _, c := range [][5]string{
		{"run", "pending", "pending", "", "pending"},
		{"run", "pending", "pending", "dr", "restarting: no such image"},
		{"run", "running", "pending", "s3r", "restarting: exit code 3, stderr: a | b"},
		{"run", "running", "pending", "s3rsk9", "restarting"},
		{"run", "running", "running", "s3rs", "running"},
		{"run", "complete", "dead", "s3rs0", "complete"},
		{"stop", "complete", "dead", "s0", "complete"},
		{"stop", "complete", "dead", "sk0", "stopped"},
		{"stop", "complete", "dead", "s3r", "stopped"},
		{"evict", "complete", "dead", "", "stopped"},
		{"stop", "failed", "dead", "s3rs9", "failed: exit code 137 (SIGKILL), OOM Killed"},
		{"stop", "lost", "running", "s", "lost: its node n was lost"},
	} {
		if got := OfAlloc(instance(0, c[0], c[1], c[2], c[3])).String(); got != c[4] {
			t.Errorf("%q: %s", c, got)
		}
	}
}

func TestJobStanding(t *testing.T) {
	failed := func(i int) *model.AllocListStub { return instance(i, "run", "failed", "dead", "s3") }
	done := func(i int) *model.AllocListStub { return instance(i, "run", "complete", "dead", "s0") }
	for _, c := range []struct {
		status, want string
		allocs       []*model.AllocListStub
	}{
		{"pending", "pending", nil},
		{"dead", "complete", []*model.AllocListStub{failed(0), done(0), done(1), failed(2)}},
		{"dead", "failed", []*model.AllocListStub{failed(0), done(1)}},
		{"pending", "failed", []*model.AllocListStub{failed(0)}},
		{"pending", "lost", []*model.AllocListStub{instance(0, "stop", "lost", "running", "s")}},
		{"running", "running (1 of 2 failed)", []*model.AllocListStub{failed(0), instance(1, "run", "running", "running", "s")}},
	} {
		for i, a := range c.allocs {
			a.CreateIndex = uint64(i)
		}
		job := &model.Job{Type: model.JobTypeBatch, Status: c.status, TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2}}}
		if got := OfJob(job, c.allocs); got.Word != c.want {
			t.Errorf("%s instead of %s", got, c.want)
		}
		job.Stop = true
		if OfJob(job, c.allocs).Word != Stopped {
			t.Errorf("%s and stopped", c.want)
		}
	}
}

func TestRunningJobNamesItsTrouble(t *testing.T) {
	job := &model.Job{Type: model.JobTypeService, Status: "running", TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2}}}
	allocs := []*model.AllocListStub{instance(0, "run", "running", "running", "s"), instance(1, "run", "running", "running", "s")}
	expect := func(want string) {
		t.Helper()
		if got := OfJob(job, allocs).String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("running")
	for _, state := range allocs[1].TaskStates {
		state.TemplateProblem = "Missing: config/web"
	}
	expect("running (1 of 2 with old values): Missing: config/web")
	allocs[0].FailingCheck = "check fails"
	expect("running (1 of 2 unhealthy): check fails")
}

func TestJobNamesTheVolumeThatItWaitsFor(t *testing.T) {
	job := &model.Job{Type: model.JobTypeService, Status: "running", TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1}}}
	a := instance(0, "run", "pending", "pending", "")
	for _, state := range a.TaskStates {
		state.Events = []*model.TaskEvent{{Type: model.EventTaskSetup, DisplayMessage: model.WaitingForVolume + ` "data": it is on node m3`}}
	}
	const want = `running (1 of 1 waiting): Waiting for volume "data": it is on node m3`
	if got := OfJob(job, []*model.AllocListStub{a}).String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNodeStanding(t *testing.T) {
	const ready = model.NodeStatusReady
	broken := &model.DriverInfo{Detected: true, HealthDescription: "no cgroups"}
	for want, n := range map[string]*model.Node{
		"ready":                                  {Status: ready},
		"down: no heartbeat":                     {Status: model.NodeStatusDown, StatusDescription: "no heartbeat"},
		"draining":                               {Status: ready, DrainStrategy: &model.DrainStrategy{}, SchedulingEligibility: model.NodeIneligible},
		"ineligible":                             {Status: ready, SchedulingEligibility: model.NodeIneligible},
		"ready (disk full): / is full":           {Status: ready, Attributes: map[string]string{model.AttrDiskProblem: "/ is full"}},
		"ready: Driver docker, exec: no cgroups": {Status: ready, Drivers: map[string]*model.DriverInfo{"exec": broken, "docker": broken}},
	} {
		if got := OfNode(n).String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestAReplicaAloneIsNotRunning(t *testing.T) {
	job := &model.Job{Type: model.JobTypeService, Status: model.JobStatusRunning, TaskGroups: []*model.TaskGroup{{Name: "db", Count: 2}}}
	member := func(name, status string, spare bool) *model.AllocListStub {
		return &model.AllocListStub{ID: name, Name: name, TaskGroup: "db", DesiredStatus: model.DesiredRun, ClientStatus: status, Spare: spare}
	}
	for losesReplica, want := range map[bool]string{true: "running (1 of 2 lost)", false: "lost"} {
		allocs := []*model.AllocListStub{member("db.db[0]", model.ClientLost, losesReplica), member("db.db[1]", model.ClientRunning, !losesReplica)}
		if got := OfJob(job, allocs).Word; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
