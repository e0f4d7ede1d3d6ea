package agent

import (
	"context"
	"os"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent"
	"github.com/steppe-project/steppe/agent/config"
	agentlogs "github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/memtrim"
	"github.com/steppe-project/steppe/internal/wake"
)

// renewPause is the delay between attempts to recreate the agent while the machine's network is still changing.
const renewPause = time.Second

// process runs one agent after another: a new one whenever the machine's address has changed, or the agent has
// learned that it was removed from its cluster or left out of a recovery.
type process struct {
	*run
	cfg              *config.Config
	logs             *agentlogs.Hub
	out              *logOutput
	signals, hangups <-chan os.Signal
	reexec           bool // an upgrade has stopped the agent
}

// serve runs the given agent, and each agent that replaces it, until a signal arrives or one of them fails.
func (p *process) serve(ctx context.Context, a *agent.Agent) error {
	for ctx.Err() == nil {
		moved, err := p.untilSignal(ctx, a)
		if !moved {
			return err
		}
		if err != nil {
			p.logs.Logger().Warn("the agent did not stop cleanly before its restart", "error", err)
		}
		if p.reexec && upgrade.OnTrial() {
			return &base.Exit{Code: upgrade.ExitRestart}
		}
		if p.reexec && ctx.Err() == nil {
			return upgrade.Reexec()
		}
		a = p.renew(ctx)
	}
	p.logs.Logger().Info("signal received during startup")
	return nil
}

func (p *process) reread() (*config.Config, error) {
	cfg, err := p.configuration()
	if err == nil {
		_, err = cfg.Validate()
	}
	return cfg, err
}

// renew creates the next agent, retrying until it succeeds. It returns nil if ctx ends first.
func (p *process) renew(ctx context.Context) *agent.Agent {
	for told := ""; ctx.Err() == nil; {
		if cfg, err := p.reread(); err == nil { // if the files are broken right now, keep the last configuration
			p.cfg = cfg
		}
		a, err := agent.New(p.cfg, p.logs)
		if err == nil {
			return a
		}
		if err.Error() != told {
			told = err.Error()
			p.logs.Logger().Error("the agent cannot restart yet, trying again", "error", err)
		}
		wake.Sleep(ctx, renewPause)
	}
	return nil
}

// untilSignal runs the agent until SIGINT or SIGTERM, which stops it or, if so configured, makes it leave the
// cluster. A second signal exits without waiting. It returns true if the caller must create a new agent, because the
// machine's address has changed or the cluster has excluded this one.
func (p *process) untilSignal(ctx context.Context, a *agent.Agent) (moved bool, err error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	done, moves := make(chan error, 1), make(chan bool, 1)
	restarts, reexecs := a.Restarts(), a.Reexecs()
	go func() { done <- a.Run(ctx) }()
	memtrim.AfterStartup()
	if !p.cfg.Dev { // restarting a dev agent would stop its tasks
		go func() { moves <- a.AwaitMove(ctx, p.reread) }()
	}
	for {
		select {
		case err := <-done:
			return moved, err
		case found := <-moves:
			moved = moved || found
			cancel()
		case <-restarts:
			moved = true
			cancel()
		case <-reexecs:
			moved, p.reexec = true, true
			reexecs = nil
			cancel()
		case <-p.hangups:
			p.reloadLog(p.out, p.logs)
			_ = a.Reload() // it logs its own errors
		case s := <-p.signals:
			moved = false
			moves, restarts, reexecs = nil, nil, nil
			leave := s == os.Interrupt && p.cfg.LeaveOnInterrupt || s == syscall.SIGTERM && p.cfg.LeaveOnTerminate
			p.logs.Logger().Info("signal received", "signal", s.String(), "leave", leave)
			if leave && a.Leave(ctx) == nil {
				continue
			}
			cancel()
		}
	}
}
