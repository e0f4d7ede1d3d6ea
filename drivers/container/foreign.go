package container

import (
	"cmp"
	"context"
	"errors"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// Foreign is a container that this driver has planned and permitted, and that another runtime runs.
type Foreign struct {
	// Plan starts the task's shim. The caller gives it a program, which stands in for the container.
	Plan  *tasks.Plan
	Spec  *entry.Spec
	Image *image.Image

	Privileged, Unfiltered, HostPID, HostIPC bool
	// SeccompFile is a profile of the node, or "" for the default.
	SeccompFile string
}

// StartForeign is StartTask for another runtime. It plans the container with its files in dir, has run start it, and then
// starts the shim.
func (d *Driver) StartForeign(ctx context.Context, c *plugins.TaskConfig, dir string, run func(*Foreign) error) (*plugins.TaskHandle, error) {
	conf, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	used := false
	handle, err := d.Start(ctx, c, func() (*tasks.Plan, error) {
		t, err := parseTask(c.Msgpack)
		if err != nil {
			return nil, err
		}
		p := &planner{conf: conf, appArmor: d.appArmor, c: c, t: t, plan: d.NewPlan(c, false)}
		if p.image, err = images.Find(cmp.Or(c.ImageDigest, t.image)); err != nil {
			return nil, err
		}
		p.plan.State.Dir = dir
		if err := p.make(d); err != nil {
			return nil, err
		}
		p.plan.State.Dir = p.plan.Shim.Dir
		p.plan.Shim.Launch, p.plan.Shim.OwnMounts = nil, false
		used = true
		if err := images.Use(p.image.Digest, c.ID); err != nil {
			return nil, err
		}
		return p.plan, run(&Foreign{
			Plan: p.plan, Spec: p.spec, Image: p.image, Privileged: t.privileged, Unfiltered: t.unfiltered, HostPID: t.hostPID, HostIPC: t.hostIPC,
			SeccompFile: t.seccomp,
		})
	})
	if err != nil && used {
		err = errors.Join(err, images.Release(c.ID))
	}
	return handle, err
}

// Stored returns the image of the node's store that has a digest.
func (d *Driver) Stored(digest string) (*image.Image, error) {
	_, images, err := d.settings()
	if err != nil {
		return nil, err
	}
	return images.Find(digest)
}
