package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

func TestRegions(t *testing.T) {
	for want, change := range map[string]func(*model.Multiregion, *model.Service){
		"":                     func(*model.Multiregion, *model.Service) {},
		"needs regions":        func(m *model.Multiregion, _ *model.Service) { m.Regions = nil },
		"named twice":          func(m *model.Multiregion, _ *model.Service) { m.Regions[1].Name = "eu" },
		"cannot be negative":   func(m *model.Multiregion, _ *model.Service) { m.Regions[0].Count = -1 },
		"not a valid value":    func(m *model.Multiregion, _ *model.Service) { m.Strategy.OnFailure = "fail-all" },
		"is empty":             func(_ *model.Multiregion, s *model.Service) { s.Failover = []string{""} },
		"only published ports": func(_ *model.Multiregion, s *model.Service) { s.Address = "192.0.2.1" },
		"one virtual address":  func(_ *model.Multiregion, s *model.Service) { s.Headless = true },
	} {
		j := spreadJob()
		change(j.Multiregion, j.TaskGroups[0].Services[0])
		if got := fmt.Sprint(rules.Problems(j)); !strings.Contains(got, want) || want == "" && got != "[]" {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}

func spreadJob() *model.Job {
	j := model.NewJob("service")
	j.ID, j.Meta = "j", map[string]string{"a": "job", "b": "job"}
	j.Multiregion = &model.Multiregion{Regions: []*model.MultiregionRegion{
		{Name: "eu"}, {Name: "us", Count: 5, Datacenters: []string{"us-1"}, NodePool: "big", Meta: map[string]string{"b": "us"}},
	}}
	for i, name := range []string{"free", "fixed"} {
		g := model.NewTaskGroup(j)
		task := model.NewTask(g)
		task.Name, task.Driver = "t", "exec"
		g.Name, g.Count, g.Tasks = name, 2*i, []*model.Task{task}
		g.Networks = []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "http"}}}}
		g.Services = []*model.Service{{Name: name, PortLabel: "http", Failover: []string{"us"}}}
		j.TaskGroups = append(j.TaskGroups, g)
	}
	j.Canonicalize()
	return j
}

func TestLocalize(t *testing.T) {
	j := spreadJob()
	j.Localize("us", 7)
	got := fmt.Sprintln(j.Region, j.Rollout(), j.Datacenters, j.NodePool, j.Meta, j.Counts())
	if want := "us 7 [us-1] big map[a:job b:us] map[fixed:2 free:5]\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}

func TestFailoverNeedsAForwardedPort(t *testing.T) {
	j := spreadJob()
	task := j.TaskGroups[0].Tasks[0]
	task.Driver, task.Config = "docker", map[string]any{"image": "nginx"}
	if got := fmt.Sprint(rules.Problems(j)); !strings.Contains(got, `add ports = ["http"]`) {
		t.Errorf("without ports: %s", got)
	}
	task.Config["ports"] = []any{"http"}
	if got := rules.Problems(j); len(got) > 0 {
		t.Errorf("with ports: %s", got)
	}
}
