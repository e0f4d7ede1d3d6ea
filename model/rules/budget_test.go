package rules_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

// A job's budget applies to its groups, is checked once, and is rejected where it is not supported.
func TestBudgets(t *testing.T) {
	for _, c := range []struct {
		name, kind string
		change     func(j *model.Job)
		want       string // "" for nothing
		warnings   int
	}{
		{"of the job", "service", func(j *model.Job) { j.DisruptionBudget = &model.Budget{MaxUnavailable: "1"} }, "", 0},
		{"of a group", "service", func(j *model.Job) {
			j.DisruptionBudget = &model.Budget{MaxUnavailable: "1"}
			j.TaskGroups[0].DisruptionBudget = &model.Budget{MinAvailable: "3"}
		}, "", 1},
		{"told once", "service", func(j *model.Job) { j.DisruptionBudget = &model.Budget{MaxUnavailable: "x"} },
			`job.disruption_budget.max_unavailable: "x" is not an amount`, 0},
		{"batch", "batch", func(j *model.Job) { j.DisruptionBudget = &model.Budget{MaxUnavailable: "1"} },
			`job.disruption_budget: a batch job has no disruption budget`, 0},
		{"gang", "service", func(j *model.Job) {
			j.TaskGroups[1].Gang, j.TaskGroups[1].DisruptionBudget = &model.GangConfig{}, &model.Budget{MaxUnavailable: "1"}
		}, `job.group["b"].disruption_budget: a gang leaves as a whole`, 0},
	} {
		j := model.NewJob(c.kind)
		j.ID = "web"
		for _, name := range []string{"a", "b"} {
			g := model.NewTaskGroup(j)
			g.Name, g.Count = name, 3
			task := model.NewTask(g)
			task.Name, task.Driver = "t", "exec"
			g.Tasks = []*model.Task{task}
			j.TaskGroups = append(j.TaskGroups, g)
		}
		c.change(j)
		j.Canonicalize()
		var got []string
		for _, p := range rules.Problems(j) {
			got = append(got, p.String())
		}
		if text := strings.Join(got, "\n"); len(got) > 1 || (c.want == "") != (text == "") || !strings.HasPrefix(text, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, text, c.want)
		}
		if n := len(rules.Warnings(j)); n != c.warnings {
			t.Errorf("%s: %d warnings, want %d", c.name, n, c.warnings)
		}
	}
}
