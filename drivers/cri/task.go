package cri

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

// podTask is a task in a pod. Its shim holds the follower.
type podTask struct {
	*tasks.Task
	container string
}

// inPod returns a task that runs in a pod, and nil for any other ID.
func (d *Driver) inPod(id string) *podTask {
	t, err := d.Get(id)
	if err != nil {
		return nil
	}
	if _, inPod := handlerOf(t.Config); !inPod {
		return nil
	}
	container, _ := os.ReadFile(filepath.Join(runDir(t.Config), idFile)) // the runtime reports that it knows no ""
	return &podTask{t, string(container)}
}

func (t *podTask) ended() bool {
	_, over := t.Shim.Exited()
	return over
}

// awaitEnd waits for the follower to notice that the container has ended.
func (t *podTask) awaitEnd(ctx context.Context) error {
	_ = t.Shim.Signal(nudge) // it may have ended
	_, err := t.Shim.Wait(ctx)
	return err
}

// WaitTask implements plugins.TaskObserver. If the follower has been killed, so is the container, because the servers may give the
// volumes of a task that has ended to another.
func (d *Driver) WaitTask(ctx context.Context, id string) (*plugins.ExitResult, error) {
	t := d.inPod(id)
	exit, err := d.Driver.WaitTask(ctx, id)
	if t == nil || !t.ended() {
		return exit, err
	}
	reason, unseen := os.ReadFile(filepath.Join(runDir(t.Config), exitFile))
	for unseen != nil && t.container != "" && d.runtime.stop(ctx, t.container, 0) != nil {
		if !wake.Sleep(ctx, maxPause) {
			return nil, ctx.Err()
		}
	}
	if err != nil {
		return nil, err
	}
	const signalBase, maxSignal = 128, 64
	if signal := exit.ExitCode - signalBase; signal > 0 && signal <= maxSignal { // CRI does not tell a signal from such a code
		exit.Signal = signal
	}
	switch {
	case string(reason) == reasonRemoved:
		exit.Err = "the task was lost: its container has been removed from the runtime"
	case string(reason) == reasonOOM && exit.ExitCode != 0:
		exit.OOMKilled, exit.Err = true, t.OutOfMemory()
	}
	return exit, nil
}

// SignalTask implements plugins.SignalTasker.
func (d *Driver) SignalTask(ctx context.Context, id, signal string) error {
	t := d.inPod(id)
	if t == nil || t.ended() {
		return d.Driver.SignalTask(ctx, id, signal)
	}
	sig, err := tasks.ParseSignal(signal)
	if err != nil {
		return err
	}
	defer t.Shim.Signal(nudge)
	return d.runtime.signal(ctx, t.container, sig)
}

// StopTask implements plugins.TaskRunner.
func (d *Driver) StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error {
	t := d.inPod(id)
	if t == nil || t.ended() {
		return d.Driver.StopTask(ctx, id, timeout, signal)
	}
	switch err := d.SignalTask(ctx, id, cmp.Or(signal, t.State.StopSignal)); {
	case errors.Is(err, errNoSignals):
		if signal != "" && signal != t.State.StopSignal {
			d.Emit(t.Config, fmt.Sprintf("Stopping with %s and not %s, because this runtime sends only the image's signal", t.State.StopSignal, signal))
		}
	case err != nil && !t.ended():
		return err
	default:
		grace, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if t.awaitEnd(grace) == nil {
			return nil
		}
		timeout = 0
	}
	if err := d.runtime.stop(ctx, t.container, timeout); err != nil {
		return err
	}
	return t.awaitEnd(ctx)
}

// DestroyTask implements plugins.TaskRunner.
func (d *Driver) DestroyTask(ctx context.Context, id string, force bool) error {
	t := d.inPod(id)
	if t == nil {
		return d.Driver.DestroyTask(ctx, id, force)
	}
	if force && !t.ended() {
		if err := d.runtime.stop(ctx, t.container, 0); err != nil {
			return err
		}
	}
	if err := d.Driver.DestroyTask(ctx, id, force); err != nil {
		return err
	}
	if err := d.tidyAlloc(ctx, t.Config.AllocID); err != nil {
		slog.Warn("the pod of a task that has ended is left to the next sweep", "task", id, "error", err)
	}
	return removeRun(t.Config)
}

// minInterval keeps a mistaken interval from burning a core.
const minInterval = 100 * time.Millisecond

// TaskStats implements plugins.TaskObserver. Only the runtime can see into a sandbox.
func (d *Driver) TaskStats(ctx context.Context, id string, interval time.Duration) (<-chan *plugins.TaskUsage, error) {
	t := d.inPod(id)
	if t == nil {
		return d.Driver.TaskStats(ctx, id, interval)
	}
	out := make(chan *plugins.TaskUsage)
	go func() {
		defer close(out)
		var before *api.CpuUsage
		for ; ctx.Err() == nil && !t.ended(); wake.Sleep(ctx, max(cmp.Or(interval, time.Second), minInterval)) {
			answer, err := d.runtime.ContainerStats(ctx, &api.ContainerStatsRequest{ContainerId: t.container})
			if err != nil {
				continue // the runtime may be restarting
			}
			usage := usageOf(answer.Stats, before, d.CoreMHz())
			before = answer.Stats.GetCpu()
			if len(usage.CPU.Measured)+len(usage.Memory.Measured) == 0 {
				continue
			}
			select {
			case out <- &plugins.TaskUsage{Timestamp: time.Now(), Total: usage}:
			case <-ctx.Done():
			case <-t.Shim.Done():
			}
		}
	}()
	return out, nil
}

func usageOf(now *api.ContainerStats, before *api.CpuUsage, coreMHz float64) (u plugins.Usage) {
	used, had := now.GetCpu().GetUsageCoreNanoSeconds().GetValue(), before.GetUsageCoreNanoSeconds().GetValue()
	if elapsed := now.GetCpu().GetTimestamp() - before.GetTimestamp(); before != nil && elapsed > 0 && used >= had {
		cores := float64(used-had) / float64(elapsed)
		u.CPU = plugins.CPUUsage{Percent: 100 * cores, TotalTicks: cores * coreMHz, Measured: []string{plugins.MeasuredPercent, plugins.MeasuredTotalTicks}}
	}
	if m := now.GetMemory(); m != nil {
		// The working set stands in for the RSS, which the agent takes as a task's memory and some sandboxes leave at 0.
		u.Memory = plugins.MemoryUsage{
			RSS: m.GetWorkingSetBytes().GetValue(), Usage: m.GetUsageBytes().GetValue(), Measured: []string{plugins.MeasuredRSS, plugins.MeasuredUsage},
		}
	}
	return u
}
