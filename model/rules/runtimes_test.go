package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/rules"
)

func TestRuntimes(t *testing.T) {
	type config = map[string]any
	runsc := config{"runtime": "runsc"}
	for _, c := range []struct {
		first, second string
		configs       [2]config
		want          string // "" for no problem
		inPod         bool
	}{
		{"docker", "exec", [2]config{{"runtime": "runc", "init": true}}, "", false},
		{"cri", "exec", [2]config{{"init": false}}, "", true},
		{"docker", "cri", [2]config{runsc, runsc}, "", true},
		{"docker", "docker", [2]config{runsc}, "different runtimes", true},
		{"cri", "cri", [2]config{{"runtime": "${meta.r}"}, {"runtime": "${meta.r}"}}, "not the name of a handler", true},
		{"cri", "cri", [2]config{{"ulimit": config{"nofile": "9"}}}, "ulimit is not possible", true},
		{"docker", "docker", [2]config{runsc, {"runtime": "runsc", "init": true}}, "init is not possible", true},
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
		if level := j.FeatureLevel(); (level == feature.Runtimes) != c.inPod {
			t.Errorf("%v needs the level %d", c.configs, level)
		}
	}
}
