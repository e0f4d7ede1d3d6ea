package job

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/restart"
	"github.com/steppe-project/steppe/model/standing"
)

// answers is an agent without a leader that has a fixed answer for each path.
type answers map[string]any

func (a answers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if v, ok := a[r.URL.Path]; ok {
		json.NewEncoder(w).Encode(v)
		return
	}
	http.NotFound(w, r)
}

func expectOutput(t *testing.T, c *base.Command, args []string, want ...string) (exitCode int) {
	t.Helper()
	var out strings.Builder
	exitCode = c.Run(args, strings.NewReader(""), &out, &out)
	for _, text := range want {
		if !strings.Contains(out.String(), text) {
			t.Errorf("%s lacks %q:\n%s", c.Name, text, &out)
		}
	}
	return exitCode
}

func webVersion(version uint64, image string) *model.Job {
	return &model.Job{
		ID: "web", Namespace: "default", Type: model.JobTypeService, Status: model.JobStatusRunning, Version: version,
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2, Tasks: []*model.Task{{Name: "t", Config: map[string]any{"image": image}}}}},
	}
}

func webInstance(id string, index int, status string, state *model.TaskState) *model.AllocListStub {
	return &model.AllocListStub{
		ID: id, Name: model.AllocName("web", "g", index), Namespace: "default", JobID: "web", TaskGroup: "g",
		DesiredStatus: model.DesiredRun, ClientStatus: status, TaskStates: map[string]*model.TaskState{"t": state},
	}
}

func TestAfterFailedUpdate(t *testing.T) {
	job := webVersion(1, "busybox:nope")
	allocs := []*model.AllocListStub{webInstance("aa", 0, model.ClientRunning, &model.TaskState{State: model.TaskRunning})}
	summary := &model.JobSummary{Summary: map[string]model.TaskGroupSummary{"g": {Running: 1}}}
	failed := &model.Deployment{JobVersion: 1, Status: model.DeploymentFailed, StatusDescription: "no such image"}
	agent := httptest.NewServer(answers{
		"/v1/jobs": []*model.JobListStub{job.Stub(summary, false)}, "/v1/job/web": job,
		"/v1/allocations": allocs, "/v1/job/web/allocations": allocs, "/v1/namespaces": nil,
		"/v1/allocation/aa":      &model.Allocation{ID: "aa", TaskGroup: "g", Job: webVersion(0, "busybox:1")},
		"/v1/job/web/deployment": failed, "/v1/standing/jobs": []standing.JobRow{standing.NewJobRow(job, allocs, summary, failed)},
	})
	defer agent.Close()
	expectOutput(t, PS, []string{"-address", agent.URL}, "busybox:1")
	expectOutput(t, Status, []string{"-address", agent.URL, "-stale"}, "running (deployment failed)", "no such image", "has no leader")
}

func TestRestartNamesFailedInstances(t *testing.T) {
	agent := httptest.NewServer(answers{
		"/v1/job/web": webVersion(0, "busybox:1"), "/v1/job/web/allocations": nil, "/v1/job/web/deployment": nil,
		"/v1/job/web/restart": restart.Plan{
			Allocations: []string{"aa"}, Absent: []string{"web.g[1] on n1 does not run now: failed"}, Operation: &operation.Operation{Status: operation.Done},
		},
	})
	defer agent.Close()
	if code := expectOutput(t, Restart, []string{"-address", agent.URL, "web"}, "does not run now: failed", "not restarted in full"); code == 0 {
		t.Error("job restart exits 0, although it has left an instance out")
	}
}

func TestLocalSocketSpeaksOfThisMachine(t *testing.T) {
	socket := t.TempDir() + "/" + api.LocalSocket
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	agent := &http.Server{Handler: answers{"/v1/allocations": nil, "/v1/jobs": nil}}
	go agent.Serve(l)
	defer agent.Close()
	expectOutput(t, PS, []string{"-address", "unix://" + socket}, "Nothing runs on this machine")
	expectOutput(t, PS, []string{"-address", "unix://" + socket, "web"}, "only this machine was searched")
}
