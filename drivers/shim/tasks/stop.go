package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/drivers/shim"
)

// Parameters for deciding that a process 1 will never handle its stop signal.
const (
	checkInterval = 10 * time.Millisecond
	// startGrace is how long a program may take after its start to install signal handlers.
	startGrace = 2 * time.Second
	// idleChecks is how many consecutive checks must find the process asleep, since one check is not atomic.
	idleChecks = 5
	// busyTime is how much CPU time a running process must use first, since a script may just have executed the
	// real program.
	busyTime = 500 * time.Millisecond
)

// handlerless are programs that are commonly used to keep a container alive. They never install a handler, so they
// need no startGrace.
var handlerless = []string{"sleep", "tail", "cat"}

// StopTask implements plugins.TaskRunner. The default signal is that of the task's State.
// A process 1 that can never see the signal is killed without waiting for the timeout.
func (s *Set) StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error {
	t, err := s.Get(id)
	if err != nil {
		return err
	}
	signal = cmp.Or(signal, t.State.StopSignal, "SIGINT")
	sig, err := ParseSignal(signal)
	if err != nil {
		return err
	}
	grace, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if t.neverSees(grace, sig) {
		s.Emit(t.Config, fmt.Sprintf("Killed at once, because process 1 does not handle %s; with init = true the signal would end it", signal))
		return t.kill(ctx)
	}
	if err := t.Shim.Stop(sig); err != nil && !errors.Is(err, shim.ErrExited) {
		return fmt.Errorf("signal the task: %w", err)
	}
	select {
	case <-t.Shim.Done():
		return nil
	case <-grace.Done():
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return t.kill(ctx)
}

// neverSees reports whether the task's process 1 will never receive sig, because the kernel drops a signal for
// which that process has no handler. It waits, and returns false as soon as the task can receive the signal or ctx
// ends, and true once further waiting is pointless.
func (t *Task) neverSees(ctx context.Context, sig syscall.Signal) bool {
	var idle, blocked int
	first, _ := shim.ReadProcess(t.Shim.PID())
	for {
		reception := t.Shim.Reception(sig)
		idle, blocked = streak(idle, reception == shim.Dropped), streak(blocked, reception == shim.Blocked)
		if reception == shim.Received || blocked > 1 {
			return false
		}
		now, _ := shim.ReadProcess(t.Shim.PID())
		if now.Name != first.Name { // it has executed another program
			first = now
			idle = 0
		}
		settled := time.Since(t.Shim.StartedAt()) > startGrace || slices.Contains(handlerless, now.Name)
		worked := now.User + now.System - first.User - first.System
		if settled && blocked == 0 && (idle >= idleChecks || worked >= busyTime) {
			return true
		}
		select {
		case <-time.After(checkInterval):
		case <-t.Shim.Done():
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// streak returns the updated count of consecutive times that a condition was true.
func streak(n int, holds bool) int {
	if !holds {
		return 0
	}
	return n + 1
}
