package settings

import (
	"cmp"
	"context"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/verdict"
)

// DatabaseBlock describes a database, or returns nil if there is none of that name.
func (h *Handlers) DatabaseBlock(ctx context.Context, namespace, name string) (*kinds.Database, error) {
	job := h.Store.Snapshot().Job(namespace, name)
	if job == nil || !verdict.IsDatabase(job) {
		return nil, nil
	}
	set, err := h.Block(ctx, namespace, name)
	if err != nil {
		return nil, err
	}
	u, e := serverOf(job), engines[job.Meta[apps.MetaDatabase]]
	block := &kinds.Database{
		Engine: job.Meta[apps.MetaDatabase], Version: job.Meta[apps.MetaVersion], Replica: apps.Replicated(job),
		CPU: set.CPU, CPULimit: set.CPULimit, Env: set.Env, Secrets: set.Secrets,
	}
	if image, _, _ := strings.Cut(u.Image(), "@"); image != e.image+":"+block.Version {
		block.Image = image
	}
	if memory := u.Task.Resources.MemoryMB; memory != e.memoryMB {
		block.MemoryMB = memory
	}
	for _, v := range h.Store.Snapshot().VolumesNamed(namespace, volumeName(name)) {
		block.SizeMB = v.SizeMB
	}
	for _, r := range u.Group.VolumeRequests() {
		block.SizeMB = cmp.Or(block.SizeMB, r.SizeMB)
	}
	return block, nil
}

// CompleteDatabase gives a block the values that stay if it leaves them out, and spells its defaults as DatabaseBlock does.
func CompleteDatabase(want, have *kinds.Database) {
	e := engines[have.Engine]
	want.Version, want.SizeMB = cmp.Or(want.Version, have.Version), cmp.Or(want.SizeMB, have.SizeMB)
	if want.Image == e.image+":"+want.Version {
		want.Image = ""
	}
	if want.MemoryMB == e.memoryMB {
		want.MemoryMB = 0
	}
}

// DeclareDatabase makes a database, or changes the one that have describes.
func (h *Handlers) DeclareDatabase(ctx context.Context, namespace, name string, want, have *kinds.Database) (*apps.Result, error) {
	out, err := h.commit(ctx, msg.WriteOptions{Namespace: namespace}, name, func(d *draft) error {
		if have != nil {
			return d.changeDatabase(ctx, name, want, have)
		}
		asked := kinds.Copy(&apps.NewDatabase{Name: name}, want)
		if err := completeNewDatabase(asked); err != nil {
			return err
		}
		job, err := d.newDatabase(ctx, *asked)
		if err != nil {
			return err
		}
		d.admit(job, nil)
		d.app, d.intent.Commands = &apps.Target{App: name, Jobs: []*model.Job{job}}, map[string]string{}
		before := job.Copy()
		if err := d.tune(ctx, job, want, 0); err != nil {
			return err
		}
		_, err = d.settle(ctx, job, before)
		d.register(job)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &out.Result, nil
}

// tune gives a database the settings of its block.
func (d *draft) tune(ctx context.Context, job *model.Job, want *kinds.Database, memoryMB int) error {
	u, w := serverOf(job), &wish{}
	w.CPU, w.CPULimit, w.Env, w.Secrets, w.MemoryMB = want.CPU, want.CPULimit, want.Env, want.Secrets, memoryMB
	if err := cmp.Or(checkDatabaseChange(u, w.change()), checkWish(w)); err != nil {
		return err
	}
	for _, s := range u.Settings() {
		if s.Kind == apps.KindCPU || s.Kind == apps.KindCPULimit {
			u.Unset(s)
		}
	}
	if err := d.resize(u, w.change()); err != nil {
		return err
	}
	return d.grantVariables(ctx, u, w)
}

func (d *draft) changeDatabase(ctx context.Context, name string, want, have *kinds.Database) error {
	switch {
	case want.Engine != have.Engine:
		return conflict("it has the data of %s, which %.40s cannot read: give the new database another name", have.Engine, want.Engine)
	case want.Version != have.Version:
		return conflict("it has the data of version %s: first run steppe db upgrade -version %s %s",
			have.Version, hint.Word(want.Version), hint.InNamespace(d.namespace, name))
	case want.SizeMB != have.SizeMB && have.SizeMB == 0:
		return conflict("its volume is a directory, and only a new database can have a size: take size out")
	case want.SizeMB != have.SizeMB:
		return conflict("its volume has %d MB: first run steppe volume set -size %dm %s",
			have.SizeMB, want.SizeMB, hint.InNamespace(d.namespace, volumeName(name)))
	}
	if err := d.open(name, ""); err != nil {
		return err
	}
	units, err := d.services()
	if err != nil {
		return err
	}
	e, c, memoryMB := engines[have.Engine], &apps.Change{Replica: &want.Replica}, 0
	if !apps.IsPostgres(units[0].Job) && !want.Replica {
		c.Replica = nil
	}
	image := func(block *kinds.Database) string { return cmp.Or(block.Image, e.image+":"+block.Version) }
	if image(want) != image(have) && image(want) != units[0].Image() {
		c.Image = image(want)
	}
	if cmp.Or(want.MemoryMB, e.memoryMB) != units[0].Task.Resources.MemoryMB {
		memoryMB = cmp.Or(want.MemoryMB, e.memoryMB)
	}
	for _, step := range []func() error{
		func() error { return checkDatabaseChange(units[0], c) },
		func() error { return d.tune(ctx, units[0].Job, want, memoryMB) },
		func() error { return d.code(ctx, units, c) },
		func() error { return d.settleDatabase(ctx, units[0], c) },
		func() error { return d.checkRollout(ctx, units[0].Job) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return d.release(ctx, "")
}

// IsPassword reports whether a variable has the password of a database, which Steppe makes.
func (h *Handlers) IsPassword(namespace, path string) bool {
	name, mayBe := strings.CutPrefix(path, passwordPath(""))
	job := h.Store.Snapshot().Job(namespace, name)
	return mayBe && job != nil && verdict.IsDatabase(job)
}
