package faults

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// TestTiedDatabaseOutlivesTheServers takes the 30 seconds of the default fence, which no setting can shorten: a time
// of the job's own always applies.
func TestTiedDatabaseOutlivesTheServers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Namespaces)
	server := s.Agent("server", serverOnly)
	node := s.Agent("node", clientOf(server))
	server.Start()
	node.Start()
	s.Await("the node is ready", Patience, func() error { return server.Nodes(1) })
	run := func(name string, automatic bool) {
		job := s.Script(name, model.JobTypeService, "raw_exec", 1, Forever)
		job.TaskGroups[0].Stateful = &model.StatefulConfig{Ordered: true}
		job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{
			"v": {Name: "v", Type: "host", Source: name, Create: true, PerAlloc: true, Standby: true, AutoPromote: automatic},
		}
		server.Register(job)
		server.AwaitRunning(name, 1)
	}
	reaches := func(job, want string) {
		t.Helper()
		s.Await(job+" is "+want, time.Minute+Patience, func() error {
			if all, _, err := server.API.Jobs().Allocations(short(), job, false, nil); err != nil || len(all) != 1 || all[0].ClientStatus != want {
				return fmt.Errorf("allocations = %+v, %v", all, err)
			}
			return nil
		})
	}
	run("tied", false)
	tied := s.Tasks()
	run("promotable", true)
	awaitOutput(s, server, `"Standby": true`, "alloc", "status", "-json", must(server.Allocs("promotable"))[0].ID)
	awaitOutput(s, server, `"ManualPromotion": true`, "alloc", "status", "-json", must(server.Allocs("tied"))[0].ID)
	s.Await("the node knows of the standby", Patience, func() error { // assignments arrive in order
		server.Register(s.Script("later", model.JobTypeBatch, "raw_exec", 1, "true"))
		_, err := server.ExitCode("later")
		return err
	})

	s.Cut(node)
	reaches("promotable", model.ClientLost)
	reaches("tied", model.ClientUnknown)
	s.Await("only the tied database runs", Patience, func() error {
		if got := s.Tasks(); !maps.Equal(got, tied) {
			return fmt.Errorf("tasks = %v, want %v", got, tied)
		}
		return nil
	})
	s.Heal(node)
	reaches("tied", model.ClientRunning)
	for task, want := range tied {
		if got := s.Tasks()[task]; got != want {
			t.Errorf("process of %s = %d, want still %d", task, got, want)
		}
	}
}
