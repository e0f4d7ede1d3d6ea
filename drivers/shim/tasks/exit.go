package tasks

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
)

// Scope returns a task's cgroup scope.
func (s *Set) Scope(c *plugins.TaskConfig, state State) *cgroup.Scope {
	if state.Outside {
		return new(cgroup.Tree).Scope(c.AllocID, c.Name, false)
	}
	return s.tree.Scope(c.AllocID, c.Name, state.Reserved)
}

// result returns the exit result of an ended task. The first call computes it and emits the related events.
func (s *Set) result(t *Task) *plugins.ExitResult {
	t.explain.Do(func() {
		exit, _ := t.Shim.Exited()
		oomKills, pidHits := t.kills(), t.Scope.PIDLimitHits()
		limits := t.limits()
		t.exit = explain(exit, oomKills, pidHits, limits)
		for _, text := range limitWarnings(exit, oomKills, pidHits, limits) {
			s.events.Emit(t.Config, text, nil)
		}
		if exit.DroppedLogBytes > 0 {
			s.events.Emit(t.Config, fmt.Sprintf("%d bytes of the task's output could not be written to its log files", exit.DroppedLogBytes), nil)
		}
	})
	out := t.exit
	return &out
}

// limits returns the resources that hold the task's memory limit.
func (t *Task) limits() *plugins.Resources {
	if limit := t.Scope.MemoryLimit(); limit > 0 { // it may have been raised since the start
		return &plugins.Resources{MemoryMB: limit >> 20}
	}
	if t.State.MemoryMB != 0 {
		return &plugins.Resources{MemoryMB: t.State.MemoryMB}
	}
	return t.Config.Resources
}

// OutOfMemory returns the error text for a task that was killed for lack of memory.
func (t *Task) OutOfMemory() string {
	return explain(shim.Exit{Code: 1}, kills{count: 1, byNode: memoryLimitMB(t.limits()) == 0}, 0, t.limits()).Err
}

// limitWarnings describes the limits that a task hit although it exited with code 0. A refused fork or an OOM-killed
// child often explains incomplete work. These become events, because an error text in the exit result would mark
// the task as failed.
func limitWarnings(e shim.Exit, oomKills kills, pidHits int64, r *plugins.Resources) (texts []string) {
	if e.Lost || e.Code != 0 {
		return nil
	}
	if oomKills.count > 0 {
		texts = append(texts, oomKills.outlived(memoryLimitMB(r)))
	}
	if pidHits > 0 {
		texts = append(texts, pidsText(pidHits))
	}
	return texts
}

func pidsText(hits int64) string {
	times := "times"
	if hits == 1 {
		times = "time"
	}
	return fmt.Sprintf("the task hit its limit on processes: %d %s the kernel refused it a new process or thread", hits, times)
}

// explain builds an exit result, with an error text if a limit or the loss of the shim caused the failure.
func explain(e shim.Exit, oomKills kills, pidHits int64, r *plugins.Resources) plugins.ExitResult {
	out := plugins.ExitResult{ExitCode: e.Code, Signal: e.Signal}
	switch {
	case e.Lost:
		out.Err = "the task was lost: its supervising process was killed or the machine restarted, so its exit status is unknown"
	case e.Code == 0:
	case oomKills.byNode:
		out.OOMKilled, out.Err = true, oomKills.shortage()
	case oomKills.count > 0:
		out.OOMKilled = true
		out.Err = "out of memory: the kernel killed the task"
		if limit := memoryLimitMB(r); limit > 0 {
			out.Err = fmt.Sprintf("out of memory: the task used its memory limit of %d MB", limit)
		}
		out.Err += oomKills.peakText()
	case e.Signal == int(unix.SIGSYS):
		out.Err = "bad system call: the task made a call that its system call filter answers with death (a program of another processor architecture does)"
	case pidHits > 0:
		out.Err = pidsText(pidHits)
	}
	return out
}

// memoryLimitMB is the hard limit of a task, 0 if it has none.
func memoryLimitMB(r *plugins.Resources) int64 {
	switch {
	case r == nil:
		return 0
	case r.MemoryMaxMB > 0:
		return r.MemoryMaxMB
	case r.MemoryMB > 0:
		return r.MemoryMB
	case r.Linux != nil:
		return r.Linux.MemoryLimitBytes >> 20
	}
	return 0
}
