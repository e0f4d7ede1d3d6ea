package whatif_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/server/schedule/outlook"
	"github.com/steppe-project/steppe/agent/server/schedule/whatif"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/sim/workload"
)

func (c *cluster) outlook(voters ...outlook.Server) *loss.Outlook {
	forecasts := whatif.New(whatif.Config{Source: c.source, Proposer: c.Log, Now: c.Now, Admit: admitIn, Region: model.DefaultRegion})
	return outlook.New(outlook.Config{
		Store: c.Store, Without: forecasts.Without, Now: c.Now, Voters: func() []outlook.Server { return voters },
		Place: func(context.Context, *model.HostVolume) (*model.Node, string, error) { return nil, "", nil },
	}).Current(c.t.Context())
}

func (c *cluster) storageNodes(count int) (nodes []*model.Node) {
	for i := range count {
		n := workload.Node(c.dice, i+1, c.uid(), c.uid())
		workload.AllowVolumes(n)
		c.register(n)
		nodes = append(nodes, n)
	}
	return nodes
}

// keeper is a service with one group, with a volume for each instance if keeps is set.
func keeper(id string, count, memoryMB int, keeps bool) *model.Job {
	job := service(id, count, memoryMB)
	if keeps {
		job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Source: id + "-data", Create: true, PerAlloc: count > 1}}
	}
	return job
}

func TestNewVolumesAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 1, 1)
		defer c.stop()
		nodes := []*model.Node{machine(1), machine(2), machine(3)}
		for _, n := range nodes {
			workload.AllowVolumes(n)
			c.register(n)
		}
		for _, id := range []string{"a", "b", "c"} {
			c.run(keeper(id, 1, 10, true))
			time.Sleep(time.Second)
		}
		c.run(keeper("set", 3, 10, true))
		time.Sleep(time.Minute)
		for _, n := range nodes {
			if got := c.Store.Snapshot().VolumesPerNode()[n.ID]; got != 2 {
				t.Errorf("%s has %d of the 6 volumes", n.Name, got)
			}
		}
	})
}

func TestTheOnlyServerIsARisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 1, 1)
		defer c.stop()
		c.storageNodes(2)
		fenced := keeper("fenced", 1, 10, false)
		fenced.TaskGroups[0].Disconnect = &model.DisconnectStrategy{StopOnClientAfter: 10 * time.Second, Replace: true}
		c.run(fenced)
		c.run(keeper("web", 1, 10, false))
		time.Sleep(time.Minute)
		if got := c.outlook(outlook.Server{ID: "a"}, outlook.Server{ID: "b"}, outlook.Server{ID: "c"}); len(got.Machines) > 0 || got.Count != 5 {
			t.Errorf("with three servers and room: %+v", got)
		}
		var host string
		for a := range c.Store.Snapshot().AllocsByJob(model.DefaultNamespace, "web") {
			host = a.NodeID
		}
		if got := fmt.Sprint(c.outlook(outlook.Server{ID: "a"}).Machines); !strings.Contains(got, "fenced is down") || strings.Contains(got, "web is") {
			t.Errorf("with one server that runs nothing: %s", got)
		}
		got := fmt.Sprint(c.outlook(outlook.Server{ID: host}).Machines)
		if !strings.Contains(got, "the cluster has no leader") || !strings.Contains(got, "web is down until you act, because no leader") {
			t.Errorf("with one server: %s", got)
		}
	})
}

func TestManyJobsAreNotSimulatedForARequest(t *testing.T) {
	for jobs, want := range map[int]int{200: 3, 201: 0} {
		l, simulated := newLarge(t, 3, jobs, 1), 0
		without := func(context.Context, string, time.Duration) (*state.Snapshot, error) {
			simulated++
			return l.Store.Snapshot(), nil
		}
		outlook.New(outlook.Config{Store: l.Store, Without: without, Now: l.Now, Voters: func() []outlook.Server { return nil }}).Current(t.Context())
		if simulated != want {
			t.Errorf("with %d jobs, %d nodes were simulated, want %d", jobs, simulated, want)
		}
	}
}

// BenchmarkOutlook measures the two costs of the leader of 1,000 nodes with 10,000 instances: one node's simulation, and one answer.
func BenchmarkOutlook(b *testing.B) {
	l := newLarge(b, 1000, 100, 100)
	forecasts := whatif.New(whatif.Config{Source: l.source, Proposer: l.Log, Now: l.Now, Admit: admitIn, Region: model.DefaultRegion})
	b.Run("simulation", func(b *testing.B) {
		for b.Loop() {
			if _, err := forecasts.Without(b.Context(), machine(17).ID, 15*time.Minute); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("answer", func(b *testing.B) {
		for b.Loop() {
			outlook.New(outlook.Config{Store: l.Store, Now: l.Now, Voters: func() []outlook.Server { return nil }}).Current(b.Context())
		}
	})
}
