package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

func TestRuntimes(t *testing.T) {
	type config = map[string]any
	runsc := config{"runtime": "runsc"}
	for _, c := range []struct {
		first, second string
		configs       [2]config
		want          string // "" for no problem
	}{
		{"docker", "exec", [2]config{{"runtime": "runc", "init": true}}, ""},
		{"cri", "exec", [2]config{{"init": false}}, ""},
		{"docker", "cri", [2]config{runsc, runsc}, ""},
		{"docker", "docker", [2]config{runsc}, "different runtimes"},
		{"cri", "cri", [2]config{{"runtime": "${meta.r}"}, {"runtime": "${meta.r}"}}, "not the name of a handler"},
		{"cri", "cri", [2]config{{"ulimit": config{"nofile": "9"}}}, "ulimit is not possible"},
		{"docker", "docker", [2]config{runsc, {"runtime": "runsc", "init": true}}, "init is not possible"},
	} {
		j := model.NewJob("batch")
		j.ID = "j"
		g := model.NewTaskGroup(j)
		g.Name = "g"
		for i, driver := range []string{c.first, c.second} {
			task := model.NewTask(g)
			task.Name, task.Driver, task.Config = fmt.Sprint("t", i), driver, c.configs[i]
			g.Tasks = append(g.Tasks, task)
		}
		j.TaskGroups = []*model.TaskGroup{g}
		j.Canonicalize()
		if got := rules.Problems(j); (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%v: got %v, want %q", c.configs, got, c.want)
		}
	}
}
