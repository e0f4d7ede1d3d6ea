package faults

import (
	"fmt"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// TestPowerFails: a server and two clients lose their power and boot again. What ran is
// started again where it was, and db before api before web, though they are on different
// machines.
func TestPowerFails(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Namespaces)
	server := s.Agent("s1", serverOnly)
	clients := []*Agent{s.Agent("c1", clientOf(server)), s.Agent("c2", clientOf(server))}
	start := func() {
		for _, a := range append([]*Agent{server}, clients...) {
			a.Start()
		}
		s.Await("all nodes are ready", Patience, func() error { return server.Nodes(2) })
	}
	start()
	names := []string{"db", "api", "web"}
	for i, name := range names {
		job := s.Script(name, model.JobTypeService, "raw_exec", 1, Forever)
		job.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: clients[i%2].Name}}
		job.TaskGroups[0].Update = model.NewUpdateStrategy()
		job.TaskGroups[0].Update.MinHealthyTime = time.Second
		if i > 0 {
			job.DependsOn = []*model.Dependency{{Name: names[i-1], Job: names[i-1]}}
		}
		server.Register(job)
	}
	before := map[string]string{}
	for _, name := range names {
		server.AwaitRunning(name, 1)
		before[name] = only(t, server, name).ID
	}
	s.PowerFails()
	failed := time.Now()
	start()
	var last time.Time
	for _, name := range names {
		s.Await(name+" runs again", 2*Patience, func() error {
			allocs, err := server.Allocs(name)
			if err != nil || len(allocs) != 1 {
				return fmt.Errorf("%d allocations: %v", len(allocs), err)
			}
			if at := allocs[0].TaskStates["t"]; at == nil || at.State != model.TaskRunning || at.StartedAt.Before(failed) {
				return fmt.Errorf("its task: %+v", at)
			}
			return nil
		})
		a := only(t, server, name)
		at := a.TaskStates["t"].StartedAt
		if a.ID != before[name] || at.Sub(last) < time.Second {
			t.Errorf("%s is allocation %s, before %s; it began at %v, what it depends on at %v", name, a.ID, before[name], at, last)
		}
		last = at
		t.Logf("%s runs %v after the power failed", name, at.Sub(failed).Round(time.Millisecond))
	}
	server.AwaitGone(names...)
}

// only is the one allocation of a job that should run.
func only(t *testing.T, a *Agent, job string) *model.AllocListStub {
	t.Helper()
	allocs, err := a.Allocs(job)
	if err != nil || len(allocs) != 1 {
		t.Fatalf("%s has %d allocations: %v", job, len(allocs), err)
	}
	return allocs[0]
}
