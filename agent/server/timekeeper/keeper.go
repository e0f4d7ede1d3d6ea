// Package timekeeper keeps one machine's wrong clock from becoming the cluster's time. That matters because token expiry and
// schedules depend on the cluster's time, and it never goes back by itself.
//
// A server follows a large step of its machine's clock only if:
//
//   - a majority of the voting servers shows that time, or
//   - it is the only voter, a time daemon vouches for the clock, and the step is at most maxDowntime, or
//   - an operator says so.
package timekeeper

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	compareEvery = 10 * time.Second
	askTimeout   = 2 * time.Second
	// settleTime is how long a time daemon gets after a start to correct the clock.
	settleTime = 10 * time.Minute
)

// Host is the part of consensus.Host that a Keeper uses.
type Host interface {
	Now() time.Time
	RewindClock()
	Servers() ([]consensus.Server, uint64)
}

// Config is what a Keeper needs. All fields are required.
type Config struct {
	ID     string
	Wall   *Wall
	Host   Host
	Writer proposal.Writer
	// Ask reads the machine's clock of another server.
	Ask    func(context.Context, consensus.Server) (time.Time, error)
	Name   func(consensus.Server) string
	Logger *slog.Logger
}

// Keeper compares the servers' clocks, and answers the calls about the cluster's time.
type Keeper struct {
	cfg      Config
	machine  Machine
	started  time.Duration
	compared atomic.Bool // set once a majority of the clocks has agreed since this server started
	offsets  sync.Map    // by server id: how far its machine's clock was ahead of the cluster's time
	rewound  chan struct{}
	changed  chan struct{}
}

// New makes a Keeper.
func New(cfg Config) *Keeper {
	m := cfg.Wall.machine
	return &Keeper{cfg: cfg, machine: m, started: m.Uptime(), rewound: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
}

// Register adds the handlers to srv.
func (k *Keeper) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.ClockStatus, k.status)
	rpc.Handle(srv, msg.ClockReset, k.reset)
}

// Task is the recurring comparison, which every server runs.
func (k *Keeper) Task() loop.Task {
	warned := false
	run := func(ctx context.Context) error {
		k.compare(ctx, false)
		offset := k.WrongBy(k.cfg.ID)
		if offset != 0 && !warned {
			k.cfg.Logger.Warn("this machine's clock differs from the cluster's time: see steppe operator clock status", "ahead_by", offset)
		}
		warned = offset != 0
		return k.cfg.Wall.save()
	}
	return loop.Task{Run: run, Interval: compareEvery, MaxBackoff: compareEvery, Wake: k.changed, Failure: "cannot record the time"}
}

// BeforeLeading compares the servers' clocks if this server was elected before its first comparison, or has an unconfirmed clock jump.
func (k *Keeper) BeforeLeading(ctx context.Context) {
	if !k.compared.Load() || !agree(k.machine.Now(), k.cfg.Wall.Now()) {
		k.compare(ctx, true)
	}
}

// Rewound returns a channel that receives after this server has set the cluster's time back. The leader's work must then
// restart, because it holds timestamps that now lie far in the future.
func (k *Keeper) Rewound() <-chan struct{} { return k.rewound }

// WrongBy returns how far a server's clock is ahead of the cluster's time, or 0 if that is harmless or unknown.
func (k *Keeper) WrongBy(id string) time.Duration {
	offset, known := k.offsets.Load(id)
	if !known || offset.(time.Duration).Abs() <= consensus.MaxClockStep {
		return 0
	}
	return offset.(time.Duration)
}

// InDoubt reports whether the cluster's time may be too far ahead, which makes it unsafe to delete anything based on its age.
func (k *Keeper) InDoubt() bool {
	return k.machine.Uptime()-k.started < settleTime || !agree(k.cfg.Host.Now(), k.cfg.Wall.Now())
}

// sample is a reading of one server's system clock. To make readings taken at different moments comparable, each is stored as
// the local machine's boot time according to that clock.
type sample struct {
	server consensus.Server
	booted time.Time
	err    error
}

func (k *Keeper) timeBy(s sample) time.Time { return s.booted.Add(k.machine.Uptime()) }

func (k *Keeper) ask(ctx context.Context, server consensus.Server) sample {
	s, now := sample{server: server}, k.machine.Now().Round(0)
	if server.ID != k.cfg.ID {
		now, s.err = k.cfg.Ask(ctx, server)
	}
	s.booted = now.Add(-k.machine.Uptime())
	return s
}

// majority returns a sample with which most of the voters agree, or nil.
func majority(samples []sample, voters int) *sample {
	for _, s := range samples {
		same := seq.Select(samples, func(o sample) bool { return o.err == nil && o.server.Voter && agree(o.booted, s.booted) })
		if s.err == nil && len(same) > voters/2 {
			return &s
		}
	}
	return nil
}

// compare reads all servers' clocks, and adopts the time that a majority agrees on. When asked to hurry, it stops waiting for
// answers once it has a majority.
func (k *Keeper) compare(ctx context.Context, hurry bool) (samples []sample, agreed *sample) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	servers, _ := k.cfg.Host.Servers()
	voters := seq.Select(servers, func(s consensus.Server) bool { return s.Voter })
	answers := make(chan sample)
	for _, server := range servers {
		go func() { answers <- k.ask(ctx, server) }()
	}
	for range servers {
		samples = append(samples, <-answers)
		agreed = majority(samples, len(voters))
		if hurry && agreed != nil {
			cancel()
		}
	}
	if agreed != nil {
		now := k.timeBy(*agreed)
		alone := len(voters) == 1 && voters[0].ID == k.cfg.ID
		if !alone || k.machine.Synchronized() && now.Sub(k.cfg.Wall.Now()) <= maxDowntime {
			k.accept(now)
		}
		k.compared.Store(true)
	}
	k.note(samples)
	return samples, agreed
}

func (k *Keeper) note(samples []sample) {
	for _, s := range samples {
		if s.err == nil {
			k.offsets.Store(s.server.ID, k.timeBy(s).Sub(k.cfg.Host.Now()).Round(time.Second))
		}
	}
}

// accept sets this server's trusted time to now.
func (k *Keeper) accept(now time.Time) {
	before := k.cfg.Wall.Now()
	if agree(now, before) {
		return
	}
	k.cfg.Logger.Warn("this server's time was corrected", "from", before, "to", now)
	k.cfg.Wall.set(now)
	if now.Before(before) {
		k.cfg.Host.RewindClock()
	}
	wake.Signal(k.changed)
}

func (k *Keeper) status(ctx context.Context, _ *msg.StatusRequest) (*msg.ClockResponse, error) {
	samples, _ := k.compare(ctx, false)
	return k.report(samples), nil
}

func (k *Keeper) report(samples []sample) *msg.ClockResponse {
	k.note(samples)
	out := &msg.ClockResponse{Time: k.cfg.Host.Now().UnixNano()}
	for _, s := range samples {
		clock := msg.ServerClock{Name: k.cfg.Name(s.server)}
		if s.err != nil {
			clock.Error = s.err.Error()
		} else {
			clock.Time = k.timeBy(s).UnixNano()
			clock.Differs = k.WrongBy(s.server.ID) != 0
		}
		out.Servers = append(out.Servers, clock)
	}
	return out
}

// reset sets the cluster's time to that of most servers' machines.
func (k *Keeper) reset(ctx context.Context, _ *msg.ClockResetRequest) (*msg.ClockResponse, error) {
	samples, agreed := k.compare(ctx, false)
	if agreed == nil {
		return nil, model.Errorf(model.CodeConflict,
			"no majority of the servers agrees on the time: set the clocks of their machines first; see steppe operator clock status")
	}
	k.accept(k.timeBy(*agreed))
	if from := k.cfg.Host.Now(); !agree(from, k.cfg.Wall.Now()) {
		defer wake.Signal(k.rewound)
		// Keep waiting for the commit even if the caller disconnects. Otherwise the leader's work would restart before the
		// clock has been set back.
		if _, err := k.cfg.Writer.Propose(context.WithoutCancel(ctx), "", &fsm.RewindClock{From: from.UnixNano()}); err != nil {
			return nil, err
		}
	}
	return k.report(samples), nil
}
