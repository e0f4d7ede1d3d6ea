package alloc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// A restart ends tasks as a stop does and starts them as a start does. Every start and
// every end takes a second here, and the agent may be replaced at any time.
func TestRestartKeepsDelaysAndOrder(t *testing.T) {
	const want = "7 SIGUSR1 leader, 8 SIGTERM main, 9 SIGTERM proxy, 10 start proxy, 10 start init, 12 start main, 12 start leader"
	for newAgentAt := range 13 {
		leader := plainTask("leader")
		as := allocation(1, model.JobTypeService, hooked("proxy", model.HookPrestart, true),
			plainTask("main"), leader, hooked("init", model.HookPrestart, false))
		as.Job.TaskGroups[0].ShutdownDelay = 5 * time.Second
		core, _ := NewCore(as, 0)
		for _, ct := range core.tasks {
			ct.status = task.Status{Phase: task.Running, Started: true}
			ct.nonce = 1
			ct.revive = true
			ct.task.KillSignal = "SIGTERM"
		}
		core.tasks[3].status.Phase = task.Dead
		leader.Leader = true
		leader.ShutdownDelay = 2 * time.Second
		leader.KillSignal = "SIGUSR1"
		var got []string
		for second := range 20 {
			o, now := Order{Assigned: as}, time.Unix(int64(second), 0)
			note := func(e Effect) {
				if what := map[task.Verb]string{task.VerbStart: "start", task.VerbKill: e.Action.Signal}[e.Action.Verb]; what != "" {
					got = append(got, fmt.Sprint(second, " ", what, " ", core.tasks[e.Task].task.Name))
				}
			}
			for i, m := range core.taskSummaries() {
				if m.status.Phase == task.Starting {
					core.Observe(o, i, task.Observed{Kind: task.Started}, now, note)
				} else if m.status.Phase == task.Killing || m.role == rolePrestart && m.status.Up() {
					core.Observe(o, i, task.Observed{Kind: task.Exited, Exit: &plugins.ExitResult{}}, now, note)
				}
			}
			core.Settle(o, now, note)
			if wake := core.WakeAt(o, now); !wake.IsZero() && !wake.After(now) || second < 7 && wake.IsZero() {
				t.Fatalf("at %d it wakes at %v", second, wake)
			}
			was := core.taskSummaries()
			if second == newAgentAt {
				core, _ = NewCore(as, 0)
				for i, m := range was {
					core.Resume(i, m.status)
				}
			}
		}
		if text := strings.Join(got, ", "); text != want {
			t.Fatalf("a new agent at %d: %s", newAgentAt, text)
		}
	}
}

func TestARestartWaitsForWhatAStartWaitsFor(t *testing.T) {
	core, _ := NewCore(allocation(1, model.JobTypeService, hooked("proxy", model.HookPrestart, true), plainTask("main")), 0)
	proxy, main := core.tasks[0], core.tasks[1]
	main.status = task.Status{Phase: task.Delaying, Started: true, Restarting: true}
	for _, c := range []struct{ warms, awaits bool }{{true, false}, {false, true}, {false, false}} {
		proxy.status, main.awaits = task.Status{Phase: task.Running, Started: true, Warming: c.warms}, c.awaits
		if _, staysDown := core.restartTurn(main); staysDown != (c.warms || c.awaits) {
			t.Errorf("%+v: it stays down: %v", c, staysDown)
		}
	}
}
