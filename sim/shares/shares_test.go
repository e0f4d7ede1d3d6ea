// Package shares runs the broker, a worker and the planner on virtual time, while teams want more room than there is.
package shares

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/schedule/planner"
	"github.com/steppe-project/steppe/agent/server/schedule/worker"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	slotMB = 100
	// tick is the time between two steps of the broker. Work ends at every few, so the broker never catches up.
	tick = 200 * time.Millisecond
)

type world struct {
	t       *testing.T
	dice    *rand.Rand
	log     *memlog.Log
	now     time.Time
	broker  *broker.Broker
	changes *state.Subscription
	plans   *planner.Planner
	worker  *worker.Workers
	// runTime is the mean time that an instance runs, and ends has the end of each.
	runTime   time.Duration
	ends      map[string]time.Time
	delivered []*model.Evaluation
	jobs      int
}

func newWorld(t *testing.T, seed uint64, nodes, slotsEach int, weights map[string]float64) *world {
	w := &world{t: t, dice: rand.New(rand.NewPCG(seed, 0)), log: memlog.New(), broker: broker.New(), runTime: time.Minute, ends: map[string]time.Time{}}
	w.now = w.log.Now()
	for name, weight := range weights {
		w.log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: name, SchedulerConfiguration: &tenancy.SchedulingRules{Weight: &weight}}})
	}
	for n := range nodes {
		id := fmt.Sprint("n", n)
		w.log.Must(&fsm.RegisterNode{Node: &model.Node{
			ID: id, Name: id, Datacenter: "dc1", NodePool: model.DefaultNodePool, Status: model.NodeStatusReady, ComputedClass: "usual",
			SchedulingEligibility: model.NodeEligible, Attributes: map[string]string{"driver.raw_exec": "1"},
			NodeResources: &model.NodeResources{
				Cpu: model.NodeCpuResources{CpuShares: 1_000_000}, Memory: model.NodeMemoryResources{MemoryMB: int64(slotMB * slotsEach)},
				Disk: model.NodeDiskResources{DiskMB: 1 << 20},
			},
		}})
	}
	view, quiet := fleet.New(w.log.Store), slog.New(slog.DiscardHandler)
	t.Cleanup(view.Close)
	w.plans = planner.New(planner.Config{View: view, Proposer: w.log, Logger: quiet})
	w.worker = worker.New(worker.Config{View: view, Planner: w, Proposer: w.log, Now: func() time.Time { return w.now }, Logger: quiet})
	w.elect()
	return w
}

// elect starts the broker anew, as a new leader does.
func (w *world) elect() {
	if w.changes != nil {
		w.changes.Close()
	}
	snap, changes := w.log.Store.Subscribe(w.broker.Reads()...)
	w.changes, w.delivered = changes, nil
	w.broker.Reset(snap)
}

// Submit implements worker.Planner.
func (w *world) Submit(ctx context.Context, eval *model.Evaluation, plan *model.Plan) error {
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			w.ends[p.ID] = w.now.Add(w.runTime/2 + time.Duration(w.dice.Int64N(int64(w.runTime))))
		}
	}
	return w.plans.Work(ctx, eval, plan)
}

// add registers a batch job of some instances, which are a gang if there are several.
func (w *world) add(namespace string, count, slots int) string {
	return w.addJob(namespace, count, slots, count > 1)
}

func (w *world) addJob(namespace string, count, slots int, isGang bool) string {
	w.jobs++
	j := model.NewJob(model.JobTypeBatch)
	j.Namespace, j.ID, j.Datacenters, j.NodePool = namespace, fmt.Sprint("job", w.jobs), []string{"*"}, model.DefaultNodePool
	g := model.NewTaskGroup(j)
	task := model.NewTask(g)
	j.Name, g.Name, g.Count = j.ID, "g", count
	task.Name, task.Driver, task.Resources.MemoryMB = "t", "raw_exec", slotMB*slots
	if isGang {
		g.Gang = &model.GangConfig{}
	}
	g.Tasks, j.TaskGroups = []*model.Task{task}, []*model.TaskGroup{g}
	w.log.Must(&fsm.RegisterJob{Job: j, Eval: &model.Evaluation{
		ID: "eval-" + j.ID, Namespace: namespace, JobID: j.ID, Type: j.Type, Priority: j.Priority, Status: model.EvalPending,
		TriggeredBy: model.TriggerJobRegister, CreateTime: w.now.UnixNano(),
	}})
	w.observe()
	return j.ID
}

func (w *world) flood(namespace string, jobs, slots int) {
	for range jobs {
		w.add(namespace, 1, slots)
	}
}

func (w *world) observe() {
	for {
		changes, err := w.changes.Poll()
		if err != nil {
			w.t.Fatal(err)
		}
		if len(changes) == 0 {
			return
		}
		w.broker.Observe(changes)
	}
}

// step ends work at a random place among the decisions, as happens on a real leader.
func (w *world) step() {
	endsAt := w.dice.IntN(2 * (len(w.delivered) + 1))
	for i, eval := range w.delivered {
		if i == endsAt {
			w.endWork()
		}
		w.worker.Work(w.t.Context(), eval)
	}
	w.endWork()
	w.observe()
	commands, _ := w.broker.Step(w.now, w.log.Store.Snapshot())
	w.delivered = w.broker.Deliver(w.now, 64)
	if len(commands) > 0 {
		if _, err := w.log.Propose(w.t.Context(), commands...); err != nil {
			w.t.Fatal(err)
		}
	}
	w.now = w.now.Add(tick)
}

func (w *world) endWork() {
	var updates []*model.AllocUpdate
	for _, id := range seq.SortedKeys(w.ends) {
		if w.ends[id].Before(w.now) {
			delete(w.ends, id)
			done := map[string]*model.TaskState{"t": {State: model.TaskDead}}
			updates = append(updates, &model.AllocUpdate{ID: id, Order: 1, ClientStatus: model.ClientComplete, TaskStates: done})
		}
	}
	if len(updates) > 0 {
		w.log.Must(&fsm.UpdateAllocs{Updates: updates})
	}
}

// run returns the mean number of instances of each namespace during a time.
func (w *world) run(d time.Duration) map[string]float64 {
	mean := map[string]float64{}
	for range d / tick {
		w.step()
		for id := range w.ends {
			if a := w.log.Store.Snapshot().Alloc(id); a != nil {
				mean[a.Namespace] += float64(tick) / float64(d)
			}
		}
	}
	return mean
}

func (w *world) hasStarted(namespace, job string) bool {
	return seq.Any(w.log.Store.Snapshot().AllocsByJob(namespace, job), func(*model.Allocation) bool { return true })
}

func testFloods(t *testing.T, jobs, slots int, weightOfB float64) {
	w := newWorld(t, tier.Seed(t), 4, slots/4, map[string]float64{"a": 1, "b": weightOfB})
	w.flood("a", jobs, 1)
	w.run(20 * time.Second)
	w.flood("b", jobs, 1)
	w.run(2 * time.Minute)
	w.elect()
	got := w.run(2 * time.Minute)
	t.Logf("of %d places, a has had %.1f and b %.1f", slots, got["a"], got["b"])
	for name, weight := range map[string]float64{"a": 1, "b": weightOfB} {
		if want := float64(slots) * weight / (1 + weightOfB); math.Abs(got[name]/want-1) > 0.05 {
			t.Errorf("%s has had %.1f places, want %.1f", name, got[name], want)
		}
	}
}

func TestWeights(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	testFloods(t, 600, 100, 3)
}

func TestFloods(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	testFloods(t, 5000, 100, 1)
}

// TestNobodyStarves has one team keep the cluster full of small jobs, and add one every two seconds. The other's job may need many places at once.
func TestNobodyStarves(t *testing.T) {
	for name, size := range map[string]struct{ count, slots int }{"small": {1, 1}, "large": {1, 3}, "gang": {8, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, tier.Seed(t), 2, 10, map[string]float64{"a": 1, "b": 1})
			w.flood("a", 150, 1)
			w.run(10 * time.Second)
			job, began := w.add("b", size.count, size.slots), w.now
			patience := map[bool]time.Duration{true: 30 * time.Second, false: 5 * time.Minute}[name == "small"]
			for !w.hasStarted("b", job) {
				w.add("a", 1, 1)
				w.run(2 * time.Second)
				if w.now.Sub(began) > patience {
					t.Fatalf("the job has not started in %v", patience)
				}
			}
		})
	}
}

// TestLargeWorkBehindTwoTeams has two teams flood with one large job each. The third needs more than its share at once.
func TestLargeWorkBehindTwoTeams(t *testing.T) {
	for name, size := range map[string]struct{ count, slots int }{"a whole node": {1, 4}, "a gang": {6, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, tier.Seed(t), 2, 4, map[string]float64{"a": 3, "b": 1, "c": 1})
			w.runTime = 15 * time.Second
			w.addJob("a", 300, 1, false)
			w.addJob("b", 300, 1, false)
			w.run(30 * time.Second)
			job := w.add("c", size.count, size.slots)
			w.run(2 * time.Minute)
			if !w.hasStarted("c", job) {
				t.Error("the job has not started")
			}
		})
	}
}

// TestWorkThatNeverFits has a team without any share wait for what not even an empty cluster has. That must cost the other nothing.
func TestWorkThatNeverFits(t *testing.T) {
	for name, c := range map[string]struct{ count, slots int }{"larger than a node": {1, 11}, "larger than the cluster": {21, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, tier.Seed(t), 2, 10, map[string]float64{"a": 1, "b": 1})
			w.flood("a", 120, 1)
			w.run(time.Second)
			for range 40 {
				w.add("b", c.count, c.slots)
			}
			for minute := range 3 {
				if got := w.run(time.Minute)["a"]; got < 17 {
					t.Errorf("in minute %d, a has had %.1f of 20 places", minute, got)
				}
			}
		})
	}
}

// TestHeldWorkGoesOn submits a job while its room is held. Nothing ends afterwards, so only the end of the hold can start it.
func TestHeldWorkGoesOn(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 1, 10, map[string]float64{"a": 1, "b": 1})
	w.runTime = time.Hour
	w.flood("a", 8, 1)
	w.run(time.Second)
	w.add("a", 1, 3)
	w.add("b", 4, 1)
	w.run(70 * time.Second)
	late := w.add("a", 1, 1)
	w.run(20 * time.Second)
	w.elect()
	w.run(20 * time.Second)
	if w.hasStarted("a", late) {
		t.Fatal("it has taken room that is held")
	}
	w.run(20 * time.Second)
	if !w.hasStarted("a", late) {
		t.Error("it still waits after the hold")
	}
}

func TestExplanation(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 1, 10, map[string]float64{"a": 1, "b": 2})
	w.runTime = time.Hour
	w.flood("a", 10, 1)
	w.run(time.Second)
	late, gang := w.add("a", 1, 1), w.add("b", 4, 1)
	w.run(70 * time.Second)
	explain := func(namespace, job string, mayName bool) string {
		return strings.Join(broker.ExplainTurn(w.log.Store.Snapshot(), namespace, job, w.now, func(string) bool { return mayName }), "\n")
	}
	want := "this namespace uses 100% of the cluster, so free room goes first to namespace b, which uses 0% of the cluster at a weight of 2\n" +
		"for up to 50s it takes no free room while its namespace has the larger share, so that enough gathers for a job of namespace b"
	if got := explain("a", late, true); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	if got := explain("a", late, false); strings.Contains(got, "namespace b") || !strings.Contains(got, "another namespace") {
		t.Errorf("a stranger is told: %s", got)
	}
	if got := explain("b", gang, true); got != "for up to 50s the batch jobs of namespaces with a larger share leave free room to it" {
		t.Errorf("nobody is ahead of the gang, but: %s", got)
	}
}
