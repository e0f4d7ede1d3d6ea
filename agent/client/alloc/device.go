package alloc

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// taskDevices reserves the devices that the scheduler has assigned to a task. It implements preparer.
type taskDevices struct {
	noSteps
	r *Runner
	t *taskRun
}

// GrantedDevices returns the devices of one task.
func (r *Runner) GrantedDevices(task string) []*model.AllocatedDeviceResource {
	if all := r.Assigned().Alloc.AllocatedResources; all != nil && all.Tasks[task] != nil {
		return all.Tasks[task].Devices
	}
	return nil
}

// Install implements preparer. Failures are retryable, because a device plugin may be restarting or a CDI file may be being rewritten.
func (d *taskDevices) Install(ctx context.Context, p *startPlan) error {
	caps := p.driver.Caps
	got, err := d.r.deps.Devices.Reserve(ctx, d.r.GrantedDevices(p.task.Name), caps.ContainerEdits)
	if err != nil {
		return plugins.Recoverable(fmt.Errorf("devices: %w", err))
	}
	p.config.DeviceEnv = got.Env
	if caps.NoMounts && caps.FSIsolation == plugins.FSNone {
		return nil // without file system isolation, the task already sees the host's devices
	}
	p.config.Devices = append(p.config.Devices, got.Devices...)
	p.config.Mounts = append(p.config.Mounts, got.Mounts...)
	p.config.ContainerEdits = got.Edits
	if got.Partial && !p.ran {
		words := "The driver " + p.task.Driver + " gets the files and variables of the task's devices, but not the hooks and groups of their CDI file"
		p.note(task.SetupEvent(time.Now(), words))
	}
	return nil
}

// Follow implements preparer. It reports changes of the devices' health as task events, and never stops the task.
func (d *taskDevices) Follow(in *instance) {
	r := d.r
	name := d.t.task.Name
	granted := r.GrantedDevices(name)
	index := d.t.index
	note := func(words string) { r.post(event{task: index, note: task.SetupEvent(time.Now(), words)}) }
	r.wg.Go(func() {
		if !d.await(in, r.deps.Devices.Ready()) {
			return
		}
		release := r.deps.Devices.Hold(r.id+"/"+name, granted, in.restored)
		defer func() {
			select {
			case <-in.ended:
				release()
			default: // the agent is shutting down, and the task keeps its devices
			}
		}()
		reserved := !in.restored // reserve again after an agent restart, which also restarts the plugins
		for last := ""; ; {
			why, changed := r.deps.Devices.Trouble(granted)
			if why == "" && !reserved {
				reserved = true
				if err := r.deps.Devices.ReserveAgain(r.ctx, granted); err != nil && r.ctx.Err() == nil {
					note("The task keeps running, but its devices could not be reserved again: " + err.Error())
				}
			}
			if why != last && why != "" {
				note(why + ". The task keeps running")
			} else if why != last {
				note("The task's devices are healthy again")
			}
			last = why
			if !d.await(in, changed) {
				return
			}
		}
	})
}

// await waits until c is closed. It returns false if the instance or the runner ends first.
func (d *taskDevices) await(in *instance, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-in.ended:
	case <-d.r.quit:
	}
	return false
}
