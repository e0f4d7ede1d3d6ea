package autoscaler

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/sched"
)

const window = model.DefaultDownWindow

// rig is a cluster with the job web. Its instances start at once and share a load. Their samples are as late as
// those of real nodes can be.
type rig struct {
	*memlog.Log
	t      *testing.T
	now    time.Time
	scaler *Autoscaler
	sub    *state.Subscription
	view   *fleet.View

	load    float64              // MHz, requests, or the result of a query
	err     error                // of the query
	silent  int                  // the index of an instance without samples
	stuck   int                  // the index of an instance that does not start
	shares  []map[string]float64 // for each second, the load by allocation
	queries []string
	reads   int
}

func newRig(t *testing.T, count int, change func(*model.TaskGroup)) *rig {
	r := &rig{Log: memlog.New(), t: t, silent: -1, stuck: -1}
	r.now = r.Log.Now()
	r.Log.Now = func() time.Time { return r.now }
	r.Must(&fsm.RegisterNode{Node: &model.Node{
		ID: proposal.ID("node"), Name: "n1", Datacenter: "dc1", NodePool: model.DefaultNodePool, Status: model.NodeStatusReady,
		Attributes: map[string]string{"driver.exec": "1"},
		Drivers:    map[string]*model.DriverInfo{"exec": {Detected: true, Healthy: true}},
		NodeResources: &model.NodeResources{
			Cpu: model.NodeCpuResources{CpuShares: 100_000}, Memory: model.NodeMemoryResources{MemoryMB: 100_000},
			Disk: model.NodeDiskResources{DiskMB: 1 << 20},
		},
	}})
	r.view = fleet.New(r.Store)
	r.scaler = New(Config{Store: r.Store, Usage: r, Queries: r})
	r.lead()
	t.Cleanup(func() { r.sub.Close(); r.view.Close() })
	j := model.NewJob(model.JobTypeService)
	j.ID = "web"
	g := model.NewTaskGroup(j)
	g.Name, g.Count = "g", count
	g.Scaling = &model.ScalingPolicy{Enabled: true, Min: 1, Max: 20, CPU: 50}
	task := model.NewTask(g)
	task.Name, task.Driver = "t", "exec"
	task.Resources.CPU = 200
	g.Tasks, j.TaskGroups = []*model.Task{task}, []*model.TaskGroup{g}
	if change != nil {
		change(g)
	}
	j.Canonicalize()
	r.Must(&fsm.RegisterJob{Job: j,
		Eval: proposal.Eval(proposal.ID("first"), model.TriggerJobRegister, model.NamespacedID{Namespace: j.Namespace, ID: j.ID}, j, r.now)})
	return r
}

// lead begins a new term.
func (r *rig) lead() {
	if r.sub != nil {
		r.sub.Close()
	}
	var snap *state.Snapshot
	snap, r.sub = r.Store.Subscribe(r.scaler.Reads()...)
	r.scaler.Reset(snap)
}

func (r *rig) Latest(string, string) []*usage.Instance {
	r.reads++
	var out []*usage.Instance
	for a := range r.Store.Snapshot().AllocsByJob("default", "web") {
		age := 20 * (1 - a.Index()%2) // every other instance's sample is as old as it can be
		if len(r.shares) <= age || a.Index() == r.silent {
			continue
		}
		if share, ok := r.shares[len(r.shares)-1-age][a.ID]; ok {
			out = append(out, &usage.Instance{
				AllocID: a.ID, Tasks: map[string]usage.Figures{"t": {"CPU": share, "Memory": share * (1 << 20)}},
				Scraped: []usage.Reading{{Metric: "other", Problem: "absent"}, {Metric: "busy", Value: share}},
			})
		}
	}
	return out
}

func (r *rig) Traffic(string, string, string) (usage.Traffic, bool) {
	return usage.Traffic{Requests: r.load, InFlight: r.load / 10}, true
}
func (r *rig) Want(queries []string)          { r.queries = queries }
func (r *rig) Result(string) (float64, error) { return r.load, r.err }
func (r *rig) job() *model.Job                { return r.Store.Snapshot().Job("default", "web") }

func (r *rig) step() ([]fsm.Command, time.Time) {
	changes, err := r.sub.Poll()
	if err != nil {
		r.t.Fatal(err)
	}
	r.scaler.Observe(changes)
	return r.scaler.Step(r.now, r.Store.Snapshot())
}

// pass lets time pass under a load, and returns the counts that the group changed to.
func (r *rig) pass(span time.Duration, load float64) []int {
	r.load = load
	var counts []int
	for range span / time.Second {
		r.now = r.now.Add(time.Second)
		before := r.job().TaskGroups[0].Count
		cmds, _ := r.step()
		for _, cmd := range cmds {
			if out, err := r.Propose(r.t.Context(), cmd); err != nil || out[0].Err != nil {
				r.t.Fatal(err, out)
			}
		}
		if count := r.job().TaskGroups[0].Count; count != before {
			counts = append(counts, count)
		}
		r.run()
	}
	return counts
}

// run does the work of the scheduler and the node.
func (r *rig) run() {
	for _, e := range slices.Collect(r.Store.Snapshot().EvalsByStatus(model.EvalPending)) {
		basis, err := r.view.At(r.t.Context(), 0)
		if err != nil {
			r.t.Fatal(err)
		}
		r.Must(&fsm.ApplyPlan{Plan: sched.Process(basis, e, basis.Env(e, r.now)).Plan})
	}
	shares := map[string]float64{}
	for a := range r.Store.Snapshot().AllocsByJob("default", "web") {
		switch {
		case a.Terminal() || a.Index() == r.stuck:
		case a.ClientStatus == model.ClientPending:
			r.Must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{
				ID: a.ID, ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning, StartedAt: r.now}},
				DeploymentStatus: &model.AllocDeploymentStatus{Healthy: new(true), ModifyIndex: a.AllocModifyIndex},
			}}})
		default:
			shares[a.ID] = 0
		}
	}
	for id := range shares {
		shares[id] = r.load / float64(len(shares))
	}
	r.shares = append(r.shares, shares)
}

// want checks the changes of the count, and a part of the explanation.
func (r *rig) want(got []int, reason string, counts ...int) {
	r.t.Helper()
	if notes := strings.Join(r.scaler.Explain(r.job()), "\n"); !slices.Equal(got, counts) || !strings.Contains(notes, reason) {
		r.t.Fatalf("counts %v, want %v and %q:\n%s", got, counts, reason, notes)
	}
}

func (r *rig) events() []*model.ScalingEvent {
	if row := r.Store.Snapshot().ScalingEvents("default", "web"); row != nil {
		return row.Groups["g"]
	}
	return nil
}

func TestCountFollowsAStepOfLoad(t *testing.T) {
	for name, policy := range map[string]model.ScalingPolicy{
		"cpu":       {CPU: 50},
		"memory":    {Metrics: []*model.ScalingMetric{{Name: "memory", Task: "t", Average: 100}}},
		"scraped":   {Metrics: []*model.ScalingMetric{{Name: "busy", Port: "80", Average: 100}}},
		"requests":  {Requests: 100},
		"in flight": {InFlight: 10},
		"query":     {Metrics: []*model.ScalingMetric{{Name: "queue", Query: "q", Average: 100}}},
	} {
		t.Run(name, func(t *testing.T) {
			policy.Enabled, policy.Min, policy.Max = true, 1, 20
			r := newRig(t, 1, func(g *model.TaskGroup) { g.Scaling = &policy })
			r.want(r.pass(time.Minute, 90), "which calls for 1")
			r.want(r.pass(30*time.Second, 380), "", 4)
			r.want(r.pass(2*window, 380), "which calls for 4")
			r.want(r.pass(window-interval, 150), "the down window of 5m holds the count at 4")
			falls := slices.DeleteFunc(r.pass(2*window, 150), func(n int) bool { return n == 3 }) // late samples called for it
			r.want(falls, "which calls for 2", 2)
			events := r.events()
			if e := events[len(events)-1]; r.job().Version != 0 || !strings.Contains(string(e.Meta), `"wanted":4`) ||
				!strings.Contains(e.Message, "calls for 4") {
				t.Errorf("version %d, first event %+v", r.job().Version, e)
			}
		})
	}
}

func TestLateSamplesCauseNoFlapping(t *testing.T) {
	r := newRig(t, 8, func(g *model.TaskGroup) { g.Scaling.Down = &model.ScalingPace{Tolerance: 0.1} })
	r.want(r.pass(time.Minute, 780), "")
	if got := r.pass(5*time.Minute, 280); len(got) == 0 || slices.Min(got) != 3 || got[len(got)-1] != 3 {
		t.Errorf("on the way down: %v", got)
	}
	if got := r.pass(5*time.Minute, 780); !slices.IsSorted(got) || !slices.Contains(got, 8) || slices.Max(got) != 8 {
		t.Errorf("on the way up: %v", got)
	}
}

func TestNewLeaderAndMissingSamplesNeverScaleDown(t *testing.T) {
	r := newRig(t, 4, nil)
	r.want(r.pass(window-time.Minute, 50), "")
	r.lead()
	r.want(r.pass(window-time.Minute, 50), "the window began anew")
	r.silent = 2
	r.want(r.pass(2*window, 50), "1 of 4 without a sample: node n1 has not reported on web.g[2]")
	r.lead()
	r.want(r.pass(2*window, 50), "does not fall")
	if e := r.events(); len(e) != 1 || !e[0].Error || e[0].Count != nil {
		t.Errorf("the problem is not one event: %+v", e)
	}
	r.silent = -1
	r.want(r.pass(2*window, 50), "", 2, 1)
}

func TestFailingQuery(t *testing.T) {
	r := newRig(t, 2, func(g *model.TaskGroup) {
		g.Scaling.Metrics = []*model.ScalingMetric{{Name: "queue", Query: "q", Average: 1000}}
	})
	r.err = errors.New("no series")
	r.want(r.pass(2*window, 50), "queue has no reading (no series)")
	if got := r.pass(2*time.Minute, 400); !slices.Contains(got, 4) || !slices.Equal(r.queries, []string{"q"}) {
		t.Errorf("counts %v, queries %v", got, r.queries)
	}
	r.Must(&fsm.DeregisterJob{Namespace: "default", ID: "web"})
	reads := r.reads
	r.want(r.pass(time.Minute, 4000), "the job is stopped")
	if _, wake := r.step(); !wake.IsZero() || r.reads != reads || r.queries != nil {
		t.Errorf("without autoscaled groups: a timer for %v, %d reads, queries %v", wake, r.reads-reads, r.queries)
	}
}

func TestQuotaHolds(t *testing.T) {
	r := newRig(t, 1, nil)
	limit := func(cpu int) {
		r.Must(&fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "q",
			Limits: []*tenancy.Limit{{Region: model.DefaultRegion, RegionLimit: &tenancy.Resources{CPU: cpu}}}}})
	}
	limit(700)
	r.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Quota: "q"}})
	r.want(r.pass(2*window, 500), `quota "q" allows only 3`, 3)
	if e := r.events(); len(e) != 2 || !e[0].Error {
		t.Errorf("events %+v", e)
	}
	limit(7000)
	r.want(r.pass(time.Minute, 500), "", 5)
}

func TestBudgetHolds(t *testing.T) {
	r := newRig(t, 6, func(g *model.TaskGroup) { g.DisruptionBudget = &model.Budget{MinAvailable: "3"} })
	r.stuck = 1
	r.want(r.pass(2*window, 50), "the disruption budget needs 4", 4)
	r.stuck = -1
	r.want(r.pass(2*window, 50), "the disruption budget needs 3", 3)
}

func TestLastReadyInstanceStays(t *testing.T) {
	r := newRig(t, 3, nil)
	r.stuck = 0
	r.want(r.pass(2*window, 50), "lower indexes are not ready", 2)
}

func TestWhatIsLeftAlone(t *testing.T) {
	r := newRig(t, 1, func(g *model.TaskGroup) { g.Scaling.Enabled = false })
	r.want(r.pass(time.Minute, 500), "switched off")
	r = newRig(t, 1, func(g *model.TaskGroup) { g.Scaling.CPU, g.Scaling.Policy = 0, map[string]any{"cooldown": "1m"} })
	r.want(r.pass(time.Minute, 500), "")

	r = newRig(t, 1, nil)
	r.pass(time.Minute, 50)
	for d := range r.Store.Snapshot().DeploymentsByJob("default", "web") {
		r.Must(&fsm.DeploymentStatus{ID: d.ID, Status: model.DeploymentPaused})
	}
	r.want(r.pass(time.Minute, 500), "calls for 5", 5) // it may grow
	r.want(r.pass(2*window, 0), "")

	r = newRig(t, 2, func(g *model.TaskGroup) {
		g.Scaling.CPU, g.Scaling.Requests = 0, 10
		g.Services = []*model.Service{{Name: "web", PortLabel: "80", Routes: []*model.Route{{Hosts: []string{"example.com"}, Idle: time.Minute}}}}
	})
	r.Must(&fsm.SetIdle{Group: "g", Idle: true,
		Eval: proposal.Eval(proposal.ID("idle"), model.TriggerScaling, model.NamespacedID{Namespace: "default", ID: "web"}, r.job(), r.now)})
	r.want(r.pass(2*window, 0), "idle until its next request")
}

func TestOperatorWinsARace(t *testing.T) {
	r := newRig(t, 1, func(g *model.TaskGroup) { g.Scaling.CPU, g.Scaling.Requests = 0, 10 })
	r.load = 30
	cmds, _ := r.step()
	r.Must(&fsm.ScaleJob{Namespace: "default", ID: "web", Group: "g", Count: 9})
	if out, err := r.Propose(t.Context(), cmds...); err != nil || len(out) != 1 || model.CodeOf(out[0].Err) != model.CodeConflict {
		t.Errorf("%v, %v", out, err)
	}
}
