package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

// isUnused tells whether no process has the database's lock on a machine.
func isUnused(a *Agent) error {
	paths := must(filepath.Glob(filepath.Join(a.DataDir, "host_volumes", "*", "data", "lock")))
	if len(paths) != 1 {
		return fmt.Errorf("%d copies of the volume", len(paths))
	}
	lock := must(os.Open(paths[0]))
	defer lock.Close()
	return syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// TestMovedVolumeAndPurgedNode moves a database, loses its new machine, and has that come back.
func TestMovedVolumeAndPurgedNode(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	r := newRepairs(t)
	first, second := r.machine, r.Agent("second", "")
	r.machine = second
	r.join(join.Client)
	r.says(r.server, false, "node second lacks the data", "volume", "adopt", "-node", "second", "rows")
	r.says(r.server, true, "is stopped", "job", "stop", "db")

	copyVolumes := exec.Command("cp", "-a", filepath.Join(first.DataDir, "host_volumes"), second.DataDir)
	must(0, copyVolumes.Run())
	rows := must(filepath.Glob(filepath.Join(second.DataDir, "host_volumes", "*", "data", "rows")))[0]
	must(0, os.Truncate(rows, 2))
	r.says(r.server, false, "is incomplete", "volume", "adopt", "-node", "second", "rows")
	must(0, os.WriteFile(rows, []byte("row\n"), 0o600))
	r.says(r.server, true, "is on node second now", "volume", "adopt", "-node", "second", "rows")
	r.says(r.server, true, "", "job", "start", "-detach", "db")
	r.Await("the database runs on the second machine", Patience, func() error {
		if text := string(must(os.ReadFile(rows))); text != "row\nrow\n" {
			return errors.New(text)
		}
		return nil
	})

	r.kill(second)
	nodeID := strings.TrimSpace(string(must(os.ReadFile(filepath.Join(second.DataDir, "agent-id")))))
	must(0, r.server.API.Nodes().Purge(short(), nodeID))
	r.says(r.server, false, "last used on node machine", "volume", "adopt")
	r.says(r.server, true, "is on node machine now", "volume", "adopt", "-force", "rows")

	if isUnused(second) == nil {
		t.Fatal("the task has not outlived its agent")
	}
	r.says(second, true, "The agent runs", "agent", "-background", "-config", second.conf)
	r.logged(second, "the cluster has removed this node")
	must(0, isUnused(second))
	r.kill(second)
	r.says(second, true, "the cluster has removed this node", "agent", "-background", "-config", second.conf)
	r.says(second, false, "the cluster has removed this node", "job", "status")
	if out := must(second.CLI("ps", "-address=unix://"+filepath.Join(second.DataDir, "agent.sock"))); strings.Contains(out, "db") {
		t.Errorf("the removed node still has a task: %s", out)
	}
	r.join(join.Client)
	r.Await("the machine is a node again", Patience, func() error { return r.server.Nodes(2) })
}
