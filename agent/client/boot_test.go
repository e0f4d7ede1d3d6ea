package client

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// losePower ends all tasks below a directory as a machine that stops does: nobody records
// how they end, and what is kept of them is of another boot.
func losePower(t *testing.T, dir string) {
	t.Helper()
	n := 0
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != "status" {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		pids := map[string]int{}
		for _, line := range strings.Split(string(data), "\n") {
			name, value, _ := strings.Cut(line, "=")
			var pid int
			if _, err := fmt.Sscan(value, &pid); err == nil {
				pids[name] = pid
			}
		}
		for _, name := range []string{"shim", "pid"} { // the shim first, or it would tell
			if err := syscall.Kill(pids[name], syscall.SIGKILL); err != nil {
				return fmt.Errorf("%s of %s: %w", name, path, err)
			}
		}
		n++
		return os.WriteFile(path, bytes.Replace(data, []byte("boot="), []byte("boot=not"), 1), 0o644)
	})
	if err != nil || n == 0 {
		t.Fatalf("%d tasks were ended: %v", n, err)
	}
}

// TestColdStart: the machine boots anew. What depends on something waits until the servers
// know that it runs again, and says so; when the agent is started anew, nothing waits.
func TestColdStart(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	db, web := shell(1, model.JobTypeService, stays), shell(2, model.JobTypeService, stays)
	web.Job.TaskGroups[0].DependsOn = []*model.Dependency{{Name: "db", Job: "db"}}
	var asked int
	rpc.Handle(c.srv, msg.NodeMayBegin, func(_ context.Context, r *msg.NodeMayBeginRequest) (*msg.NodeMayBeginResponse, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		asked++
		if len(r.AllocIDs) != 1 || r.AllocIDs[0] != web.Alloc.ID {
			t.Errorf("asked for %v", r.AllocIDs)
		}
		if u := c.latest[db.Alloc.ID]; asked > 1 && u != nil && u.TaskStates["sh"].State == model.TaskRunning {
			return &msg.NodeMayBeginResponse{}, nil
		}
		return &msg.NodeMayBeginResponse{Waits: []*msg.NodeMayBeginWait{{AllocID: web.Alloc.ID, For: []string{"waits until db is healthy"}}}}, nil
	})
	boot := func(id string) *agent {
		cfg := config(t, c, dir)
		cfg.BootID = id
		return start(t, cfg)
	}
	a := boot("one")
	c.assign(db, web)
	c.await(db.Alloc.ID, model.ClientRunning)
	c.await(web.Alloc.ID, model.ClientRunning)
	pids := []int{pid(t, a, db.Alloc.ID), pid(t, a, web.Alloc.ID)}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	a = boot("one")
	c.eventually("reported again", func() bool { return c.sessions == 2 })
	time.Sleep(100 * time.Millisecond)
	if !alive(pids[0]) || !alive(pids[1]) || asked > 0 {
		t.Error("an agent that was only started anew disturbs its tasks")
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}
	losePower(t, a.cfg.AllocDir)
	c.mu.Lock()
	clear(c.latest)
	c.mu.Unlock()
	t.Cleanup(boot("two").Retire) // its tasks end with the test
	again := func(as *msg.AssignedAlloc) *model.TaskState {
		u := c.latest[as.Alloc.ID]
		if u == nil || u.TaskStates["sh"].State != model.TaskRunning {
			return nil
		}
		return u.TaskStates["sh"]
	}
	c.eventually("db runs again", func() bool { return again(db) != nil })
	c.eventually("web waits", func() bool {
		return strings.Contains(words(c.latest[web.Alloc.ID]), "The machine has booted: waits until db is healthy")
	})
	c.eventually("web runs again", func() bool { return again(web) != nil })
	c.mu.Lock()
	defer c.mu.Unlock()
	if d, w := again(db), again(web); !w.StartedAt.After(d.StartedAt) || d.Restarts != 1 || w.Restarts != 1 {
		t.Errorf("db %s, web %s", words(c.latest[db.Alloc.ID]), words(c.latest[web.Alloc.ID]))
	}
}
