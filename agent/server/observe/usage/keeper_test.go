package usage

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// cluster is servers that share one store and one clock.
type cluster struct {
	t       testing.TB
	store   *state.Store
	now     time.Time
	callers []rpc.Caller
}

func newCluster(t testing.TB) *cluster {
	return &cluster{t: t, store: state.New(), now: time.Unix(1e9, 0)}
}

func (c *cluster) server() *Keeper {
	own := len(c.callers)
	k := New(Config{Store: c.store, Peers: func() []rpc.Caller { return slices.Delete(slices.Clone(c.callers), own, own+1) }})
	k.now = func() time.Time { return c.now }
	srv := rpc.NewServer(rpc.Config{})
	k.Register(srv)
	c.callers = append(c.callers, srv.Caller())
	return k
}

func (c *cluster) write(change func(*state.Txn)) {
	txn := c.store.Begin(c.store.Snapshot().Index() + 1)
	change(txn)
	txn.Publish()
}

// run stores a job with an allocation on each node. They are named job@node.
func (c *cluster) run(id string, nodes ...string) *model.Job {
	index := c.store.Snapshot().Index() + 1
	task := &model.Task{Name: "t", Resources: &model.Resources{CPU: 1000, MemoryMB: 64}}
	job := &model.Job{Namespace: "default", ID: id, CreateIndex: index, TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{task}}}}
	c.write(func(txn *state.Txn) {
		txn.Put(job)
		for i, node := range nodes {
			txn.Put(&model.Node{ID: node, Name: node, SecretID: "secret"})
			txn.Put(&model.Allocation{
				ID: id + "@" + node, Name: model.AllocName(id, "g", i), Namespace: "default",
				JobID: id, Job: job, TaskGroup: "g", NodeID: node, CreateIndex: index,
				DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
				AllocatedResources: &model.AllocatedResources{Tasks: map[string]*model.AllocatedTaskResources{"t": {}}},
			})
		}
	})
	return job
}

// report has a node say that each of the allocations uses so many MHz.
func (c *cluster) report(k *Keeper, node string, mhz float32, allocs ...string) {
	r := &msg.UsageReportRequest{NodeProof: msg.NodeProof{NodeID: node, SecretID: "secret"}}
	for _, id := range allocs {
		r.Report.Tasks = append(r.Report.Tasks, usage.TaskSample{AllocID: id, Task: "t", Values: usage.Values{usage.CPU: mhz, usage.Memory: 50 << 20}})
	}
	if _, err := k.fromNode(c.t.Context(), r); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) group(k *Keeper, job string, since time.Duration) *usage.Group {
	out, err := k.groups(c.t.Context(), &msg.UsageQuery{ID: job, Window: usage.Window{Since: since}})
	if err != nil || len(out.Groups) != 1 {
		c.t.Fatalf("%+v, %v", out, err)
	}
	return out.Groups[0]
}

// Nodes report at any moment of a step, to any server, and some of them twice.
func TestSumsAreSteady(t *testing.T) {
	for seed := range uint64(20) {
		dice := rand.New(rand.NewPCG(seed, 0))
		c := newCluster(t)
		servers := []*Keeper{c.server(), c.server(), c.server()}
		nodes := []string{"a", "b", "c", "d"}
		c.run("web", nodes...)
		for step := range 40 {
			due := []int{dice.IntN(10), dice.IntN(10), dice.IntN(10), dice.IntN(10)}
			for second := range 10 {
				for i, node := range nodes {
					if second == due[i] || dice.IntN(30) == 0 {
						c.report(servers[dice.IntN(3)], node, 100, "web@"+node)
					}
				}
				if second%3 == 1 {
					if step > 1 {
						servers[second/3].record(c.now)
					}
					servers[second/3].share(t.Context())
				}
				c.now = c.now.Add(time.Second)
			}
		}
		for i, k := range servers {
			cpu := c.group(k, "web", 38*usage.Step).History.Values["CPU"]
			if len(cpu) != 38 || slices.ContainsFunc(cpu, func(v float32) bool { return v != 400 }) {
				t.Fatalf("seed %d, server %d: %v", seed, i, cpu)
			}
		}
	}
}

func TestSumOfNodes(t *testing.T) {
	c := newCluster(t)
	k := c.server()
	c.write(func(txn *state.Txn) {
		for _, id := range []string{"a", "b", "silent"} {
			have := &model.NodeResources{}
			have.Cpu.CpuShares = 1000
			txn.Put(&model.Node{ID: id, NodeResources: have})
		}
	})
	for id, mhz := range map[string]float32{"a": 100, "b": 30, "purged": 5} {
		k.accept(id, usage.Report{Node: usage.Values{usage.CPU: mhz}}, c.now)
	}
	out, err := k.nodes(t.Context(), &msg.UsageQuery{Sum: true})
	if err != nil || len(out.Nodes) != 1 {
		t.Fatalf("%+v, %v", out, err)
	}
	if sum := out.Nodes[0]; len(sum.Now) != 1 || sum.Now["CPU"] != 130 || sum.Capacity["CPU"] != 2000 {
		t.Errorf("the sum is %+v, want 130 of 2000 MHz", sum)
	}
}

func TestWhatCounts(t *testing.T) {
	c := newCluster(t)
	k := c.server()
	job := c.run("web", "a", "b")
	want := func(what, figures string, instances int) {
		t.Helper()
		k.record(c.now)
		now := c.group(k, "web", 0).Now
		if got := fmt.Sprint(now["CPU"], now["Instances"]); got != figures || len(k.Latest("default", "web")) != instances {
			t.Errorf("%s: CPU and instances are %s, want %s; latest: %v", what, got, figures, k.Latest("default", "web"))
		}
	}
	c.report(k, "a", 100, "web@a", "web@a", "web@b", "nothing")
	want("a node's own allocation, once", "100 1", 1)
	c.report(k, "b", -5, "web@b")
	want("an impossible value", "100 2", 2)
	c.report(k, "b", 30, "web@b")
	want("two nodes", "130 2", 2)
	c.write(func(txn *state.Txn) {
		ended := *txn.Alloc("web@a")
		ended.ClientStatus = model.ClientFailed
		txn.Put(&ended)
	})
	want("an allocation has ended", "30 1", 1)
	c.now = c.now.Add(fresh + time.Second)
	want("the nodes are silent", "0 0", 0)
	if len(c.group(k, "web", 0).History.Values) == 0 {
		t.Error("the history has gone with the allocations")
	}
	c.write(func(txn *state.Txn) {
		txn.Delete(job)
		txn.Delete(txn.Node("a"))
	})
	c.run("web")
	k.record(c.now)
	if len(k.series) != 1 || k.series[msg.UsageKey{NodeID: "b"}] == nil {
		t.Errorf("after purging, there are %v", k.series)
	}
	_, err := k.fromNode(t.Context(), &msg.UsageReportRequest{NodeProof: msg.NodeProof{NodeID: "b", SecretID: "wrong"}})
	if model.CodeOf(err) != model.CodeDenied {
		t.Errorf("with a wrong secret: %v", err)
	}
}

func TestLaunchesCountAsTheirParent(t *testing.T) {
	c := newCluster(t)
	k := c.server()
	c.run("backup")
	for _, id := range []string{"backup/1", "backup/2"} {
		launch := *c.run(id, "a")
		launch.ParentID = "backup"
		c.write(func(txn *state.Txn) { txn.Put(&launch) })
	}
	c.report(k, "a", 100, "backup/1@a", "backup/2@a")
	if g := c.group(k, "backup", 0); g.Now["CPU"] != 200 || len(g.Instances) != 2 {
		t.Errorf("%+v", g)
	}
}

func TestAdviceIsCopiedAndEndsWithTheRequest(t *testing.T) {
	c := newCluster(t)
	old := c.server()
	job := *c.run("web", "a", "b")
	for range 7 * time.Hour / usage.Step {
		c.report(old, "a", 10, "web@a")
		c.report(old, "b", 100, "web@b")
		old.record(c.now)
		c.now = c.now.Add(usage.Step)
	}
	k := c.server()
	if !k.copyIn(t.Context()) {
		t.Fatal("nothing was copied")
	}
	g := c.group(k, "web", 6*time.Hour)
	if len(g.Advice) != 1 || g.Advice[0].CPU.Advised != 150 || g.Advice[0].Memory != nil || g.History.Values["CPU"][0] != 110 {
		t.Fatalf("%+v", g)
	}
	job.TaskGroups = []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{{Name: "t", Resources: &model.Resources{CPU: 900, MemoryMB: 64}}}}}
	c.write(func(txn *state.Txn) { txn.Put(&job) })
	if g := c.group(k, "web", 0); len(g.Advice) > 0 {
		t.Errorf("advice on an earlier request: %+v", g.Advice[0])
	}
}

// A server that starts late has the earlier history, then a gap, and no sum of only some nodes.
func TestNewServerRecordsNoPartialSum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.run("web", "a")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		servers := []*Keeper{c.server(), c.server()}
		for _, k := range servers {
			k.now = time.Now
		}
		for step := range 12 {
			if step%6 == 0 {
				go servers[step/6].Run(ctx)
			}
			c.report(servers[0], "a", 100, "web@a")
			time.Sleep(usage.Step) // of the test's own clock
		}
		if got := fmt.Sprint(c.group(servers[1], "web", 8*usage.Step).History.Values["CPU"][:2]); got != "[100 100]" {
			t.Errorf("before its start: %s", got)
		}
		if got := fmt.Sprint(c.group(servers[1], "web", 5*usage.Step).History.Values["CPU"]); got != "[NaN 100 100 100 100]" {
			t.Errorf("after its start: %s", got)
		}
	})
}

// crowd runs so many jobs of one allocation on nodes of 100, and returns a function that has all nodes report.
func (c *cluster) crowd(k *Keeper, jobs int) func(v float32) {
	reports := map[string][]usage.TaskSample{}
	for i := range jobs {
		node := "n" + strconv.Itoa(i/100)
		c.run(strconv.Itoa(i), node)
		reports[node] = append(reports[node], usage.TaskSample{AllocID: strconv.Itoa(i) + "@" + node, Task: "t"})
	}
	return func(v float32) {
		values := usage.Values{v, v, v, v, v, v, v}
		for node, tasks := range reports {
			for i := range tasks {
				tasks[i].Values = values
			}
			k.accept(node, usage.Report{Node: values, Tasks: tasks}, c.now)
		}
	}
}

func TestSeriesAreBounded(t *testing.T) {
	c := newCluster(t)
	k := c.server()
	c.crowd(k, maxSeries+100)(1)
	k.record(c.now)
	if len(k.series) != maxSeries || k.full != fullSeries {
		t.Errorf("%d series, of which %d have a day", len(k.series), k.full)
	}
	out, err := k.groups(t.Context(), &msg.UsageQuery{})
	if err != nil || len(out.Groups) != maxSeries+100 {
		t.Fatalf("groups without a history are not listed: %v", err)
	}
	c.now = c.now.Add(usage.Kept + time.Minute)
	k.record(c.now)
	if len(k.series) > 0 {
		t.Errorf("%d series are older than a day", len(k.series))
	}
}
