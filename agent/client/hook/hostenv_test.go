package hook

import (
	"testing"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/model"
)

func TestIsolatedTasksInheritNoSecret(t *testing.T) {
	for _, c := range []struct {
		driver   string
		inherits bool
	}{{"exec", false}, {"docker", false}, {"raw_exec", true}} {
		env := NewEnv(&Build{
			Alloc: &model.Allocation{}, Node: &model.Node{}, Job: &model.Job{},
			Group: &model.TaskGroup{}, Task: &model.Task{Driver: c.driver},
			Dir: &allocdir.Dir{}, HostEnv: map[string]string{"DB_PASSWORD": "secret", "LC_ALL": "C"},
		})
		if got := env.Replace("${DB_PASSWORD}"); (got == "secret") != c.inherits || env.Replace("${LC_ALL}") != "C" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
