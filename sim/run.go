package sim

import (
	"fmt"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/workload"
)

// Run simulates a cluster with one seed. The error says which invariant was violated, and when.
func Run(cfg Config) (Report, error) {
	w := &world{Engine: engine.New(cfg.Seed, cfg.Trace), cfg: cfg}
	w.injector = newInjector(w, w.kinds())
	w.report.Matrix = Matrix{}
	w.report.Faults = w.injector.count
	w.checks.begin(w)
	w.build()
	err := w.Loop()
	w.report.Events = w.Events
	w.report.Launches = w.checks.Launches()
	w.report.Preempted = w.checks.Preempted
	w.report.After = w.checks.After
	w.report.Admitted, w.report.Refused = w.checks.Admitted(), w.tenants.refused
	w.report.Counts = w.checks.Counts()
	w.report.Counts[waitedAfterBoot] = w.checks.waited
	w.report.Virtual = w.Now.Sub(engine.Epoch)
	for _, s := range w.servers {
		if s.life != nil {
			s.abdicate()
			s.life.End()
		}
	}
	for _, n := range w.nodes {
		if n.life != nil {
			n.life.End()
		}
	}
	return w.report, err
}

// build makes servers, nodes and users.
func (w *world) build() {
	w.ledger = &ledger{w: w, first: w.truth().Index() + 1}
	for i := range []int{1, 3, 3, 3, 5}[w.Rand.IntN(5)] {
		s := &server{w: w, name: "s" + strconv.Itoa(i+1), Clock: w.NewClock()}
		w.servers = append(w.servers, s)
		s.start()
	}
	for i := range 2 + w.Rand.IntN(6) {
		n := w.newNode(i + 1)
		w.nodes = append(w.nodes, n)
		w.After(w.Between(0, 3*time.Second), n.boot)
	}
	// The first letter gives a job's type: service, batch, system (y) or sysbatch (z).
	for i, jobs := range [][]string{{"s1", "s2", "b1"}, {"s3", "y1", "z1", "b2"}} {
		name := fmt.Sprintf("u%d", i+1)
		u := newAuthor(w.Engine, authorConfig{
			name: name, jobs: jobs, write: w.writes(name), state: w.truth, mark: markKey,
			node: func() string { return w.pickNode().id }, over: func() bool { return w.calm },
			volumesAndServices: workload.WithVolumesAndServices(w.cfg.Seed),
			autoscaling:        workload.WithAutoscaling(w.cfg.Seed),
		})
		w.users = append(w.users, u)
		u.begin()
	}
	w.launches = newLaunchUser(w.Engine, launchConfig{
		write: w.writes("launcher"), state: w.truth, clock: w.leaderClock, launched: w.checks.Launched, mark: markKey,
	})
	w.tenants = newTenantUser(w.Engine, w.writes("tenant"), markKey)
	w.After(0, w.ledger.beat)
	w.After(0, w.listen)
	w.injector.run(w.Now.Add(w.Between(20*time.Second, 90*time.Second)), w.settleDown)
	if w.Chance(0.4) {
		w.launches.begin()
	}
	if w.Chance(0.5) {
		w.tenants.begin()
	}
}

// leaderClock returns the leader's view of the cluster's time, or false if there is no leader.
func (w *world) leaderClock() (time.Time, bool) {
	if l := w.ledger.leader; l != nil && l.lead != nil {
		return l.clock(), true
	}
	return time.Time{}, false
}

func (w *world) newNode(i int) *node {
	name := "n" + strconv.Itoa(i)
	id := w.ID()
	n := &node{w: w, id: id, name: name, drift: 0.02*w.Rand.Float64() - 0.01, desc: workload.Node(w.Rand, i, id, w.ID())}
	if workload.WithVolumesAndServices(w.cfg.Seed) {
		workload.AllowVolumes(n.desc)
	}
	return n
}
