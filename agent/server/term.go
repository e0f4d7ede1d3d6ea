package server

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/components"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/server/observe/alerts"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/schedule/planner"
	"github.com/steppe-project/steppe/agent/server/schedule/prepull"
	"github.com/steppe-project/steppe/agent/server/schedule/worker"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/agent/server/traffic/gateway"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// evalBuffer is how many evaluations the broker delivers ahead of the workers. The broker delivers more only after
// a commit, so the buffer must hold as many as the workers process during one commit. The rest stay in the broker,
// where they are ordered by priority.
const evalBuffer = 64

// term runs what only the leader runs, until leadership changes or ctx ends.
func (s *Server) term(ctx context.Context, lead consensus.Leadership) error {
	s.deps.Logger.Info("leading the cluster", "term", lead.Term)
	defer s.deps.Logger.Info("no longer leading the cluster", "term", lead.Term)
	s.turns.BeginTerm(lead.Term)
	if snap := s.deps.Store.Snapshot(); snap.SchedulerConfig().RestoreHold {
		s.deps.Logger.Warn(snap.HoldText())
	}
	if snap := s.deps.Store.Snapshot(); control.Renumbers(snap, s.cfg.ServiceRange) {
		s.deps.Logger.Warn("service_range is not in force, because services would lose their addresses; to move them run: steppe service renumber "+
			s.cfg.ServiceRange,
			"in_force", snap.ServiceNetwork().Range)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.schedulers.attach(nil, nil)
	defer s.scaler.Forget()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		select {
		case <-lead.Changed:
			cancel()
		case <-s.clocks.Rewound():
			cancel()
		case <-ctx.Done():
		}
		return nil
	})
	g.Go(func() error { loop.RunTasks(ctx, s.deps.Store, s.deps.Logger, s.leaderTasks()...); return nil })
	s.pipeline(ctx, g)
	err := g.Wait()
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func (s *Server) newPuller() *prepull.Puller {
	return prepull.New(prepull.Config{
		Store: s.deps.Store, Proposer: s.deps.Host, Node: s.deps.RPC.ReadyNode, Login: s.logins.LoginAhead, Now: s.deps.Now, Logger: s.deps.Logger,
		Deliver: s.images.Deliver,
	})
}

// newImageStore creates the store of the images that users load into the cluster. The backup handlers and the puller depend on
// the store in turn, so it looks them up lazily, in closures.
func (s *Server) newImageStore() *imagestore.Store {
	return imagestore.New(imagestore.Config{
		State: s.deps.Store, Host: s.deps.Host, Node: s.deps.RPC.Node, ReadyNode: s.deps.RPC.ReadyNode, Logger: s.deps.Logger,
		Region: s.cfg.Region, In: s.inRegion,
		Saved: func(ctx context.Context, blob images.Blob) (io.Reader, error) { return s.backups.OpenBlob(ctx, blob) },
		Pull: func(ctx context.Context, nodeID string, a *model.Allocation, t *model.Task, digest string) (string, error) {
			return s.newPuller().PullDigest(ctx, nodeID, a, t, digest)
		},
	})
}

// leaderTasks is the leader's recurring work that does I/O.
func (s *Server) leaderTasks() []loop.Task {
	tasks := slices.Concat(s.access.LeaderTasks(), s.backups.LeaderTasks(), s.images.LeaderTasks(), s.git.LeaderTasks(), s.door.LeaderTasks())
	tasks = slices.Concat(tasks, s.forks.LeaderTasks(), []loop.Task{
		s.files.LeaderTask(),
		s.files.SweepTask(),
		s.secrets.LeaderTask(),
		s.rotations.LeaderTask(),
		s.idle.LeaderTask(),
		s.certs.LeaderTask(),
		gateway.LeaderTask(gateway.Config{Writer: proposal.Writer{Store: s.deps.Store, Proposer: s.deps.Host}, Open: s.secrets.Open, Now: s.deps.Now}),
		s.volumes.LeaderTask(),
		s.alerts.LeaderTask(),
		s.newTimeline().LeaderTask(),
		s.mover.LeaderTask(),
		s.replicas.LeaderTask(),
		s.pasts.LeaderTask(),
		s.outlook.LeaderTask(),
		s.builds.LeaderTask(),
		s.operations.LeaderTask(),
		s.objects.ReleaseTask(),
		s.settings.RenewalTask(),
		s.settings.UsesTask(),
		s.usage.SizeTask(proposal.Writer{Store: s.deps.Store, Proposer: s.deps.Host}),
		s.objects.VolumeTrashTask(),
		loop.Continuous(s.autopilot.Run),
		loop.Continuous(s.newPuller().Run),
		loop.Continuous(s.queries.Run),
	})
	writer := proposal.Writer{Store: s.deps.Store, Proposer: s.deps.Host}
	tasks = append(tasks, migrate.Tasks(migrate.Leader{Writer: writer, Objects: s.objects, Images: s.images})...)
	tasks = append(tasks, s.federation.LeaderTasks()...)
	if s.deps.LeaderTasks != nil {
		tasks = append(tasks, s.deps.LeaderTasks()...)
	}
	return tasks
}

// pipeline starts the components, the workers and the planner.
//
//	broker ──evals──► workers ──plans──► planner ──► log
//	                     └──── view ───────┘
func (s *Server) pipeline(ctx context.Context, g *errgroup.Group) {
	evals := make(chan *model.Evaluation, evalBuffer)
	queue := broker.NewQueue(evals)
	s.metrics.queue.Store(queue)
	view := fleet.New(s.deps.Store)
	plans := planner.New(planner.Config{
		View: view, Proposer: s.deps.Host, Logger: s.deps.Logger, OnPlan: s.metrics.plan,
	})
	s.metrics.planner.Store(plans)
	workers := worker.New(worker.Config{
		Count: s.cfg.Schedulers, Evals: evals, View: view, Planner: plans, Proposer: s.deps.Host,
		Now: s.deps.Now, Steady: s.deps.Host.Steady, Restored: s.deps.Host.Restored, Logger: s.deps.Logger, OnDecision: s.metrics.decision,
	})
	s.schedulers.attach(queue, workers)
	g.Go(func() error { return view.Run(ctx) })
	g.Go(func() error { return plans.Run(ctx) })
	g.Go(func() error { return workers.Run(ctx) })
	gc := s.cfg.GC
	gc.TimeInDoubt = s.clocks.InDoubt
	all := components.List(components.Config{
		Broker: queue, Liveness: s.lease, Autoscaler: s.scaler,
		Alerts: alerts.NewRules(s.serversForAlerts, s.usage.RouteRates, s.deps.Logger).With(s.troubles),
		GC:     gc, History: s.cfg.History, Initial: s.cfg.Initial, ServiceRange: s.cfg.ServiceRange,
		ClusterID: proposal.RandomID(), Moved: s.metrics.moved.Inc,
	})
	for _, c := range all {
		now := s.deps.Now
		if _, isLocks := c.(*control.Locks); isLocks {
			// Use the monotonic time.Now. The cluster's time follows jumps of the machine's clock, which would make locks expire early.
			now = time.Now
		}
		runner := loop.New(loop.Config{Source: s.deps.Store, Proposer: s.deps.Host, Clock: clock(now), Logger: s.deps.Logger, OnStep: s.metrics.step})
		g.Go(func() error { return runner.Run(ctx, c) })
	}
}
