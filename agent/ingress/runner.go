package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/model/routing"
)

const (
	// stopGrace is how long Stop lets requests finish.
	stopGrace = 3 * time.Second
	// killTime is how long a killed process may take to end.
	killTime = 5 * time.Second
)

// Config configures a Runner.
type Config struct {
	// Dir is a private directory for the proxy's sockets and logs. It is created with the first route.
	Dir     string
	Address string
	// A port that is 0 is turned off.
	HTTPPort, HTTPSPort int
	// Attached makes the proxy end with the agent, even if that crashes.
	Attached bool
	Logger   *slog.Logger
	// Want, if set, is called when a request arrives for a task group that may have been scaled to zero, so that it is started.
	// It must not block.
	Want func(routing.Group)
	// Registry receives the connections on which the proxy sends the requests for the cluster's registry. It may be nil.
	Registry chan<- net.Conn
	// Program is the absolute path of the binary to run, if it is not this one.
	Program string
}

// Status is the state of a node's ingress.
type Status struct {
	// Draining has the sorted IDs of the instances that are no longer routed to but still have requests in flight. Upgraded
	// connections do not count.
	Draining []string
	// Problem says why the ingress does not fully work, and what to do.
	Problem string
}

// Runner starts, configures and replaces a node's proxy process. It is safe for concurrent use.
type Runner struct {
	config   Config
	build    string
	current  atomic.Pointer[process] // changed only with mu held
	watchers sync.WaitGroup
	// counted lists all proxy processes as of the last Sync. It lets Counts read them without waiting for mu.
	counted atomic.Pointer[[]*process]

	mu           sync.Mutex
	adopted      bool
	closed       bool
	predecessors []*process
	registry     *registrySocket // nil unless the registry has a route
	yield        map[int]string
	// holders names, by port, the other program that was using the port when the proxy last tried to open it.
	holders map[int]string
	// portProblems are from the last attempt to open the ports, and handoverProblem from the last Sync.
	portProblems    []string
	handoverProblem string
}

// New returns a Runner. It starts nothing.
func New(c Config) *Runner {
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.Program = cmp.Or(c.Program, self)
	if dir, err := filepath.Abs(c.Dir); err == nil {
		c.Dir = dir
	}
	return &Runner{config: c, build: buildOf(c.Program), holders: map[int]string{}}
}

// Sync makes the proxy serve the routing table t, and returns once it does. It starts the proxy when the first route appears,
// and lets it exit when t is empty. It adopts a proxy left by an earlier agent run. A proxy from a different binary is replaced
// once t has all its secrets. yield lists the ports that the proxy must release because jobs use them, each with a phrase such
// as `job "traefik"`. The changes are those since the last call, and must be nil after one that has failed. t is not kept.
func (r *Runner) Sync(ctx context.Context, t *routing.Table, changes *routing.Changes, yield map[int]string) (Status, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return Status{}, errors.New("the ingress is closed")
	}
	if err := r.adopt(ctx); err != nil {
		return Status{}, fmt.Errorf("look for a running ingress proxy: %w", err)
	}
	r.yield = yield
	r.handoverProblem = ""
	unopened := r.serveRegistry(r.config.Registry != nil && slices.ContainsFunc(t.Entries, (*routing.Entry).LeadsToAgent))
	err := r.serve(ctx, t, changes)
	if err == nil && unopened != nil {
		err = fmt.Errorf("open the socket of the registry and the login page: %w", unopened)
	}
	// Also update the old proxies that are shutting down. They need the table for their last requests, and to tell which
	// instances are draining.
	r.eachPredecessor(ctx, func(p *process) error { return p.update(ctx, t, changes, r.build) })
	r.counted.Store(new(slices.Clone(r.all())))
	return r.status(), cmp.Or(err, ctx.Err())
}

func (r *Runner) serve(ctx context.Context, t *routing.Table, changes *routing.Changes) error {
	if len(t.Entries) == 0 {
		r.retireCurrent()
		return nil
	}
	p := r.current.Load()
	if p != nil {
		err := p.update(ctx, t, changes, r.build)
		if err != nil && !p.awaitEnd(ctx, time.Second) {
			return err
		}
		if err != nil {
			r.config.Logger.Warn("the ingress proxy has ended, and is started again", "output", filepath.Join(p.dir, crashFile))
			r.current.Store(nil)
			p = nil
		}
	}
	if p == nil || p.state.Build != r.build && !lacksSecrets(t) {
		err := r.replace(ctx, p, t)
		if err != nil && p == nil {
			return fmt.Errorf("start the ingress proxy: %w", err)
		}
		if err != nil {
			r.handoverProblem = fmt.Sprintf("the proxy of the previous version goes on, because the new one did not start: %v", err)
		}
	}
	return r.openPorts(ctx, r.current.Load())
}

// replace starts a proxy, and gives it the ports of the old one if there is one.
func (r *Runner) replace(ctx context.Context, old *process, t *routing.Table) error {
	p, err := r.launch(ctx)
	if err != nil {
		return err
	}
	err = p.update(ctx, t, nil, r.build)
	if err == nil && old != nil {
		err = passSockets(ctx, old, p)
	}
	if err != nil {
		r.retire(p)
		return err
	}
	r.current.Store(p)
	if old != nil {
		r.retire(old)
	}
	r.config.Logger.Info("started the ingress proxy", "pid", p.pid, "handover", old != nil)
	return nil
}

func passSockets(ctx context.Context, from, to *process) error {
	for _, l := range from.state.Listeners {
		_, socket, err := from.ask(ctx, request{Op: opSocket, Listener: l}, nil)
		if err != nil {
			return fmt.Errorf("take over %s: %w", l.Address, err)
		}
		err = to.call(ctx, request{Op: opListen, Listener: l}, socket)
		socket.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Runner) retireCurrent() {
	r.portProblems = nil
	if p := r.current.Swap(nil); p != nil {
		r.retire(p)
	}
}

// retire tells a proxy process to close its ports, and to exit after its last request. It takes no context, because cancelling
// it would leave the process accepting connections.
func (r *Runner) retire(p *process) {
	p.expected.Store(true)
	p.isCurrent = false // it may have got this Sync's changes already
	r.predecessors = append(r.predecessors, p)
	if err := p.call(context.Background(), request{Op: opRetire}, nil); err != nil {
		p.kill()
	}
}

// eachPredecessor calls a function for each replaced proxy that is still running. A call fails if its process is exiting.
func (r *Runner) eachPredecessor(ctx context.Context, call func(*process) error) {
	r.predecessors = slices.DeleteFunc(r.predecessors, (*process).ended)
	for _, p := range r.predecessors {
		if err := call(p); err != nil && ctx.Err() == nil {
			r.config.Logger.Debug("a retired ingress proxy did not answer", "error", err)
			p.state.Draining = nil
		}
	}
}

func (r *Runner) all() []*process {
	if p := r.current.Load(); p != nil {
		return append(slices.Clone(r.predecessors), p)
	}
	return r.predecessors
}

func (r *Runner) knows(pid int) bool {
	return slices.ContainsFunc(r.all(), func(p *process) bool { return p.pid == pid })
}

// Status asks the proxies for their state, and tries again to open the ports that another program had.
func (r *Runner) Status(ctx context.Context) (Status, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ask := func(p *process) error { return p.call(ctx, request{Op: opStatus}, nil) }
	r.eachPredecessor(ctx, ask)
	p := r.current.Load()
	if p == nil {
		return r.status(), ctx.Err()
	}
	err := ask(p)
	if err == nil {
		err = r.openPorts(ctx, p)
	}
	return r.status(), err
}

func (r *Runner) status() Status {
	var s Status
	for _, p := range r.all() {
		if !p.ended() {
			s.Draining = append(s.Draining, p.state.Draining...)
		}
	}
	slices.Sort(s.Draining)
	s.Draining = slices.Compact(s.Draining)
	problems := slices.Clone(r.portProblems)
	if r.handoverProblem != "" {
		problems = append(problems, r.handoverProblem)
	}
	s.Problem = strings.Join(problems, "; ")
	return s
}

// Ended returns a channel that is closed when the current proxy has died unexpectedly, or nil if there is none.
// Sync starts another.
func (r *Runner) Ended() <-chan struct{} {
	if p := r.current.Load(); p != nil {
		return p.died
	}
	return nil
}

// PID returns the process ID of the current proxy, or 0.
func (r *Runner) PID() int {
	if p := r.current.Load(); p != nil {
		return p.pid
	}
	return 0
}

// Stop ends all proxies, also those of an earlier agent. Requests get a few seconds to finish.
func (r *Runner) Stop(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	ending := context.WithoutCancel(ctx)
	err := r.adopt(ending)
	r.retireCurrent()
	deadline := time.Now().Add(stopGrace)
	for _, p := range r.predecessors {
		if p.awaitEnd(ctx, time.Until(deadline)) {
			continue
		}
		p.kill()
		if !p.awaitEnd(ending, killTime) {
			err = errors.Join(err, fmt.Errorf("the ingress proxy (process %d) does not end", p.pid))
		}
	}
	return err
}

// Close disconnects from the proxy, which keeps running unless Config.Attached is set.
func (r *Runner) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.all() {
		p.watch.Close()
	}
	r.watchers.Wait()
	_ = r.serveRegistry(false) // only opening can fail
	r.closed = true
	r.adopted = false
	r.predecessors = nil
	r.current.Store(nil)
}
