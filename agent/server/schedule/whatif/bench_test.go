package whatif_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/schedule/whatif"
	"github.com/steppe-project/steppe/bench/proc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
)

// large is a cluster of so many nodes in racks of a hundred, each of a hundred jobs
// with a hundred instances for ten of them.
type large struct {
	*memlog.Log
	call   rpc.Caller
	source *whatif.Source
}

func newLarge(b testing.TB, nodes, jobs, count int) *large {
	l := &large{Log: memlog.New()}
	l.source = whatif.NewSource(l.Store)
	b.Cleanup(l.source.Close)
	srv := rpc.NewServer(rpc.Config{Logger: quiet})
	admit.New(admit.Config{Store: l.Store, Proposer: l.Log, Region: model.DefaultRegion, Now: l.Now}).Register(srv)
	whatif.New(whatif.Config{Source: l.source, Proposer: l.Log, Now: l.Now, Admit: admitIn, Region: model.DefaultRegion}).Register(srv)
	l.call = srv.Caller()
	for i := range nodes {
		l.Must(&fsm.RegisterNode{Node: machine(i)})
	}
	view := fleet.New(l.Store)
	defer view.Close()
	for i := range jobs {
		l.place(b, view, service(fmt.Sprintf("job-%d", i), count, 250))
	}
	return l
}

func machine(i int) *model.Node {
	return &model.Node{
		ID: uuid.NewSHA1(uuid.Nil, []byte(fmt.Sprint(i))).String(), SecretID: uuid.NewSHA1(uuid.Nil, []byte(fmt.Sprint("s", i))).String(),
		Name: fmt.Sprint("n", i), Datacenter: fmt.Sprint("dc", i%3), NodePool: model.DefaultNodePool, Status: model.NodeStatusReady,
		SchedulingEligibility: model.NodeEligible, Attributes: map[string]string{"driver.exec": "1"},
		Meta:          map[string]string{"rack": fmt.Sprint("r", i/100)},
		Drivers:       map[string]*model.DriverInfo{"exec": {Detected: true, Healthy: true}},
		ComputedClass: fmt.Sprint("v1:", i%3, "/", i/100),
		NodeResources: &model.NodeResources{
			Cpu: model.NodeCpuResources{CpuShares: 4000}, Memory: model.NodeMemoryResources{MemoryMB: 3000}, Disk: model.NodeDiskResources{DiskMB: 100_000},
		},
	}
}

func service(id string, count, memory int) *model.Job {
	j := model.NewJob(model.JobTypeService)
	j.ID = id
	j.Name = id
	j.Datacenters = []string{"*"}
	g := model.NewTaskGroup(j)
	g.Name, g.Count = "g", count
	g.Spreads = nil
	task := model.NewTask(g)
	task.Name = "t"
	task.Driver = "exec"
	task.Config = map[string]any{"command": "/bin/true"}
	task.Resources.CPU, task.Resources.MemoryMB = 100, memory
	g.Tasks = append(g.Tasks, task)
	j.TaskGroups = append(j.TaskGroups, g)
	return j
}

// place runs a job, with all of its instances running and its deployment at its end.
func (l *large) place(b testing.TB, view *fleet.View, j *model.Job) {
	out, err := msg.JobRegister.Call(context.Background(), l.call, &msg.JobRegisterRequest{Job: j})
	if err != nil {
		b.Fatal(err)
	}
	basis, err := view.At(context.Background(), 0)
	if err != nil {
		b.Fatal(err)
	}
	eval := basis.Snapshot.Eval(out.EvalID)
	plan := sched.Process(basis, eval, basis.Env(eval, l.Now())).Plan
	l.Must(&fsm.ApplyPlan{Plan: plan})
	run := &fsm.UpdateAllocs{}
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			run.Updates = append(run.Updates, &model.AllocUpdate{ID: p.ID, ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{
				"t": {State: model.TaskRunning, StartedAt: l.Now().Add(-time.Hour)},
			}, DeploymentStatus: &model.AllocDeploymentStatus{Healthy: new(true), Timestamp: l.Now()}})
		}
	}
	l.Must(run)
	for d := range l.Store.Snapshot().DeploymentsByJob(j.Namespace, j.ID) {
		if len(run.Updates) == j.TaskGroups[0].Count {
			l.Must(&fsm.DeploymentStatus{ID: d.ID, Status: model.DeploymentSuccessful})
		}
	}
}

// BenchmarkRebalance looks for better places in the same cluster: as it is, and after a
// twentieth more nodes were added.
func BenchmarkRebalance(b *testing.B) {
	l := newLarge(b, 10_000, 1000, 100)
	look := func(b *testing.B) {
		moves, used := 0, proc.Used()
		for b.Loop() {
			basis, err := l.source.Basis(context.Background())
			if err != nil {
				b.Fatal(err)
			}
			out := whatif.Rebalance(context.Background(), basis, l.Now().Add(time.Hour))
			moves = out.Total
			if out.Groups == 0 {
				b.Fatal("nothing was looked at")
			}
		}
		b.ReportMetric(float64(moves), "moves")
		b.ReportMetric((proc.Used()-used).Seconds()/float64(b.N), "cpu-s/op")
	}
	b.Run("binpack", look)
	l.Must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{SchedulerAlgorithm: model.AlgorithmSpread}})
	for i := range 500 {
		l.Must(&fsm.RegisterNode{Node: machine(10_000 + i)})
	}
	b.Run("spread", look)
}
