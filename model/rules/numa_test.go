package rules_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

// Invalid NUMA settings are rejected with the attribute's name.
func TestMemoryNodes(t *testing.T) {
	for _, c := range []struct {
		cores int
		numa  model.NUMAResource
		want  string // "" for nothing
	}{
		{4, model.NUMAResource{}, ""},
		{4, model.NUMAResource{Affinity: "none"}, ""},
		{4, model.NUMAResource{Affinity: "prefer"}, ""},
		{4, model.NUMAResource{Affinity: "require"}, ""},
		{4, model.NUMAResource{Affinity: "must"}, `.affinity: "must" is not a valid value (one of: none, prefer, require)`},
		{0, model.NUMAResource{Affinity: "require"}, `: the task reserves no cores that could be of one memory node`},
		{4, model.NUMAResource{Affinity: "require", Devices: []string{"gpu"}}, `.devices: devices is not supported by this version`},
	} {
		j := model.NewJob("batch")
		j.ID = "train"
		g := model.NewTaskGroup(j)
		g.Name = "g"
		task := model.NewTask(g)
		task.Name = "t"
		task.Driver = "exec"
		task.Resources = &model.Resources{Cores: c.cores, CPU: 100, MemoryMB: 100, NUMA: &c.numa}
		if c.cores > 0 {
			task.Resources.CPU = 0
		}
		g.Tasks, j.TaskGroups = []*model.Task{task}, []*model.TaskGroup{g}
		j.Canonicalize()
		var got []string
		for _, p := range rules.Problems(j) {
			got = append(got, p.String())
		}
		text, want := strings.Join(got, "\n"), c.want
		if want != "" {
			want = `job.group["g"].task["t"].resources.numa` + want
		}
		if len(got) > 1 || (want == "") != (text == "") || !strings.HasPrefix(text, want) {
			t.Errorf("%+v: got %q, want %q", c.numa, text, want)
		}
	}
}
