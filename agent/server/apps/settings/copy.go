package settings

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// CopyDatabase gives an app in another namespace a database like an existing one, unless it has one. It has passwords of
// its own, and is empty unless restore fills its volume.
func (h *Handlers) CopyDatabase(ctx context.Context, like *model.Job, namespace, app string, restore func(from, to string) error) error {
	e, known := engines[like.Meta[apps.MetaDatabase]]
	want := apps.NewDatabase{Engine: like.Meta[apps.MetaDatabase], Version: like.Meta[apps.MetaVersion], Name: app + e.suffix, Image: serverOf(like).Image()}
	if !known || h.Store.Snapshot().Job(namespace, want.Name) != nil {
		return nil
	}
	if restore != nil {
		if err := restore(volumeName(like.ID), volumeName(want.Name)); err != nil {
			return err
		}
	}
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: namespace}, "", func(d *draft) error {
		if restore == nil {
			want.SizeMB = d.sizeUnderQuota(volumeName(want.Name))
		}
		job := e.job(namespace, &want, hasOwner(like))
		serverOf(job).Task.Constraints = serverOf(like.Copy()).Task.Constraints
		d.renew(e, job)
		if want.Engine == "postgres" && hasOwner(like) && restore == nil {
			if err := h.copyExtensions(ctx, like, job); err != nil {
				return err
			}
		}
		d.register(job)
		v, err := d.variable(ctx, passwordPath(want.Name))
		if err != nil {
			return err
		}
		items, err := completeItems(job, v.Items)
		d.store(v, items)
		return err
	})
	return err
}
