package alloc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// poststopPatience is how long a poststop task waits for a volume. Stopping the allocation does not end that wait.
	poststopPatience = time.Minute
	// slotPatience is how long the start of a task with a CSI volume counts against ParallelStarts. The limit is needed because
	// the driver blocks on opening the volume if the storage server hangs.
	slotPatience = 3 * time.Second
)

// csiVolumes is the preparer of an allocation's CSI volumes. The first task to start triggers the mounts, and every task waits
// for all of them. The volumes are unmounted when the allocation is detached.
type csiVolumes struct{ noSteps }

// Fetch implements preparer.
func (csiVolumes) Fetch(ctx context.Context, p *startPlan) error {
	if roleOf(p.task) == rolePoststop {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, poststopPatience)
		defer cancel()
	}
	t, err := p.csiTask(ctx)
	if err != nil {
		return err
	}
	p.volumes = &attach.Task{}
	for _, claim := range p.assigned.alloc.Volumes {
		if !claim.IsCSI() {
			continue
		}
		target, err := p.r.deps.CSI.Mount(ctx, p.useOf(claim))
		if errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("volume %q was not mounted within %v", claim.Name, poststopPatience)
		}
		if err != nil {
			return err
		}
		if err := p.addVolume(*claim, target, t); err != nil {
			return plugins.Recoverable(fmt.Errorf("volume %q: %w", claim.Name, err))
		}
	}
	return nil
}

// useOf describes how the allocation mounts a claim's volume. All of its claims on that volume share one mount.
func (p *startPlan) useOf(claim *model.VolumeClaim) csi.Use {
	same := func(c *model.VolumeClaim) bool { return c.ID == claim.ID }
	claims := p.assigned.alloc.Volumes
	i := slices.IndexFunc(claims, func(c *model.VolumeClaim) bool { return same(c) && !c.ReadOnly })
	if i < 0 {
		i = slices.IndexFunc(claims, same)
	}
	use := csi.Use{AllocID: p.r.id, Claim: claims[i], Report: func(words string) { p.note(task.SetupEvent(time.Now(), words)) }}
	if block := p.assigned.group.Volumes[use.Claim.Request]; block != nil {
		use.Options = block.MountOptions
	}
	return use
}

// addVolume adds a mounted volume to the task, at every destination that the task requests for it.
func (p *startPlan) addVolume(claim model.VolumeClaim, target string, t csi.Task) (err error) {
	if len(volume.Mounts(p.task, &claim)) == 0 {
		return nil
	}
	block := claim.AttachmentMode == model.AttachBlockDevice
	if claim.HostPath, err = csi.Expose(target, block, t); err != nil {
		return err
	}
	claim.Seed = claim.Seed && !claim.ReadOnly
	for _, m := range volume.Mounts(p.task, &claim) {
		switch {
		case !block:
			p.volumes.Mounts = append(p.volumes.Mounts, m)
		case m.Named != "": // volume_path applies only to directories, not to block devices
		case m.ReadOnly:
			p.volumes.Devices = append(p.volumes.Devices, &plugins.DeviceNode{HostPath: m.HostPath, TaskPath: m.TaskPath, Permissions: "r"})
		default:
			p.volumes.Devices = append(p.volumes.Devices, &plugins.DeviceNode{HostPath: m.HostPath, TaskPath: m.TaskPath, Permissions: "rw"})
		}
	}
	return nil
}

// csiTask describes the task for package csi.
func (p *startPlan) csiTask(ctx context.Context) (csi.Task, error) {
	_, b, err := p.describe(ctx)
	if err != nil {
		return csi.Task{}, err
	}
	return csi.Task{AllocID: p.r.id, Task: p.task, Isolated: hook.Isolated(b.Caps), User: hook.NewEnv(b).Replace(p.task.User)}, nil
}

// attachments returns the task's network and mounts, including those that its preparers have added.
func (p *startPlan) attachments() *attach.Task {
	all := p.attached.Task(p.task.Name)
	if p.volumes == nil && p.plugin == nil {
		return all
	}
	own := *all
	own.Env = map[string]string{}
	maps.Copy(own.Env, all.Env)
	own.Mounts = slices.Clone(all.Mounts)
	for _, more := range []*attach.Task{p.plugin, p.volumes} {
		if more != nil {
			maps.Copy(own.Env, more.Env)
			own.Mounts = append(own.Mounts, more.Mounts...)
			own.Devices = slices.Concat(own.Devices, more.Devices)
		}
	}
	// parent directories must be mounted first
	slices.SortStableFunc(own.Mounts, func(a, b *plugins.Mount) int { return strings.Compare(a.TaskPath, b.TaskPath) })
	return &own
}

// holdSlot returns the function that releases the caller's slot in the limit on concurrent task starts. With CSI volumes, the
// slot is also released automatically after slotPatience.
func (p *startPlan) holdSlot() (release func()) {
	if p.volumes == nil {
		return p.release
	}
	timer := time.AfterFunc(slotPatience, p.release)
	return func() {
		timer.Stop()
		p.release()
	}
}

// csiPlugin sets up and monitors a task that has a csi_plugin block. It implements preparer.
type csiPlugin struct {
	noSteps
	r *Runner
	t *taskRun
}

// Fetch implements preparer.
func (c *csiPlugin) Fetch(ctx context.Context, p *startPlan) error {
	t, err := p.csiTask(ctx)
	if err != nil {
		return err
	}
	if p.plugin, err = c.r.deps.CSI.Prepare(t); err != nil {
		return fmt.Errorf("csi_plugin %q: %w", p.task.CSIPluginConfig.ID, err)
	}
	return nil
}

// Follow implements preparer. A plugin that stays unhealthy is restarted like a task whose check fails, so its
// restart block decides when the allocation fails.
func (c *csiPlugin) Follow(in *instance) {
	r, t := c.r, c.t
	block := t.task
	ctx, cancel := context.WithCancel(r.ctx)
	r.wg.Go(func() {
		defer cancel()
		select {
		case <-in.ended:
		case <-r.quit:
		}
	})
	r.wg.Go(func() {
		err := r.deps.CSI.Watch(ctx, r.id, block)
		if err == nil {
			return
		}
		r.post(event{task: -1, apply: func() {
			if t.running == in && t.serves() {
				t.nonce++
				t.revive = false
				t.unhealthy = r.mask(err.Error())
			}
		}})
	})
}

// MayRun reports whether tasks of an allocation may be running on this node.
func (s *Set) MayRun(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.runners[id]
	return r != nil && r.EndedAt().IsZero() || s.strays[id] != nil
}
