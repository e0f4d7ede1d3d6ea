package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// Host runs Raft for one server.
type Host struct {
	cfg       Config
	logger    hclog.Logger
	adapter   *adapter
	transport *transport
	store     store
	raft      *raft.Raft
	batch     *batcher
	lease     lease
	clock     *Clock
	hang      *hang
	removing  sync.Mutex // serializes promotions and removals of servers

	notify   chan bool             // from Raft: this server gained or lost the leadership
	observed chan raft.Observation // from Raft: the leader changed
	observer *raft.Observer
	caughtUp chan catchUp
	cuts     chan cut      // to the goroutine that compacts the log
	failed   chan error    // receives the fatal error that stops the host
	dead     chan struct{} // closed after a fatal error, and at shutdown
	ended    chan struct{} // closed when Raft has shut down
	failOnce sync.Once

	name   atomic.Pointer[string] // the cluster's name; see Cluster
	now    atomic.Pointer[leadership]
	bgWork sync.WaitGroup // running catchUp goroutines
	close  func() error
}

// leadership is a published Leadership together with the writable end of its Changed channel.
type leadership struct {
	Leadership
	changed chan struct{}
}

// catchUp is the result of a new leader's wait for all entries of earlier terms to be applied (a Raft barrier).
type catchUp struct {
	term uint64
	err  error
}

// Open opens a server's log and state and starts Raft. When it returns, the machine holds the state of the last
// snapshot; later entries are applied once the server learns that they are committed. The caller must then call
// Run or Close.
func Open(cfg Config) (*Host, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.Timing = cfg.Timing.withDefaults()
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	began := time.Now()
	h := &Host{
		cfg: cfg, logger: newLogger(cfg.Logger), hang: newHang(),
		notify: make(chan bool, 16), observed: make(chan raft.Observation, 16),
		caughtUp: make(chan catchUp, 1), cuts: make(chan cut), failed: make(chan error, 1), dead: make(chan struct{}), ended: make(chan struct{}),
		lease: lease{length: leaseOf(cfg.Timing.Heartbeat)},
	}
	h.adapter = &adapter{machine: cfg.Machine, fatal: h.fail}
	h.clock = &Clock{
		Wall: cfg.Now, Elapsed: func() time.Duration { return time.Since(began) }, Newest: h.adapter.time.Load,
		Leads: func() bool { return h.Leadership().Self },
	}
	h.adapter.noted, h.adapter.now = h.clock.Applied, func() int64 { return h.Now().UnixNano() }
	h.adapter.rewound = h.clock.Rewind
	h.publish(Leadership{})
	var err error
	if h.store, err = openStore(&cfg, h.logger, h.fail); err != nil {
		return nil, err
	}
	alone, fresh, err := h.store.soleVoter(raft.ServerID(cfg.ID))
	if err != nil {
		return nil, errors.Join(err, h.store.close())
	}
	name := ""
	if !fresh { // a fresh server ignores any name left by an interrupted bootstrap
		name = storedName(h.store.stable)
	}
	h.name.Store(&name)
	h.transport = openTransport(&cfg, h.logger, func() string { return *h.name.Load() }, h.store.logs, h.hang, h.lease.ack)
	if err := h.start(alone, fresh); err != nil {
		// Report the first error only.
		_ = h.transport.Close()
		_ = h.store.close()
		return nil, err
	}
	h.batch = newBatcher(func(data []byte) raft.ApplyFuture { return h.raft.Apply(data, 0) }, h.clock.Now,
		h.adapter.time.Load, h.store.failStop.Why, h.ended)
	h.batch.wall = cfg.Now
	h.close = sync.OnceValue(h.shutdown)
	return h, nil
}

// fail stops the host. Only the first call has an effect; a nil err means a normal shutdown.
func (h *Host) fail(err error) {
	h.failOnce.Do(func() {
		if err != nil {
			h.failed <- err
		}
		close(h.dead)
	})
}

// start creates the Raft instance. alone means that this server is the only voter, and fresh that it belongs to no
// cluster yet.
func (h *Host) start(alone, fresh bool) error {
	t := h.cfg.Timing
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(h.cfg.ID)
	rc.Logger = h.logger
	rc.NotifyCh = h.notify
	rc.HeartbeatTimeout = t.Heartbeat
	rc.ElectionTimeout = t.Election
	rc.LeaderLeaseTimeout = t.Lease
	rc.CommitTimeout = t.Commit
	rc.SnapshotInterval = t.SnapshotInterval
	rc.SnapshotThreshold = t.entriesFor(h.size())
	rc.TrailingLogs = t.TrailingEntries
	rc.MaxAppendEntries = maxAppendEntries
	rc.BatchApplyCh = true // the entries of a burst wait there for one sync
	// A removed server keeps running without a vote, so that its operator can see it and add it again.
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	if !alone && !fresh {
		// A restarted server has forgotten its leader. Wait until that leader's read lease has expired, so that this server
		// cannot help elect another one while it is valid; see lease.
		time.Sleep(h.lease.length)
	}
	r, err := h.newRaft(rc)
	if err != nil {
		select {
		case fatal := <-h.failed:
			err = fatal
		default:
		}
		return model.Errorf(model.CodeInvalid, "cannot start from the data in %s: %w", h.cfg.Dir, err)
	}
	h.raft = r
	h.transport.raft.Store(r)
	h.store.logs.Use(r)
	if err := h.store.contiguous(r.AppliedIndex()); err != nil {
		return errors.Join(model.Errorf(model.CodeInvalid, "cannot start from the data in %s: %w", h.cfg.Dir, err), r.Shutdown().Error())
	}
	h.observer = raft.NewObserver(h.observed, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	r.RegisterObserver(h.observer)
	if alone {
		h.transport.callElection(h.cfg.ID, h.cfg.Addr)
	}
	return nil
}

// newRaft creates the Raft instance from the stored data. Raft panics, before it starts any goroutine, if the log
// does not continue from the newest readable snapshot; newRaft turns that into an error.
func (h *Host) newRaft(rc *raft.Config) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			r = nil
			err = fmt.Errorf("an entry after the newest snapshot that can be read is unreadable (%v): %w", p, checksum.ErrDamaged)
		}
	}()
	return raft.NewRaft(rc, h.adapter, h.store.logs, h.store.stable, h.store.snapshots, h.transport)
}

// Run serves until ctx is done and returns nil, or until a fatal error, which it returns. It closes the host in
// both cases.
func (h *Host) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { h.batch.gather(ctx) })
	wg.Go(h.batch.settle)
	wg.Go(func() { h.watch(ctx) })
	wg.Go(func() { h.pace(ctx) })
	if h.store.space != nil {
		wg.Go(func() { h.store.space.Run(ctx) })
		wg.Go(func() { h.watchDisk(ctx) })
		if h.cfg.Probe {
			wg.Go(func() { h.probeDisk(ctx) })
		}
	}
	var err error
	select {
	case <-ctx.Done():
	case err = <-h.failed:
		h.cfg.Logger.Error("this server has to stop", "error", err)
	}
	h.batch.gate(errShutdown)
	err = errors.Join(err, h.close())
	cancel()
	wg.Wait()
	h.bgWork.Wait()
	h.publish(Leadership{})
	return err
}

// Close stops Raft and closes the log. It is safe to call after Run or an earlier Close.
func (h *Host) Close() error { return h.close() }

func (h *Host) shutdown() error {
	f := h.raft.Shutdown()
	h.fail(nil)
	h.store.failStop.Stop()
	h.transport.interrupt()
	err := f.Error()
	close(h.ended)
	h.raft.DeregisterObserver(h.observer)
	if cerr := h.store.close(); cerr != nil {
		err = errors.Join(err, fmt.Errorf("close log: %w", cerr))
	}
	return err
}

// Propose implements Proposer.
func (h *Host) Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	if err := h.refuse(cmds); err != nil {
		return nil, err
	}
	if h.cfg.Author != nil {
		if author, reason := h.cfg.Author(ctx); author != "" {
			cmds = slices.Clone(cmds)
			for i := range cmds {
				cmds[i].Author, cmds[i].Reason = author, reason
			}
		}
	}
	return h.batch.propose(ctx, cmds)
}

// Now returns the cluster's time; see Clock.
func (h *Host) Now() time.Time { return h.clock.Now() }

// RewindClock is called after Config.Now was corrected backwards. On a follower, the cluster time moves back, but no further
// than the newest log entry. On the leader it does not move, because the cluster has already acted on it.
func (h *Host) RewindClock() {
	if !h.Leadership().Self {
		h.clock.Rewind()
	}
}

// Steady returns the jumps of the cluster's time that this server knows of.
func (h *Host) Steady() model.SteadyClock { return h.clock.Steady() }

// Restored returns when a snapshot last replaced this server's state while it was running, or the Unix epoch if
// none has.
func (h *Host) Restored() time.Time { return time.Unix(0, h.adapter.resets.Load()) }

// Leadership implements Proposer.
func (h *Host) Leadership() Leadership { return h.now.Load().Leadership }

// publish makes l the current leadership, unless nothing has changed.
func (h *Host) publish(l Leadership) {
	old := h.now.Load()
	if old != nil && old.Self == l.Self && old.Term == l.Term && old.ID == l.ID && old.Addr == l.Addr {
		return
	}
	n := &leadership{Leadership: l, changed: make(chan struct{})}
	n.Changed = n.changed
	h.now.Store(n)
	if old != nil {
		close(old.changed)
	}
}

// watch tracks who leads until ctx ends. While Run runs, it is the only goroutine that publishes changes of
// leadership.
//
//	follower ──elected──► catching up ──barrier applied──► leading (Self)
//	   ▲                      │                               │
//	   └──────────────── deposed ◄────────────────────────────┘
func (h *Host) watch(ctx context.Context) {
	var ready, catching uint64 // the last terms whose Raft barrier has completed (ready) and started (catching)
	for {
		disk := h.hang.state.Load()
		if disk.aside != nil {
			h.batch.gate(errNotLeader)
			h.publish(*h.hang.leader.Load())
		} else if h.raft.State() == raft.Leader {
			term := h.raft.CurrentTerm()
			switch {
			case ready == term:
				h.batch.gate(disk.hung) // accept proposals before announcing leadership: watchers may propose at once
				h.publish(Leadership{Self: true, Term: term, ID: h.cfg.ID, Addr: h.cfg.Addr})
			case catching != term:
				catching = term
				h.deny(term)
				h.bgWork.Add(1)
				go h.catchUp(ctx, term)
			}
		} else {
			catching = 0
			h.deny(h.raft.CurrentTerm())
		}
		if disk.hung != nil {
			h.batch.abandon()
		}
		select {
		case <-disk.changed:
		case <-h.hang.heard:
		case <-h.notify:
		case <-h.observed:
		case done := <-h.caughtUp:
			if done.err == nil {
				ready = done.term
			} else {
				catching = 0 // the barrier failed; the next iteration retries if this server still leads
			}
		case <-ctx.Done():
			return
		}
	}
}

// deny rejects proposals and publishes that another server leads, or that none does.
func (h *Host) deny(term uint64) {
	h.batch.gate(errNotLeader)
	addr, id := h.raft.LeaderWithID()
	if string(id) == h.cfg.ID {
		addr, id = "", "" // this server is elected but not ready yet, so report no leader
	}
	h.publish(Leadership{Term: term, ID: string(id), Addr: string(addr)})
}

// catchUp waits until everything earlier terms committed is applied.
func (h *Host) catchUp(ctx context.Context, term uint64) {
	defer h.bgWork.Done()
	if h.cfg.BeforeLeading != nil {
		h.cfg.BeforeLeading(ctx)
	}
	err := h.await(h.raft.Barrier(barrierTimeout))
	if err == nil && h.cfg.FirstCommands != nil {
		if err = h.commitFirst(); err != nil {
			wake.Sleep(ctx, firstCommandsPause)
		}
	}
	if err == nil && h.raft.CurrentTerm() != term {
		err = raft.ErrLeadershipLost
	}
	if err != nil && !errors.Is(err, raft.ErrLeadershipLost) && !errors.Is(err, raft.ErrRaftShutdown) && !errors.Is(err, raft.ErrNotLeader) {
		h.cfg.Logger.Error("new leader cannot catch up", "term", term, "error", err)
	}
	select {
	case h.caughtUp <- catchUp{term, err}:
	case <-ctx.Done():
	}
}

// firstCommandsPause is the time between two attempts to commit Config.FirstCommands.
const firstCommandsPause = time.Second

// commitFirst goes around the batcher, which is still closed.
func (h *Host) commitFirst() error {
	cmds, err := h.cfg.FirstCommands()
	if err != nil || len(cmds) == 0 {
		return err
	}
	data, err := fsm.EncodeEntry(max(h.batch.now().UnixNano(), h.batch.last()), cmds)
	if err != nil {
		return err
	}
	applied := h.raft.Apply(data, barrierTimeout)
	if err := h.await(applied); err != nil {
		return err
	}
	if err, stopped := applied.Response().(error); stopped {
		return err
	}
	return fsm.FirstError(applied.Response().([]fsm.Outcome))
}
