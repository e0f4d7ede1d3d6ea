// Package coldstart starts allocations in dependency order after a reboot: an allocation that ran before is
// held back until its group's dependencies are running again.
//
//	boot ──► what ran, and depends on something: held ──asks──► the servers
//	                                              │                 │
//	                        after MaxWait ◄───────┴──► ready ◄──────┘
//	                              └────► begins ◄────────┘
//
// Contract and invariants:
//
//   - Only a reboot holds allocations back. An agent that merely restarts keeps holding those that were
//     already held, and no others.
//   - Nothing that runs is touched.
//   - Every allocation starts eventually: when the servers allow it, or MaxWait after the reboot was noticed.
//
// Example:
//
//	gate := coldstart.New(cfg, store.Contents(), bootID)
//	set := alloc.NewSet(alloc.Deps{Boot: gate.Booted(), Gate: gate, ...})
//	err := gate.Run(ctx)
package coldstart

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
)

const (
	// MaxWait is the longest that an allocation waits for its dependencies. Large machines take minutes to boot,
	// but a dependency or server that is not back by then may never return. `job stop` uses the same limit when it
	// waits for dependent jobs.
	MaxWait = 5 * time.Minute
	// settled is how long to wait after a boot before asking the servers whether dependencies are running. It is longer than
	// any node lease, so by then the servers have noticed other nodes that lost power at the same time.
	settled = 2*model.LeaseTTL + model.LeaseTTL/2
	// askEvery is the interval between requests. A dependency takes ten seconds to become healthy, and chains of
	// dependencies are short.
	askEvery = 2 * time.Second
	// askTimeout is the timeout of one request.
	askTimeout = 10 * time.Second
	// maxAsked is the most allocations in one request, which is also the servers' limit.
	maxAsked = 4096
)

// Config holds the dependencies of a Gate.
type Config struct {
	// Ask asks the servers which allocations may start.
	Ask func(context.Context, *msg.NodeMayBeginRequest) (*msg.NodeMayBeginResponse, error)
	// Tell makes an allocation check again whether it may start. The message in words, if not empty, is added as an
	// event to its tasks.
	Tell func(allocID, words string)
	// Keep persists the boot record.
	Keep func(*db.BootRecord)
	// Now returns the monotonic time since the machine booted.
	Now func() time.Duration
	// Rest sleeps, and returns an error if the context ends first. It defaults to a real timer.
	Rest   func(context.Context, time.Duration) error
	Logger *slog.Logger
}

// Gate tracks the allocations that are held back on this node after a reboot.
type Gate struct {
	cfg    Config
	booted bool

	record db.BootRecord // as last saved; only Run uses it

	mu   sync.Mutex
	held map[string]*wait
}

// wait is the state of an allocation that is held back.
type wait struct {
	on   string // its group's dependencies, as text
	told bool   // a task event has reported that the allocation is waiting
	last string // the reason for waiting in the servers' latest answer
}

// New creates the gate from the state that the agent's previous run saved. boot is the machine's boot id; if it is
// empty, nothing is held back.
func New(cfg Config, c *db.Contents, boot string) *Gate {
	if cfg.Rest == nil {
		cfg.Rest = rest
	}
	g := &Gate{cfg: cfg, held: map[string]*wait{}, record: db.BootRecord{ID: boot, From: cfg.Now()}}
	switch last := c.Boot; {
	case boot == "" || last == nil:
	case last.ID == boot:
		g.record = *last
	default:
		g.booted = true
		for id, a := range c.Allocs {
			if len(dependencies(a)) > 0 && begins(a, c.Tasks[id]) {
				g.record.Held = append(g.record.Held, id)
			}
		}
	}
	for _, id := range g.record.Held {
		if a := c.Allocs[id]; a != nil {
			g.held[id] = &wait{on: strings.Join(dependencies(a), ", ")}
		}
	}
	return g
}

// dependencies describes the dependencies of an allocation's group. It leaves out those that wait for a job to complete,
// because they stay satisfied across a reboot.
func dependencies(a *msg.AssignedAlloc) []string {
	g := a.Job.Group(a.Alloc.TaskGroup)
	if g == nil {
		return nil
	}
	var out []string
	for _, l := range links.Stated(a.Job, g) {
		if l.Lasts() {
			out = append(out, l.Text(a.Job))
		}
	}
	return out
}

// begins reports whether the allocation has a main task that still needs to run.
func begins(a *msg.AssignedAlloc, tasks map[string]*db.TaskRecord) bool {
	g := a.Job.Group(a.Alloc.TaskGroup)
	return !a.Alloc.Terminal() && g != nil && slices.ContainsFunc(g.Tasks, func(t *model.Task) bool {
		return t.Lifecycle == nil && (tasks[t.Name] == nil || tasks[t.Name].Status.Phase != task.Dead)
	})
}

// Booted reports whether the machine has booted since the agent last ran.
func (g *Gate) Booted() bool { return g.booted }

// Holds implements alloc.Gate.
func (g *Gate) Holds(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.held[id] != nil
}

// Open implements alloc.Gate.
func (g *Gate) Open(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.held, id)
}

// Run polls the servers until all allocations that wait for their dependencies may start, or ctx ends.
func (g *Gate) Run(ctx context.Context) error {
	if g.record.ID != "" {
		g.save()
	}
	err := g.cfg.Rest(ctx, settled-g.cfg.Now())
	for err == nil {
		ids := g.waiting()
		if len(ids) == 0 {
			if len(g.record.Held) > 0 {
				g.save()
			}
			return nil
		}
		if left := g.record.From + MaxWait - g.cfg.Now(); left <= 0 {
			g.giveUp(ids)
		} else {
			g.round(ctx, ids, left)
			err = g.cfg.Rest(ctx, min(askEvery, left))
		}
	}
	return nil // the agent is shutting down
}

func rest(ctx context.Context, d time.Duration) error {
	wake.Sleep(ctx, d)
	return ctx.Err()
}

func (g *Gate) waiting() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return seq.SortedKeys(g.held)
}

// save persists the list of allocations that still wait for their dependencies.
func (g *Gate) save() {
	g.record.Held = g.waiting()
	r := g.record
	g.cfg.Keep(&r)
}

// round asks the servers once which of the allocations in ids may start. left is the time limit.
func (g *Gate) round(ctx context.Context, ids []string, left time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, min(askTimeout, left))
	defer cancel()
	for some := range slices.Chunk(ids, maxAsked) {
		resp, err := g.cfg.Ask(ctx, &msg.NodeMayBeginRequest{AllocIDs: some})
		if err == nil {
			g.answer(some, resp)
			continue
		}
		g.cfg.Logger.Debug("no server answers whether allocations may start", "error", err)
		for _, id := range some {
			g.explain(id, "")
		}
	}
}

// answer releases the allocations whose dependencies are ready, and reports why the others still wait.
func (g *Gate) answer(ids []string, resp *msg.NodeMayBeginResponse) {
	waits := make(map[string]string, len(resp.Waits))
	for _, w := range resp.Waits {
		waits[w.AllocID] = strings.Join(w.For, "; ")
	}
	free := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return waits[id] != "" })
	for id, why := range waits {
		g.explain(id, why)
	}
	g.release(free, func(*wait) string { return "" })
}

// explain emits a task event that says why an allocation waits. It does so at most twice: once while no server
// answers (why is ""), and once with the servers' reason.
func (g *Gate) explain(id, why string) {
	on := ""
	g.mu.Lock()
	w := g.held[id]
	news := w != nil && (!w.told || w.last == "" && why != "")
	if w != nil {
		w.told = true
		w.last = cmp.Or(why, w.last)
		on = w.on
	}
	g.mu.Unlock()
	switch {
	case !news:
	case why == "":
		g.cfg.Tell(id, fmt.Sprintf("The machine has booted, and no server says whether this runs: %s; waits for %v at most", on, MaxWait))
	default:
		g.cfg.Tell(id, "The machine has booted: "+why)
	}
}

// giveUp releases the allocations although their dependencies are not ready.
func (g *Gate) giveUp(ids []string) {
	g.cfg.Logger.Warn("allocations are started without what they depend on", "allocations", len(ids), "waited", MaxWait)
	g.release(ids, func(w *wait) string {
		why := cmp.Or(w.last, "no server has said whether this runs: "+w.on)
		return fmt.Sprintf("Starts without what the group depends on, %v after the boot: %s", MaxWait, why)
	})
}

// release lets allocations start. words returns the text of the task event for each.
func (g *Gate) release(ids []string, words func(*wait) string) {
	if len(ids) == 0 {
		return
	}
	last := make(map[string]string, len(ids))
	g.mu.Lock()
	for _, id := range ids {
		if w := g.held[id]; w != nil {
			last[id] = words(w)
			delete(g.held, id)
		}
	}
	g.mu.Unlock()
	g.save()
	for id, words := range last {
		g.cfg.Tell(id, words)
	}
}
