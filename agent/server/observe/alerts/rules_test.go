package alerts

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

func story(t *testing.T, name string, tell func(w *world)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { tell(newWorld(t)) }) })
}

func blocked(job *model.Job, m *model.AllocationMetric) *model.Evaluation {
	return &model.Evaluation{ID: "e" + job.ID, Namespace: job.Namespace, JobID: job.ID, Status: model.EvalBlocked,
		FailedTGAllocs: map[string]*model.AllocationMetric{"g": m}}
}

func TestCrashes(t *testing.T) {
	story(t, "a crash loop is one alert under every leader", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		w.put(job)
		events := w.crash(job, 3, false)
		w.after(0, "critical crash_loop job web")
		w.elect()
		w.after(time.Hour, "critical crash_loop job web")
		w.put(newAlloc(job, 0, append(events, event(model.EventStarted))...))
		w.after(2 * time.Minute)
		w.episodes(1, "exit code 1")
		w.after(keepEnded + collectEvery)
		w.episodes(0, "")
	})
	story(t, "an outage after a crash loop has its own alert", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		w.put(job)
		a := newAlloc(job, 0, append(w.crash(job, 3, false), event(model.EventStarted))...)
		w.put(a)
		w.after(time.Minute, "critical crash_loop job web")
		n, stranded := newNode("n1", model.NodeStatusDown), *a
		stranded.NodeID = n.ID
		w.put(n, &stranded)
		w.after(outageAfter+2*tick, "critical crash_loop job web", "critical no_instances job web", "critical node_down node n1")
	})
	story(t, "failures count across replacements", func(w *world) {
		job := newJob("web", model.JobTypeService, 2)
		w.put(job, newAlloc(job, 1, event(model.EventStarted)))
		previous := ""
		for i := range 3 {
			w.after(time.Minute)
			a := newAlloc(job, 0, event(model.EventStarted), exited(false), event(model.EventNotRestarting))
			a.ID, a.PreviousAllocation, a.CreateIndex = fmt.Sprint("a", i), previous, uint64(i+1)
			previous = a.ID
			w.put(a)
		}
		w.after(10*time.Second, "warning crash_loop job web")
		w.remove(newAlloc(job, 1))
		w.after(2*time.Minute, "critical no_instances job web", "warning crash_loop job web")
		stopped := *job
		stopped.Stop = true
		w.put(&stopped)
		w.after(2 * tick)
	})
	story(t, "one kill for lack of memory", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		w.put(job)
		a := newAlloc(job, 0, append(w.crash(job, 1, true), event(model.EventStarted))...)
		a.AllocatedResources = &model.AllocatedResources{Tasks: map[string]*model.AllocatedTaskResources{"t": {}}}
		a.AllocatedResources.Tasks["t"].Memory.MemoryMB = 16
		w.put(a)
		w.after(time.Minute, "warning out_of_memory job web")
		w.after(eventMemory + clearAfter)
		w.episodes(1, "its limit is 16 MB, so raise memory in its resources; next: steppe alloc status "+a.ID[:shortID])
	})
	story(t, "a child is killed for lack of memory", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		w.put(job)
		killed := event(model.EventDriver)
		killed.Details = map[string]string{exits.DetailOOMKills: "1"}
		w.put(newAlloc(job, 0, event(model.EventStarted), killed))
		w.after(time.Minute, "warning out_of_memory job web")
		w.after(eventMemory + clearAfter)
	})
	story(t, "a loop for lack of memory names the memory", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		w.put(job)
		w.crash(job, 3, true)
		w.after(time.Hour, "critical out_of_memory job web")
		w.episodes(1, "ran out of memory")
	})
}

func TestJobs(t *testing.T) {
	story(t, "no room", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		w.put(job, blocked(job, &model.AllocationMetric{NodesEvaluated: 3, DimensionExhausted: map[string]int{"memory": 3}}))
		w.after(4 * time.Minute)
		w.after(2*time.Minute, "critical unplaced job web")
		w.put(newJob("web", model.JobTypeService, 0))
		w.after(2 * tick)
		w.episodes(1, `"memory": exhausted on 3 nodes`)
	})
	story(t, "a failed deployment outlasts its row", func(w *world) {
		job := newJob("web", model.JobTypeService, 1)
		d := &model.Deployment{ID: "d", Namespace: "default", JobID: "web", Status: model.DeploymentFailed, StatusDescription: model.DeploymentDescDeadline}
		w.put(job, newAlloc(job, 0, event(model.EventStarted)), d)
		w.after(2*time.Minute, "warning deployment_failed job web")
		w.remove(d)
		w.after(time.Hour, "warning deployment_failed job web")
		next := *job
		next.Version++
		w.put(&next)
		w.after(2 * time.Minute)
		w.episodes(1, "no progress")
	})
	story(t, "a failed run fires until one succeeds", func(w *world) {
		parent := newJob("backup", model.JobTypeBatch, 1)
		parent.Periodic = &model.PeriodicConfig{Enabled: true}
		run := func(n uint64, status string) *model.Job {
			child := newJob(fmt.Sprint("backup/periodic-", n), model.JobTypeBatch, 1)
			child.ParentID, child.CreateIndex = "backup", n
			a := newAlloc(child, 0, event(model.EventStarted), exited(false), event(model.EventNotRestarting))
			a.ClientStatus = status
			w.put(child, a)
			return child
		}
		w.put(parent)
		first, second := run(1, model.ClientFailed), run(2, model.ClientFailed)
		w.after(time.Minute, "warning run_failed job backup")
		w.remove(first)
		w.remove(second)
		w.after(time.Hour, "warning run_failed job backup")
		run(3, model.ClientComplete)
		w.after(2 * time.Minute)
		w.episodes(1, "backup/periodic-2: failed: exit code 1")
	})
}

func TestOrdinaryLifeRaisesNothing(t *testing.T) {
	story(t, "pull, restarts, waiting, idleness, drain and reboot", func(w *world) {
		web, idle, later := newJob("web", model.JobTypeService, 1), newJob("idle", model.JobTypeService, 1), newJob("later", model.JobTypeService, 1)
		idle.Idle = []string{"g"}
		drained, rebooting := newNode("drained", model.NodeStatusDown), newNode("rebooting", model.NodeStatusDown)
		drained.SchedulingEligibility = model.NodeIneligible
		rebooting.Attributes = map[string]string{model.AttrRestartGrace: "1m"}
		w.put(web, idle, later, newAlloc(web, 0), blocked(later, &model.AllocationMetric{Waits: []string{"waits for job db"}}), drained, rebooting)
		w.after(12 * time.Minute)
		w.put(newNode("rebooting", model.NodeStatusReady))
		events := []*model.TaskEvent{event(model.EventStarted)}
		for range 3 {
			events = append(events, event(model.EventRestartSignal), exited(false), event(model.EventStarted))
			w.put(newAlloc(web, 0, events...))
			w.after(20 * time.Second)
		}
		w.after(time.Hour)
		w.with(func() {
			if w.entries != 0 {
				w.t.Errorf("a quiet cluster wrote %d entries", w.entries)
			}
		})
	})
}

func TestMachines(t *testing.T) {
	story(t, "a node whose agent is too old", func(w *world) {
		n := newNode("n1", model.NodeStatusAway)
		n.Attributes, n.StatusDescription = map[string]string{model.AttrSteppeVersion: "0.1.0"}, "its agent is too old"
		w.put(n)
		w.after(30*time.Second, "critical node_down node n1")
		w.episodes(1, "it is away: its agent is too old")
	})
	story(t, "a node that comes and goes is one alert", func(w *world) {
		w.put(newNode("n1", model.NodeStatusDown))
		w.after(10 * time.Second)
		w.after(15*time.Second, "critical node_down node n1")
		for range 5 {
			w.put(newNode("n1", model.NodeStatusReady))
			time.Sleep(30 * time.Second)
			w.put(newNode("n1", model.NodeStatusDown))
			time.Sleep(30 * time.Second)
		}
		w.remove(newNode("n1", ""))
		w.after(2 * tick)
		w.episodes(1, "it is down")
	})
	story(t, "a server that is also a node", func(w *world) {
		n := newNode("n1", model.NodeStatusDown)
		w.with(func() { w.servers = []Server{{ID: n.ID, Name: "n1", Down: true}} })
		w.put(n)
		w.after(2*time.Minute, "critical server_down server n1")
		w.with(func() { w.servers = nil })
		w.elect()
		w.after(time.Hour, "critical server_down server n1")
		w.with(func() { w.servers = []Server{{ID: n.ID, Name: "n1", Disk: "short"}} })
		w.put(newNode("n1", model.NodeStatusReady))
		w.after(2*time.Minute, "critical disk_full server n1")
	})
	story(t, "the text follows the facts", func(w *world) {
		for _, disk := range []string{"65 MiB free", "0 B free"} {
			w.with(func() { w.servers = []Server{{ID: "s1", Name: "s1", Disk: disk}} })
			w.after(2*time.Minute, "critical disk_full server s1")
			w.episodes(1, disk)
		}
	})
	story(t, "a node's tunnels are closed", func(w *world) {
		unreaching := func(name string, others ...string) *model.Node {
			n := newNode(name, model.NodeStatusReady)
			ids := seq.Map(others, func(name string) string { return newNode(name, "").ID })
			n.Attributes = map[string]string{mesh.AttrUnreached: strings.Join(ids, ",")}
			return n
		}
		w.put(unreaching("n1", "n3"), unreaching("n2", "n3"), unreaching("n3", "n1", "n2"))
		w.after(2*time.Minute, "critical tunnel_down node n3")
		w.put(unreaching("n1"), unreaching("n2"), unreaching("n3"))
		w.after(10 * time.Minute)
		w.episodes(1, "those on n1, n2")
	})
	story(t, "a certificate runs out without any change", func(w *world) {
		now := time.Now()
		c := routing.Certificate{Host: "a.test", Source: routing.SourceVariable,
			NotBefore: now.Add(-time.Hour).UnixNano(), NotAfter: now.Add(3 * time.Hour).UnixNano()}
		own := c
		own.Host, own.Source = "b.test", routing.SourceCluster
		w.put(new(c), &own)
		w.after(119 * time.Minute)
		w.after(3*time.Minute, "warning certificate_expiring host a.test")
		c.NotAfter = now.Add(1000 * time.Hour).UnixNano()
		w.put(&c)
		w.after(2 * time.Minute)
	})
}

func TestHealthySubjectsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i := range 100 {
			job := newJob(fmt.Sprint("job", i), model.JobTypeService, 1)
			w.put(job, newAlloc(job, 0, event(model.EventStarted)), newNode(job.ID, model.NodeStatusReady))
		}
		r := NewRules(func() []Server { return nil }, w.traffic, w.handlers.cfg.Logger)
		r.Reset(w.store.Snapshot())
		r.Step(time.Now(), w.store.Snapshot())
		r.Observe([]state.Change{{After: newNode("job7", model.NodeStatusDown)}})
		if len(r.subjects) != 1 {
			t.Errorf("the next step looks at %d subjects, want only the one that changed", len(r.subjects))
		}
	})
}

func TestNextStepsCanBePasted(t *testing.T) {
	got := alert.Line(command("explain", "team", "-a'; rm $x\n\x1b[0m"), alert.MaxText)
	if want := `steppe explain -namespace team -- '-a'\''; rm $x\n\x1b[0m'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func failCheck(a *model.Allocation) *model.Allocation {
	a.Services = []*model.AllocService{{Name: "web", Checks: []*model.CheckState{{Name: "up", Status: model.CheckCritical, Output: "refused"}}}}
	return a
}

func TestTimeToPassChecks(t *testing.T) {
	for name, unmet := range map[string]bool{"passed without a deployment": false, "passing is only the initial status": true} {
		story(t, name, func(w *world) {
			job := newJob("web", model.JobTypeService, 1)
			a := newAlloc(job, 0, event(model.EventStarted))
			a.Services = []*model.AllocService{{Checks: []*model.CheckState{{Status: model.CheckPassing, Unmet: unmet}}}}
			w.put(job, a)
			w.after(30 * time.Second)
			w.put(failCheck(new(*a)))
			if unmet {
				w.after(bootTime)
			}
			w.after(outageAfter+2*tick, "critical no_instances job web")
		})
	}
	for name, healthyAt := range map[string]time.Duration{"healthy before": 10 * time.Second, "restarted since": -time.Hour, "never healthy": 0} {
		story(t, name, func(w *world) {
			job := newJob("web", model.JobTypeService, 1)
			a := failCheck(newAlloc(job, 0, event(model.EventStarted)))
			if healthyAt != 0 {
				a.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: new(true), Timestamp: time.Now().Add(healthyAt)}
			}
			time.Sleep(30 * time.Second)
			w.put(job, a)
			if healthyAt <= 0 {
				w.after(bootTime)
			}
			w.after(outageAfter+2*tick, "critical no_instances job web")
		})
	}
}

func TestFailedDeploymentsNameTheirCause(t *testing.T) {
	for want, instance := range map[string]func(*model.Job) *model.Allocation{
		`task "t": exit code 1, stderr: no database`: func(job *model.Job) *model.Allocation {
			crash := exited(false)
			crash.Details["stderr"] = "no database"
			a := newAlloc(job, 1, event(model.EventStarted), crash, event(model.EventStarted), event(model.EventKilling), exited(false))
			a.DesiredStatus, a.ClientStatus = model.DesiredStop, model.ClientComplete
			return a
		},
		`check "up" of service "web" fails: refused`: func(job *model.Job) *model.Allocation {
			return failCheck(newAlloc(job, 1, event(model.EventStarted)))
		},
		"Not healthy": func(job *model.Job) *model.Allocation {
			return newAlloc(job, 1, &model.TaskEvent{Type: model.EventUnhealthy, DisplayMessage: "Not healthy"})
		},
	} {
		story(t, want, func(w *world) {
			job := newJob("web", model.JobTypeService, 2)
			d := &model.Deployment{ID: "d", Namespace: "default", JobID: "web", Status: model.DeploymentFailed, StatusDescription: model.DeploymentDescDeadline}
			a := instance(job)
			a.DeploymentID = d.ID
			w.put(job, d, newAlloc(job, 0, event(model.EventStarted)), a)
			w.after(2*time.Minute, "warning deployment_failed job web")
			w.episodes(1, "progress_deadline: web.g[1]: "+want)
		})
	}
}

func TestAlertsThatWaitAreSeen(t *testing.T) {
	story(t, "in the log and in a gauge", func(w *world) {
		w.resign()
		var rows []any
		for i := range maxRows {
			rows = append(rows, &alert.Alert{ID: fmt.Sprint(i), Key: fmt.Sprint(hostKey, i), EndedAt: time.Now().UnixNano()})
		}
		job := newJob("report", model.JobTypeBatch, 1)
		w.put(append(rows, job, ended(job, model.ClientFailed, false))...)
		w.elect()
		w.after(collectEvery + tick)
		registry := prometheus.NewRegistry()
		registry.MustRegister(w.handlers)
		gauges, err := registry.Gather()
		if err != nil {
			w.t.Fatal(err)
		}
		w.with(func() {
			if room := gauges[len(gauges)-1]; room.GetName() != "steppe_alerts_room" ||
				room.Metric[0].Gauge.GetValue() != 0 || !strings.Contains(w.log, "waiting=1") {
				w.t.Errorf("gauge %v, log %q", room, w.log)
			}
		})
		w.after(keepAtLeast, "warning run_failed job report")
	})
}

func TestLogsThatAreStuckOrLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		report := func(attr string) {
			n := newNode("n1", model.NodeStatusReady)
			n.Attributes = map[string]string{attr: "1", model.AttrLogsProblem: "the receiver answers 400"}
			w.put(n)
		}
		report(alert.AttrLogsStuck)
		w.after(4 * time.Minute)
		w.after(2*time.Minute, "warning logs_stuck node n1")
		report(alert.AttrLogsLost)
		w.after(2*time.Minute, "warning logs_lost node n1")
		report("other")
		w.after(2 * time.Minute)
		w.episodes(2, "the receiver answers 400")
	})
}

func TestIngressClosedToVisitors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		n := newNode("n1", model.NodeStatusReady)
		n.Attributes = map[string]string{routing.AttrClosed: "ufw closes 80/tcp"}
		w.put(n)
		w.after(2*time.Minute, "warning ingress_closed node n1")
		w.put(newNode("n1", model.NodeStatusReady))
		w.after(2 * time.Minute)
		w.episodes(1, "ufw closes 80/tcp")
	})
}
