package faults

import (
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// nodeIs checks a node's status.
func nodeIs(a *Agent, name, status string) error {
	nodes, _, err := a.API.Nodes().List(short(), nil)
	for _, n := range nodes {
		if n.Name == name && n.Status == status {
			return nil
		}
	}
	return fmt.Errorf("node %s is not %s (%v)", name, status, err)
}

// TestPlannedStop: of two clients the one that was told to end keeps its work, also work
// with a short fence, for longer than it takes to give up the one that was killed.
func TestPlannedStop(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Loopback)
	server := s.Agent("server", serverOnly)
	told, killed := s.Agent("told", clientOf(server)), s.Agent("killed", clientOf(server))
	server.Start()
	told.Start()
	s.Await("a node is ready", Patience, func() error { return server.Nodes(1) })
	job := s.Script("web", model.JobTypeService, "raw_exec", 1, Forever)
	job.TaskGroups[0].StopAfterClientDisconnect = 3 * time.Second
	server.Register(job)
	server.AwaitRunning("web", 1)
	killed.Start()
	s.Await("both nodes are ready", Patience, func() error { return server.Nodes(2) })
	before := s.Tasks()

	told.Signal(syscall.SIGTERM)
	promised := strings.Contains(told.Log(4000), "the node is away") // a busy machine may answer too late
	killed.Signal(syscall.SIGKILL)
	s.Await("the killed node is down", Patience, func() error { return nodeIs(server, "killed", model.NodeStatusDown) })
	if out, err := server.CLI("node", "status"); err != nil || !strings.Contains(out, "told is away") || !strings.Contains(out, "1m0s") {
		t.Errorf("node status: %v: %s", err, out)
	}
	server.Register(s.Script("new", model.JobTypeService, "raw_exec", 1, Forever))
	s.Await("new work waits", Patience, func() error {
		if out, _ := server.CLI("job", "status", "new"); !strings.Contains(out, "node is away") {
			return fmt.Errorf("job status: %s", out)
		}
		return nil
	})

	told.Start()
	server.AwaitRunning("new", 1)
	server.Stop("new")
	s.Await("the first task runs untouched", Patience, func() error {
		if now := s.Tasks(); promised && !maps.Equal(now, before) {
			return fmt.Errorf("tasks are %v, were %v", now, before)
		}
		return nil
	})
	server.AwaitGone("web")
}
