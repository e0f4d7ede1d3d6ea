package tenancy

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestRulesForPods(t *testing.T) {
	runsc := &model.Task{Name: "t", Driver: "docker", Config: map[string]any{"runtime": "runsc"}}
	plain, pod := &model.Task{Name: "t", Driver: "docker"}, &model.Task{Name: "t", Driver: "cri"}
	for _, c := range []struct {
		rules   Capabilities
		task    *model.Task
		allowed bool
	}{
		{Capabilities{DisabledTaskDrivers: []string{"cri"}}, plain, true},
		{Capabilities{DisabledTaskDrivers: []string{"cri"}}, pod, false},
		{Capabilities{DisabledTaskDrivers: []string{"cri"}}, runsc, false},
		{Capabilities{EnabledTaskDrivers: []string{"cri"}}, plain, false},
		{Capabilities{EnabledTaskDrivers: []string{"cri"}}, pod, true},
		{Capabilities{EnabledTaskDrivers: []string{"cri"}}, runsc, true},
		{Capabilities{EnabledTaskDrivers: []string{"docker"}}, runsc, false},
		{Capabilities{DisabledTaskDrivers: []string{"docker"}}, runsc, true},
		{Capabilities{NoRoot: true}, pod, false},
		{Capabilities{UserNamespaces: true}, plain, true},
		{Capabilities{UserNamespaces: true}, pod, false},
		{Capabilities{UserNamespaces: true}, runsc, false},
	} {
		n := &Namespace{Name: "n", Capabilities: &c.rules}
		job := &model.Job{Confined: true, TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{c.task}}}}
		if err, broken := n.Admits(job), n.Violations(job); (err == nil && len(broken) == 0) != c.allowed {
			t.Errorf("%+v with the driver %s and %v: %v, %q", c.rules, c.task.Driver, c.task.Config, err, broken)
		}
	}
}
