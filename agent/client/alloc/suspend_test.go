package alloc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// A suspension from second 2 to second 10 stops the tasks in order, also one that was just starting. Nothing starts
// meanwhile, not even a poststop task, whenever the agent is replaced.
func TestSuspension(t *testing.T) {
	const want = "2 kill main, 2 kill late, 3 kill proxy, 10 start proxy, 11 start main, 11 start late"
	for newAgentAt := range 12 {
		as := allocation(1, model.JobTypeService, hooked("proxy", model.HookPrestart, true), plainTask("main"),
			plainTask("late"), hooked("cleanup", model.HookPoststop, false))
		core, _ := NewCore(as, 0)
		for _, ct := range core.tasks[:3] {
			ct.status = task.Status{Phase: task.Running, Started: true}
		}
		core.tasks[2].status = task.Status{Phase: task.Starting}
		var got []string
		for second := range 14 {
			o, now := Order{Assigned: as, Suspended: second >= 2 && second < 10}, time.Unix(int64(second), 0)
			note := func(e Effect) {
				if what := map[task.Verb]string{task.VerbStart: "start", task.VerbKill: "kill"}[e.Action.Verb]; what != "" {
					got = append(got, fmt.Sprint(second, " ", what, " ", core.tasks[e.Task].task.Name))
				}
			}
			for i, m := range core.taskSummaries() {
				if m.status.Phase == task.Starting && second >= 2 {
					core.Observe(o, i, task.Observed{Kind: task.Started}, now, note)
				} else if m.status.Phase == task.Killing {
					core.Observe(o, i, task.Observed{Kind: task.Exited, Exit: &plugins.ExitResult{ExitCode: 143}}, now, note)
				}
			}
			core.Settle(o, now, note)
			if wake := core.WakeAt(o, now); !wake.IsZero() && !wake.After(now) {
				t.Fatalf("at %d it wakes at %v", second, wake)
			}
			if status, _ := core.ClientStatus(); ended(status) {
				t.Fatalf("at %d the allocation is %s", second, status)
			}
			if second == newAgentAt {
				was := core.taskSummaries()
				core, _ = NewCore(as, 0)
				for i, m := range was {
					core.Resume(i, m.status)
				}
			}
		}
		if text := strings.Join(got, ", "); text != want {
			t.Errorf("with a new agent at %d: %s, want %s", newAgentAt, text, want)
		}
	}
}

func TestACopyWaitsForThePoststopTaskOfAnEndingAllocation(t *testing.T) {
	a := newAgent(t)
	as := allocation(1, model.JobTypeService, plainTask("work"), hooked("flush", model.HookPoststop, false))
	a.assign(as, nil)
	a.await(as.Alloc.ID, model.ClientRunning)
	a.assign(as, stopped)
	awaited := make(chan []string)
	go func() {
		if _, err := a.set.AwaitSuspension(t.Context(), &msg.SuspensionRequest{AllocIDs: []string{as.Alloc.ID}, Index: a.index}); err != nil {
			t.Error(err)
		}
		if a.m.running("flush") != nil {
			t.Error("the poststop task still writes")
		}
		awaited <- a.m.order()
	}()
	a.eventually("poststop runs", func() bool { return a.m.running("flush") != nil })
	a.m.end("flush", *exitedWell)
	if started := <-awaited; !slices.Contains(started, "flush") {
		t.Errorf("only %v had started", started)
	}
}

func TestSuspensionEndsTheDelayAfterACrash(t *testing.T) {
	c, o := patient(t, nil)
	now := time.Unix(1000, 0)
	c.Resume(0, task.Status{Phase: task.Dead, Started: true})
	c.Resume(1, task.Status{Phase: task.Delaying, Started: true, WakeAt: now.Add(time.Hour)})
	for _, o.Suspended = range []bool{true, true, false} {
		c.Settle(o, now, func(Effect) {})
		if _, status := c.Task(1); (status.Phase == task.Starting) == o.Suspended {
			t.Errorf("suspended: %v, phase %d", o.Suspended, status.Phase)
		}
	}
}
