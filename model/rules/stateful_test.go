package rules_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

// Invalid stateful blocks are rejected with the attribute's name and a hint. The migrate and disconnect blocks are
// checked too.
func TestStatefulAndLeaving(t *testing.T) {
	ordered := &model.StatefulConfig{Ordered: true}
	for _, c := range []struct {
		name, kind string
		change     func(g *model.TaskGroup)
		want       string // "" for nothing
	}{
		{"ordered", "service", func(g *model.TaskGroup) { g.Stateful = ordered }, ""},
		{"partition beyond count", "service", func(g *model.TaskGroup) { g.Stateful = &model.StatefulConfig{Partition: 9} }, ""},
		{"several at a time", "service", func(g *model.TaskGroup) { g.Stateful = &model.StatefulConfig{}; g.Update.MaxParallel = 2 }, ""},
		{"batch", "batch", func(g *model.TaskGroup) { g.Stateful, g.Update = ordered, nil }, `job.group["g"].stateful: a batch job has no stateful groups`},
		{"partition", "service", func(g *model.TaskGroup) { g.Stateful = &model.StatefulConfig{Partition: -1} },
			`job.group["g"].stateful.partition: must not be negative, but is -1`},
		{"canary", "service", func(g *model.TaskGroup) { g.Stateful, g.Update.Canary = ordered, 1 },
			`job.group["g"].update.canary: a stateful group has no canaries`},
		{"all at once", "service", func(g *model.TaskGroup) { g.Stateful, g.Update.MaxParallel = ordered, 0 },
			`job.group["g"].update.max_parallel: max_parallel = 0 would replace all`},
		{"two in order", "service", func(g *model.TaskGroup) { g.Stateful, g.Update.MaxParallel = ordered, 2 },
			`job.group["g"].update.max_parallel: max_parallel = 2 cannot be had of an ordered stateful group`},
		{"none leaves", "service", func(g *model.TaskGroup) { g.Migrate.MaxParallel = 0 }, `job.group["g"].migrate.max_parallel: must be at least 1, but is 0`},
		{"both forms of stopping", "service", func(g *model.TaskGroup) {
			g.StopAfterClientDisconnect, g.Disconnect = time.Minute, model.NewDisconnectStrategy()
			g.Disconnect.StopOnClientAfter = time.Minute
		}, `job.group["g"].stop_after_client_disconnect: disconnect has stop_on_client_after: only one of them`},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := model.NewJob(c.kind)
			j.ID = "db"
			g := model.NewTaskGroup(j)
			g.Name, g.Count = "g", 2
			if c.kind == "service" {
				g.Update = model.NewUpdateStrategy()
			}
			task := model.NewTask(g)
			task.Name, task.Driver = "t", "exec"
			g.Tasks, j.TaskGroups = []*model.Task{task}, []*model.TaskGroup{g}
			c.change(g)
			j.Canonicalize()
			var got []string
			for _, p := range rules.Problems(j) {
				got = append(got, p.String())
			}
			text := strings.Join(got, "\n")
			if len(got) > 1 || (c.want == "") != (text == "") || !strings.HasPrefix(text, c.want) {
				t.Errorf("got %q, want %q", text, c.want)
			}
			if g.Stateful != nil && g.Disconnect.StopOnClientAfter != model.DefaultStateful {
				t.Errorf("its node stops it after %s", g.Disconnect.StopOnClientAfter)
			}
		})
	}
}

// A partition that excludes all instances from updates is valid, but causes a warning.
func TestPartitionThatSparesAll(t *testing.T) {
	for partition, want := range map[int]int{0: 0, 1: 0, 2: 1, 9: 1} {
		j := &model.Job{TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2, Stateful: &model.StatefulConfig{Partition: partition}}}}
		if got := rules.Warnings(j); len(got) != want {
			t.Errorf("partition %d: %q", partition, got)
		}
	}
}

// There is a warning if stopping an instance may take longer than its replacement's healthy_deadline.
func TestLongEnds(t *testing.T) {
	for delay, want := range map[time.Duration]int{0: 0, 4 * time.Minute: 0, 5 * time.Minute: 1} {
		j := model.NewJob(model.JobTypeService)
		g := model.NewTaskGroup(j)
		g.Name = "g"
		g.Count = 1
		g.Update = model.NewUpdateStrategy()
		task := model.NewTask(g)
		task.ShutdownDelay = delay
		g.Tasks, j.TaskGroups = append(g.Tasks, task), append(j.TaskGroups, g)
		if got := rules.Warnings(j); len(got) != want {
			t.Errorf("shutdown_delay %s: %q", delay, got)
		}
	}
}

// Setting attempts together with unlimited is rejected, except for the default of one that a batch job has.
func TestRescheduleIsClear(t *testing.T) {
	for _, c := range []struct {
		kind     string
		attempts int
		wrong    bool
	}{{"service", 0, false}, {"service", 3, true}, {"batch", 1, false}, {"batch", 3, true}} {
		j := &model.Job{Type: c.kind,
			TaskGroups: []*model.TaskGroup{{Name: "g", ReschedulePolicy: &model.ReschedulePolicy{Unlimited: true, Attempts: c.attempts}}}}
		found := false
		for _, p := range rules.Problems(j) {
			found = found || strings.Contains(p.Message, "exclude each other")
		}
		if found != c.wrong {
			t.Errorf("%s with %d attempts: refused %t", c.kind, c.attempts, found)
		}
	}
}
