package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// TestTaskSocket asks secrets/api.sock and the Kubernetes API from inside tasks whose directories have long paths.
func TestTaskSocket(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s, a := single(t)
	program := buildGuest(t, "caller")
	must(0, WriteImage(program+".tar", "localhost/caller:1", program))
	commands := map[string]string{"raw_exec": program}
	if os.Geteuid() == 0 {
		commands["docker"] = "caller"
		s.Await("the image is loaded", Patience, func() error { _, err := a.CLI("image", "load", program+".tar"); return err })
	}
	s.Await("the feature level", Patience, func() error { _, err := a.CLI("operator", "feature", "activate"); return err })
	for driver, command := range commands {
		job := s.Script(driver, model.JobTypeService, driver, 1, "")
		task := job.TaskGroups[0].Tasks[0]
		task.Name = strings.Repeat("t", 60)
		task.Identity = &model.WorkloadIdentity{Env: true, Kubernetes: true}
		task.Resources.MemoryMB = 64
		task.Config = map[string]any{"command": command}
		if driver == "docker" {
			task.User = "1234"
			task.Config["image"] = "localhost/caller:1"
			task.Config["network_mode"] = "none"
		}
		a.Register(job)
	}
	token := ""
	answers := func(when string, jobs int) {
		t.Helper()
		want := fmt.Sprintf("200 403 401\n200 403 401\n%d 403 401\n404 404 401\n%[1]d 401\n", jobs)
		for job, command := range commands {
			s.Await(job+" is answered "+when, Patience, func() error {
				out, err := a.CLI("alloc", "exec", "-token="+token, "-job", job, command, "/v1/status/leader", "/v1/services", "/v1/jobs", "/ui/",
					"/api/v1/namespaces/OWN/pods")
				if !strings.Contains(out, want) {
					return fmt.Errorf("%v: %s", err, out)
				}
				return nil
			})
		}
	}
	answers("without access control", 200)
	token = must(a.API.ACL().Bootstrap(t.Context(), "", true)).SecretID
	a.Signal(syscall.SIGKILL)
	a.Start()
	answers("after the agent's restart", 403)
	for job := range commands {
		if out, err := a.CLI("job", "stop", "-token="+token, job); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
	s.Await("the sockets are gone", Patience, func() error {
		if left, _ := filepath.Glob(a.DataDir + "/alloc/*/*/secrets/*"); len(left) > 0 {
			return fmt.Errorf("left: %v", left)
		}
		return nil
	})
}
