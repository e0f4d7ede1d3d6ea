package control

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
)

// rebalanceStage is a cluster in which everything but rebalancing is done by the test: its nodes
// start what is placed on them and end what is to be stopped, both within two seconds.
type rebalanceStage struct {
	*memlog.Log
	t     testing.TB
	now   time.Time
	c     *Rebalancer
	sub   *state.Subscription
	view  *fleet.View
	moved int
}

func newRebalanceStage(t testing.TB) *rebalanceStage {
	s := &rebalanceStage{Log: memlog.New(), t: t}
	s.now = s.Log.Now()
	s.Log.Now = func() time.Time { return s.now }
	s.view = fleet.New(s.Store)
	s.elect()
	return s
}

func (s *rebalanceStage) close() { s.sub.Close(); s.view.Close() }

// elect has another leader begin: it knows the state and nothing else.
func (s *rebalanceStage) elect() {
	if s.sub != nil {
		s.sub.Close()
	}
	s.c = NewRebalancer(func() { s.moved++ })
	snap, sub := s.Store.Subscribe(s.c.Reads()...)
	s.sub = sub
	s.c.Reset(snap)
}

func (s *rebalanceStage) node(i int) {
	s.Must(&fsm.RegisterNode{Node: &model.Node{
		ID: testID(i), Name: fmt.Sprint("n", i), Datacenter: "dc1", NodePool: model.DefaultNodePool, Status: model.NodeStatusReady,
		Attributes: map[string]string{"driver.mock_driver": "1"}, Drivers: map[string]*model.DriverInfo{"mock_driver": {Detected: true, Healthy: true}},
		NodeResources: &model.NodeResources{
			Cpu: model.NodeCpuResources{CpuShares: 4000}, Memory: model.NodeMemoryResources{MemoryMB: 4000}, Disk: model.NodeDiskResources{DiskMB: 1 << 20},
		},
	}})
}

func (s *rebalanceStage) job(id string, count, parallel int, change func(*model.TaskGroup)) {
	j := model.NewJob(model.JobTypeService)
	j.ID = id
	j.Name = id
	j.Datacenters = []string{"*"}
	g := model.NewTaskGroup(j)
	g.Name, g.Count = "g", count
	g.Migrate.MaxParallel, g.Migrate.MinHealthyTime = parallel, 5*time.Second
	task := model.NewTask(g)
	task.Name, task.Driver = "t", "mock_driver"
	task.Resources.CPU, task.Resources.MemoryMB = 100, 100
	g.Tasks = append(g.Tasks, task)
	j.TaskGroups = append(j.TaskGroups, g)
	j.Update, g.Update = nil, nil
	if change != nil {
		change(g)
	}
	s.Must(&fsm.RegisterJob{Job: j, Eval: &model.Evaluation{
		ID: "eval-" + id, Namespace: j.Namespace, JobID: id, Type: j.Type, Priority: 50, Status: model.EvalPending, TriggeredBy: model.TriggerJobRegister,
	}})
}

func (s *rebalanceStage) configure(c *model.RebalanceConfig) {
	s.Must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{SchedulerAlgorithm: model.AlgorithmSpread, Rebalance: c}})
}

// tick has two seconds go by.
func (s *rebalanceStage) tick() {
	changes, err := s.sub.Poll()
	if err != nil {
		s.t.Fatal(err)
	}
	s.c.Observe(changes)
	cmds, _ := s.c.Step(s.now, s.Store.Snapshot())
	for _, cmd := range cmds {
		if out, err := s.Propose(s.t.Context(), cmd); err != nil || out[0].Err != nil {
			s.t.Fatal(err, out)
		}
	}
	for e := range s.Store.Snapshot().EvalsByStatus(model.EvalPending) {
		basis, err := s.view.At(s.t.Context(), 0)
		if err != nil {
			s.t.Fatal(err)
		}
		s.Must(&fsm.ApplyPlan{Plan: sched.Process(basis, e, basis.Env(e, s.now)).Plan})
	}
	s.now = s.now.Add(2 * time.Second)
	up := &fsm.UpdateAllocs{}
	for a := range s.Store.Snapshot().Allocs(state.Range{}) {
		switch {
		case a.ClientTerminal():
		case a.ServerTerminal():
			up.Updates = append(up.Updates,
				&model.AllocUpdate{ID: a.ID, ClientStatus: model.ClientComplete, TaskStates: map[string]*model.TaskState{"t": {State: model.TaskDead}}})
		case a.ClientStatus == model.ClientPending:
			up.Updates = append(up.Updates, &model.AllocUpdate{ID: a.ID, ClientStatus: model.ClientRunning,
				TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning, StartedAt: s.now}}})
		}
	}
	if len(up.Updates) > 0 {
		s.Must(up)
	}
}

func (s *rebalanceStage) pass(d time.Duration, check func()) {
	for end := s.now.Add(d); s.now.Before(end); {
		s.tick()
		if check != nil {
			check()
		}
	}
}

// on counts what runs on each of the first nodes.
func (s *rebalanceStage) on(nodes int) (out []int) {
	for i := range nodes {
		n := 0
		for a := range s.Store.Snapshot().AllocsByNode(testID(i)) {
			if !a.Terminal() {
				n++
			}
		}
		out = append(out, n)
	}
	return out
}

// moves are when instances were moved, since the beginning.
func (s *rebalanceStage) moves() (out []time.Time) {
	for a := range s.Store.Snapshot().Allocs(state.Range{}) {
		if prev := s.Store.Snapshot().Alloc(a.PreviousAllocation); prev != nil && prev.Rebalancing() {
			out = append(out, time.Unix(0, a.CreateTime))
		}
	}
	return out
}

func TestNewNodesAreUsed(t *testing.T) {
	s := newRebalanceStage(t)
	defer s.close()
	s.configure(nil)
	s.node(0)
	s.node(1)
	s.job("web", 12, 1, nil)
	s.job("api", 12, 2, nil)
	s.job("db", 4, 1, func(g *model.TaskGroup) {
		g.Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: "host", Source: "data"}}
	})
	s.pass(time.Minute, nil)
	s.node(2)
	s.node(3)
	s.pass(5*time.Minute, nil)
	if n := len(s.moves()); n != 0 {
		t.Fatalf("%d moved though it is off", n)
	}
	s.configure(&model.RebalanceConfig{Enabled: true, MaxMoves: 3, MinGain: 0.05})
	s.pass(time.Minute, nil)
	if n := len(s.moves()); n == 0 || n > 3 {
		t.Fatalf("%d moved in the first minute", n)
	}
	s.pass(30*time.Minute, nil)
	on, n := s.on(4), len(s.moves())
	if on[2] < 4 || on[3] < 4 || s.moved != n {
		t.Errorf("after %d moves (%d told) the nodes have %v", n, s.moved, on)
	}
	s.pass(30*time.Minute, nil)
	if more := len(s.moves()) - n; more != 0 {
		t.Errorf("it does not end: %d more moves", more)
	}
}

// What was asked to move and has no better place by then runs on, and is not asked for ever.
func TestCalledOff(t *testing.T) {
	s := newRebalanceStage(t)
	defer s.close()
	s.configure(&model.RebalanceConfig{Enabled: true})
	s.node(0)
	s.node(1)
	s.job("web", 4, 1, nil)
	s.pass(time.Minute, nil)
	yes := true
	var asked string
	for a := range s.Store.Snapshot().AllocsByNode(testID(0)) {
		asked = a.ID
	}
	s.Must(&fsm.TransitionAllocs{Transitions: []fsm.AllocTransition{{ID: asked, Transition: model.DesiredTransition{Migrate: &yes, Rebalance: &yes}}}})
	s.pass(20*time.Second, nil)
	if a := s.Store.Snapshot().Alloc(asked); a.ServerTerminal() || a.Rebalancing() || *a.DesiredTransition.Migrate {
		t.Errorf("%+v", a.DesiredTransition)
	}
}

func TestNothingMovesInUnrest(t *testing.T) {
	s := newRebalanceStage(t)
	defer s.close()
	s.configure(&model.RebalanceConfig{Enabled: true})
	s.node(0)
	s.job("web", 8, 8, nil)
	s.pass(time.Minute, nil)
	s.node(1)
	s.Must(&fsm.NodeDrain{NodeID: testID(1), Spec: &model.DrainSpec{}})
	s.node(2)
	s.pass(5*time.Minute, nil)
	if n := len(s.moves()); n != 0 {
		t.Errorf("%d moved beside a drain", n)
	}
	s.Must(&fsm.NodeDrain{NodeID: testID(1), Complete: true, StartedAt: s.Store.Snapshot().Node(testID(1)).DrainStrategy.StartedAt})
	s.pass(5*time.Minute, nil)
	if on := s.on(3); on[2] < 3 {
		t.Errorf("after it %v", on)
	}
}

// Whatever there is, and whoever leads: no more move in any minute than may, no group has
// fewer healthy instances than its migrate block allows, and it ends.
func TestBounds(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newRebalanceStage(t)
		defer s.close()
		rate := rapid.IntRange(2, 8).Draw(rt, "rate")
		s.configure(&model.RebalanceConfig{Enabled: true, MaxMoves: rate})
		s.node(0)
		parallel := map[string]int{}
		count := map[string]int{}
		total := 0
		for i := range rapid.IntRange(1, 3).Draw(rt, "jobs") {
			name := fmt.Sprint("j", i)
			parallel[name], count[name] = rapid.IntRange(1, 4).Draw(rt, "parallel"), rapid.IntRange(1, 6).Draw(rt, "count")
			s.job(name, count[name], parallel[name], nil)
			total += count[name]
		}
		s.pass(20*time.Second, nil)
		for i := range rapid.IntRange(1, 4).Draw(rt, "nodes") {
			s.node(1 + i)
		}
		change := rapid.IntRange(5, 100).Draw(rt, "election")
		s.pass(time.Duration(3+total/rate)*time.Minute, func() {
			change--
			if change == 0 {
				s.elect()
				change = rapid.IntRange(5, 100).Draw(rt, "election")
			}
			for name, n := range count {
				healthy := 0
				for a := range s.Store.Snapshot().AllocsByJob(model.DefaultNamespace, name) {
					if a.ClientStatus == model.ClientRunning && a.DesiredStatus == model.DesiredRun &&
						!a.TaskStates["t"].StartedAt.After(s.now.Add(-5*time.Second)) {
						healthy++
					}
				}
				if healthy < n-parallel[name] {
					rt.Fatalf("%s: %d of %d are healthy, %d may be away", name, healthy, n, parallel[name])
				}
			}
		})
		all := s.moves()
		for _, from := range all {
			n := 0
			for _, at := range all {
				if d := at.Sub(from); d >= 0 && d < time.Minute {
					n++
				}
			}
			if n > rate {
				rt.Fatalf("%d moved within a minute, %d may", n, rate)
			}
		}
		s.pass(2*time.Minute, nil)
		if len(s.moves()) > len(all) {
			rt.Fatalf("it does not end: %d moves, then %d", len(all), len(s.moves()))
		}
	})
}
