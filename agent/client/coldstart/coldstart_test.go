package coldstart

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// node is what a Gate sees of its node, and of the servers.
type node struct {
	mu    sync.Mutex
	waits map[string]string // the servers' answer
	err   error
	asked int
	said  []string // id: words
	kept  *db.BootRecord
	began time.Time
}

func (n *node) ask(_ context.Context, r *msg.NodeMayBeginRequest) (*msg.NodeMayBeginResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asked++
	if n.err != nil {
		return nil, n.err
	}
	resp := &msg.NodeMayBeginResponse{}
	for _, id := range r.AllocIDs {
		if n.waits[id] != "" {
			resp.Waits = append(resp.Waits, &msg.NodeMayBeginWait{AllocID: id, For: []string{n.waits[id]}})
		}
	}
	return resp, nil
}

func (n *node) config() Config {
	return Config{
		Ask: n.ask, Logger: slog.New(slog.DiscardHandler), Now: func() time.Duration { return time.Since(n.began) },
		Keep: func(r *db.BootRecord) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.kept = r
		},
		Tell: func(id, words string) { n.said = append(n.said, id+": "+words) },
	}
}

// seen is how often the servers were asked, and what was kept last.
func (n *node) seen() (asked int, kept *db.BootRecord) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked, n.kept
}

// contents are web, which depends on db, and db, as they ran in the boot "one".
func contents() *db.Contents {
	c := &db.Contents{Boot: &db.BootRecord{ID: "one"}, Allocs: map[string]*msg.AssignedAlloc{}, Tasks: map[string]map[string]*db.TaskRecord{}}
	for _, name := range []string{"web", "db"} {
		g := &model.TaskGroup{Name: name, Tasks: []*model.Task{{Name: "t"}}}
		if name == "web" {
			g.DependsOn = []*model.Dependency{{Name: "db"}}
		}
		c.Allocs[name] = &msg.AssignedAlloc{
			Alloc: &model.Allocation{ID: name, TaskGroup: name, DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning},
			Job:   &model.Job{ID: "shop", TaskGroups: []*model.TaskGroup{g}},
		}
		c.Tasks[name] = map[string]*db.TaskRecord{"t": {Status: task.Status{Phase: task.Running, Started: true}}}
	}
	return c
}

func TestWhatIsHeld(t *testing.T) {
	for _, tt := range []struct {
		name string
		boot string
		edit func(c *db.Contents)
		held bool
	}{
		{"booted", "two", nil, true},
		{"the agent was started anew", "one", nil, false},
		{"the agent was started anew while it waited", "one", func(c *db.Contents) { c.Boot.Held = []string{"web"} }, true},
		{"an agent of an earlier version ran", "two", func(c *db.Contents) { c.Boot = nil }, false},
		{"nothing names the boot", "", nil, false},
		{"it is to stop", "two", func(c *db.Contents) { c.Allocs["web"].Alloc.DesiredStatus = model.DesiredStop }, false},
		{"it has done its work", "two", func(c *db.Contents) { c.Tasks["web"]["t"].Status.Phase = task.Dead }, false},
		{"it had not begun", "two", func(c *db.Contents) { c.Tasks["web"] = nil }, true},
		{"what it depends on had completed", "two", func(c *db.Contents) {
			c.Allocs["web"].Job.TaskGroups[0].DependsOn[0].Condition = model.ConditionCompleted
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := contents()
			if tt.edit != nil {
				tt.edit(c)
			}
			g := New((&node{}).config(), c, tt.boot)
			if g.Holds("web") != tt.held || g.Holds("db") {
				t.Errorf("web held %v, db held %v", g.Holds("web"), g.Holds("db"))
			}
		})
	}
}

// play runs a gate after a boot while f plays the servers.
func play(t *testing.T, n *node, f func(g *Gate)) {
	synctest.Test(t, func(t *testing.T) {
		n.began = time.Now()
		g := New(n.config(), contents(), "two")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- g.Run(ctx) }()
		f(g)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestReady(t *testing.T) {
	n := &node{waits: map[string]string{"web": "waits until group db is healthy: 0 of 1"}}
	play(t, n, func(g *Gate) {
		pass(settled - time.Second)
		if asked, _ := n.seen(); asked != 0 {
			t.Error("asked before the servers can have missed anybody")
		}
		pass(time.Minute)
		if _, kept := n.seen(); !g.Holds("web") || !slices.Equal(kept.Held, []string{"web"}) || kept.ID != "two" {
			t.Errorf("it does not wait; kept %+v", kept)
		}
		n.mu.Lock()
		n.waits = nil
		n.mu.Unlock()
		pass(askEvery)
		if _, kept := n.seen(); g.Holds("web") || len(kept.Held) > 0 {
			t.Errorf("it still waits; kept %+v", kept)
		}
	})
	want := []string{"web: The machine has booted: waits until group db is healthy: 0 of 1", "web: "}
	if !slices.Equal(n.said, want) {
		t.Errorf("said %q", n.said)
	}
}

// TestNobodyAnswers: without servers it begins in the end, and says both.
func TestNobodyAnswers(t *testing.T) {
	n := &node{err: model.Errorf(model.CodeUnavailable, "no leader")}
	play(t, n, func(g *Gate) {
		pass(MaxWait - time.Second)
		if !g.Holds("web") {
			t.Error("it has begun")
		}
		pass(2 * time.Second)
		if g.Holds("web") {
			t.Error("it waits for ever")
		}
	})
	if len(n.said) != 2 || !strings.Contains(n.said[0], "no server says whether this runs: group db; waits for 5m0s at most") ||
		!strings.Contains(n.said[1], "Starts without what the group depends on, 5m0s after the boot") {
		t.Errorf("said %q", n.said)
	}
}

// TestOpened: what was never gone does not wait, nor when the agent is started anew.
func TestOpened(t *testing.T) {
	n := &node{waits: map[string]string{"web": "waits"}}
	play(t, n, func(g *Gate) {
		g.Open("web")
		pass(settled + time.Second)
		if asked, kept := n.seen(); asked > 0 || len(kept.Held) > 0 {
			t.Errorf("asked %d times, kept %+v", asked, kept)
		}
	})
}

// pass has time pass, and everybody act on it.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
