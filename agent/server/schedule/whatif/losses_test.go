package whatif_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/sim/workload"
)

// app is what the test knows of a job by itself, so that its judgement shares no code with the forecast.
type app struct {
	*model.Job
	needs  []string
	enough int
	// usedMB is what an instance of an unsized job uses, or 0.
	usedMB int64
}

func unsized(id string, count int, usedMB int64) *app {
	a := &app{Job: service(id, count, model.UnstatedMemoryMB), enough: 1, usedMB: usedMB}
	task := a.TaskGroups[0].Tasks[0]
	task.Driver, task.Config = "docker", map[string]any{"image": "app:1", model.ConfigMemoryLimit: model.UnlimitedMemory}
	return a
}

func randomApp(dice *rand.Rand, i int, nodeMB int64) *app {
	id, count, size := fmt.Sprint("j", i), 1+dice.IntN(2), nodeMB/int64(3+dice.IntN(8))
	a := &app{Job: keeper(id, count, int(size), false), enough: 1}
	switch dice.IntN(8) {
	case 0, 1:
		a = unsized(id, count, size)
	case 2:
		a.Job = keeper(id, count, int(size), true)
	case 3:
		a.Job = keeper(id, count, int(size), count > 1)
		a.TaskGroups[0].Stateful = &model.StatefulConfig{}
	case 4:
		a.Job, a.enough = keeper(id, 3, int(size/2), true), 2
		a.TaskGroups[0].Stateful = &model.StatefulConfig{SelfReplicating: true}
	}
	g := a.TaskGroups[0]
	g.Services = []*model.Service{{Name: id}}
	if i > 0 && dice.IntN(2) == 0 {
		other := fmt.Sprint("j", dice.IntN(i))
		a.needs = []string{other}
		if g.Stateful == nil && dice.IntN(2) == 0 {
			g.DependsOn = []*model.Dependency{{Name: other, Job: other}}
		} else {
			g.Uses = []*model.Use{{Name: other}}
		}
	}
	return a
}

func (c *cluster) propose(command fsm.Body) {
	if _, err := (proposal.Writer{Store: c.Store, Proposer: c.Log}).Propose(c.t.Context(), "", command); err != nil {
		c.t.Fatal(err)
	}
}

// withContainers starts a cluster whose nodes have volumes and containers.
func withContainers(t *testing.T, seed uint64, nodes []*model.Node) *cluster {
	c := start(t, seed, 1)
	for _, n := range nodes {
		workload.AllowVolumes(n)
		n.Attributes["driver.docker"], n.Drivers["docker"] = "1", &model.DriverInfo{Detected: true, Healthy: true}
		c.register(n)
	}
	return c
}

// deploy runs an app, and records its size as the leader would.
func (c *cluster) deploy(a *app) {
	c.run(a.Job)
	time.Sleep(15 * time.Second)
	for x := range c.Store.Snapshot().AllocsByJob(a.Namespace, a.ID) {
		if a.usedMB > model.UnstatedMemoryMB {
			c.propose(&fsm.RecordMeasured{Allocs: []fsm.Measured{{AllocID: x.ID, MB: a.usedMB - model.UnstatedMemoryMB}}})
		}
	}
}

// placed returns the nodes of each app's running instances, and the memory that is in use on each node.
func (c *cluster) placed(apps []*app) (nodes map[string][]string, usedMB map[string]int64) {
	nodes, usedMB = map[string][]string{}, map[string]int64{}
	for _, a := range apps {
		for x := range c.Store.Snapshot().AllocsByJob(a.Namespace, a.ID) {
			if !x.Terminal() && x.ClientStatus == model.ClientRunning && !c.Dead(x.NodeID) {
				usedMB[x.NodeID] += max(a.usedMB, int64(a.TaskGroups[0].Tasks[0].Resources.MemoryMB))
				nodes[a.ID] = append(nodes[a.ID], x.NodeID)
			}
		}
	}
	return nodes, usedMB
}

// serving returns the apps of which enough instances run, on nodes that have the memory for them, while all that they need serves.
// A node that has already borne more than it has, because a new app grew there, can bear that.
func (c *cluster) serving(apps []*app, borneMB map[string]int64) (ids []string) {
	nodes, usedMB := c.placed(apps)
	hasMemory := func(id string) bool {
		return usedMB[id] <= max(borneMB[id], c.Store.Snapshot().Node(id).NodeResources.Memory.MemoryMB)
	}
	for _, a := range apps {
		lacks := slices.ContainsFunc(a.needs, func(id string) bool { return !slices.Contains(ids, id) })
		if !lacks && len(seq.Select(nodes[a.ID], hasMemory)) >= a.enough {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// score counts apps by what was foretold and what came.
type score struct{ up, down, upAfterAll, doubtfulUp, doubtfulDown int }

// lose compares the forecast for the loss of a node with that loss.
func (c *cluster) lose(lost *model.Node, apps []*app, n *score) {
	nodes, borneMB := c.placed(apps)
	before := c.serving(apps, borneMB)
	var risks []loss.Risk
	for _, m := range seq.Select(c.outlook().Machines, func(m loss.Machine) bool { return m.ID == lost.ID }) {
		risks = m.Risks
	}
	for v := range c.Store.Snapshot().Volumes(state.Range{}) {
		isElsewhere := func(id string) bool { return id != lost.ID }
		hasPeer := slices.ContainsFunc(apps, func(a *app) bool {
			return a.enough > 1 && strings.HasPrefix(v.Name, a.ID+"-") && slices.ContainsFunc(nodes[a.ID], isElsewhere)
		})
		isNamed := slices.ContainsFunc(risks, func(r loss.Risk) bool { return r.Harm == loss.Total && slices.Contains(r.Volumes, v.Name) })
		if v.NodeID == lost.ID && isNamed == hasPeer {
			c.t.Errorf("without %s, the loss of %s is predicted: %t", lost.Name, v.Name, isNamed)
		}
	}
	c.mu.Lock()
	c.lost[lost.ID] = true
	c.mu.Unlock()
	time.Sleep(3 * time.Minute)
	after := c.serving(apps, borneMB)
	for _, id := range before {
		said := seq.Select(risks, func(r loss.Risk) bool { return r.App == id && r.Down })
		isUp, isCalledDown := slices.Contains(after, id), slices.ContainsFunc(said, func(r loss.Risk) bool { return !r.Perhaps })
		switch isDoubtful := len(said) > 0 && !isCalledDown; {
		case isDoubtful && isUp:
			n.doubtfulUp++
		case isDoubtful:
			n.doubtfulDown++
		case isUp && isCalledDown:
			n.upAfterAll++
		case isUp:
			n.up++
		case isCalledDown:
			n.down++
		default:
			c.t.Errorf("without %s, %s is down, but the risks were %q", lost.Name, id, seq.Map(risks, func(r loss.Risk) string { return r.Text }))
		}
	}
}

func loseEachNode(t *testing.T, seeds uint64) {
	var n score
	for seed := range seeds {
		count := 2 + int(seed%3)
		for which := range count {
			synctest.Test(t, func(t *testing.T) {
				dice := rand.New(rand.NewPCG(seed, 8))
				nodes := make([]*model.Node, count)
				for i := range nodes {
					nodes[i] = machine(i)
					nodes[i].NodeResources.Memory.MemoryMB = 2000 + 1000*dice.Int64N(3)
				}
				c := withContainers(t, seed, nodes)
				defer c.stop()
				apps := make([]*app, 2+dice.IntN(8))
				for i := range apps {
					apps[i] = randomApp(dice, i, 3000)
					c.deploy(apps[i])
				}
				time.Sleep(time.Minute)
				c.lose(nodes[which], apps, &n)
				if t.Failed() {
					t.Logf("the seed is %d", seed)
				}
			})
		}
	}
	t.Logf("%d apps stayed up and %d went down as predicted, and %d stayed up against it", n.up, n.down, n.upAfterAll)
	t.Logf("of those that might be down, %d were, and %d were not", n.doubtfulDown, n.doubtfulUp)
	if n.up == 0 || n.down == 0 || 20*n.upAfterAll > n.down+n.upAfterAll {
		t.Error("want some of each prediction, and at most one false alarm in twenty")
	}
}

func TestWhatIsPredictedToStayUpDoes(t *testing.T) {
	tier.CI(t)
	loseEachNode(t, 100)
}

func TestAThousandClustersLoseEachNode(t *testing.T) {
	tier.Accept(t)
	loseEachNode(t, 1000)
}

func TestUnsizedAppsSpreadByWhatTheyUse(t *testing.T) {
	for which := range 3 {
		synctest.Test(t, func(t *testing.T) {
			nodes := []*model.Node{machine(0), machine(1), machine(2)}
			c := withContainers(t, 1, nodes)
			defer c.stop()
			var apps []*app
			for i, usedMB := range []int64{900, 20, 30, 700, 10, 40, 500, 80, 15, 600, 120, 25, 400, 200, 50, 300, 35, 150, 250, 60} {
				apps = append(apps, unsized(fmt.Sprint("app", i), 1, usedMB))
				c.deploy(apps[i])
			}
			if got := c.serving(apps, nil); len(got) != len(apps) {
				t.Fatalf("only these have their memory: %v", got)
			}
			var n score
			c.lose(nodes[which], apps, &n)
			if n.up != len(apps) {
				t.Errorf("without node %d: %+v", which, n)
			}
		})
	}
}

func TestWhoGetsTooLittleRoomIsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := machine(0)
		c := withContainers(t, 1, []*model.Node{lost})
		defer c.stop()
		for id, usedMB := range map[string]int64{"small": 100, "one": 800, "two": 700} {
			c.deploy(unsized(id, 1, usedMB))
		}
		other := machine(1)
		other.NodeResources.Memory.MemoryMB, other.Drivers, other.Attributes = 1000, lost.Drivers, lost.Attributes
		c.register(other)
		risks := c.outlook().Machines[0].Risks
		if len(risks) != 3 || slices.ContainsFunc(risks, func(r loss.Risk) bool { return !r.Perhaps }) {
			t.Errorf("the risks are %+v", risks)
		}
	})
}
