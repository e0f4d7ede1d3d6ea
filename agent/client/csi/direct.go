package csi

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/steppe-project/steppe/drivers/storage/csi"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Direct is a storage plugin that the agent runs itself rather than as a task of a job: the built-in NFS client, or a plugin from plugin_dir.
type Direct struct {
	// Use calls a function with the plugin. The plugin's process may run only for the duration of that call.
	Use func(ctx context.Context, use func(context.Context, plugins.VolumeMounter) error) error
	// Creates is set if the plugin is a plugins.Storage, and Attaches if it is a plugins.VolumeAttacher.
	Creates, Attaches bool
	// Problem says why the plugin does not work on this node; "" if it does.
	Problem string
}

// Announce adds node attributes for the storage plugins that the agent runs itself rather than as tasks.
func (m *Manager) Announce(attrs map[string]string) {
	for id, d := range m.cfg.Direct {
		can := []string{model.PluginMounts}
		if d.Creates {
			can = append(can, model.PluginCreates)
		}
		if d.Attaches {
			can = append(can, model.PluginAttaches)
		}
		if d.Problem != "" {
			can = []string{model.PluginBroken + d.Problem}
		}
		attrs[model.AttrMountPlugin+id] = strings.Join(can, ",")
	}
}

// call makes one call to the plugin, and converts its error to the form that package csi uses.
func (d Direct) call(ctx context.Context, name string, hide []string, use func(context.Context, plugins.VolumeMounter) error) error {
	ctx, cancel := context.WithTimeout(ctx, csi.CallTimeout)
	defer cancel()
	err := d.Use(ctx, use)
	if err == nil {
		return nil
	}
	code := model.CodeInvalid
	if plugins.IsRecoverable(err) || errors.Is(err, plugins.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		code = model.CodeUnavailable
	}
	return model.Errorf(code, "%s: %.600s", name, csi.Redact(err.Error(), hide))
}

func sharedVolume(m *csi.Mount) *plugins.SharedVolume {
	options := cmp.Or(m.Options, &model.CSIMountOptions{})
	return &plugins.SharedVolume{
		ID: m.VolumeID, AccessMode: m.AccessMode, ReadOnly: m.ReadOnly, FSType: options.FSType, MountFlags: options.MountFlags,
		Context: m.Context, Secrets: m.Secrets, Attachment: m.PublishContext,
	}
}

// Publish implements mounter.
func (d Direct) Publish(ctx context.Context, m *csi.Mount) error {
	if m.Block {
		return model.Errorf(model.CodeInvalid, `the plugin only mounts file systems: set attachment_mode = "file-system"`)
	}
	if err := makeDirs(0o755, m.Target); err != nil {
		return err
	}
	return d.call(ctx, "MountVolume", csi.Sensitive(m.Secrets, m.Options), func(ctx context.Context, p plugins.VolumeMounter) error {
		return p.MountVolume(ctx, sharedVolume(m), m.Target)
	})
}

// Unpublish implements mounter.
func (d Direct) Unpublish(ctx context.Context, m *csi.Mount) error {
	return d.call(ctx, "UnmountVolume", nil, func(ctx context.Context, p plugins.VolumeMounter) error {
		return p.UnmountVolume(ctx, m.VolumeID, m.Target)
	})
}

// Stage implements mounter. Storage plugins have no staging step.
func (Direct) Stage(context.Context, *csi.Mount) error { return nil }

// Unstage implements mounter.
func (Direct) Unstage(context.Context, *csi.Mount) error { return nil }

// Grow implements mounter. Storage plugins cannot expand volumes.
func (Direct) Grow(context.Context, *csi.Mount, int64) error { return nil }

func cannot(what string) error { return model.Errorf(model.CodeInvalid, "the plugin cannot %s", what) }

// Create implements controller. It passes the volume's name to the plugin as the volume's id, as is done for CSI plugins.
func (d Direct) Create(ctx context.Context, v *model.CSIVolume) (*model.CSIVolume, error) {
	switch {
	case !d.Creates:
		return nil, cannot("create volumes")
	case v.CloneID != "" || v.SnapshotID != "":
		return nil, cannot("copy a volume or a snapshot")
	}
	out := &model.CSIVolume{}
	return out, d.call(ctx, "CreateVolume", nil, func(ctx context.Context, p plugins.VolumeMounter) (err error) {
		if out.ExternalID, err = p.(plugins.Storage).CreateVolume(ctx, cmp.Or(v.Name, v.ID), v.Parameters); err == nil && out.ExternalID == "" {
			return errors.New("the plugin's answer is empty")
		}
		return err
	})
}

// Validate implements controller. Storage plugins have no validation call.
func (Direct) Validate(context.Context, *model.CSIVolume) error { return nil }

// Delete implements controller.
func (d Direct) Delete(ctx context.Context, v *model.CSIVolume) error {
	if !d.Creates {
		return cannot("delete volumes")
	}
	return d.call(ctx, "DeleteVolume", nil, func(ctx context.Context, p plugins.VolumeMounter) error {
		return p.(plugins.Storage).DeleteVolume(ctx, v.ExternalID)
	})
}

func attached(v *model.CSIVolume, a *model.CSIAttachment) *csi.Mount {
	return &csi.Mount{
		VolumeID: v.ExternalID, AccessMode: a.AccessMode, ReadOnly: model.OnlyReads(a.AccessMode), Options: cmp.Or(a.MountOptions, v.MountOptions),
		Context: v.Context, Secrets: v.Secrets, PublishContext: a.PublishContext,
	}
}

// Attach implements controller.
func (d Direct) Attach(ctx context.Context, v *model.CSIVolume, a *model.CSIAttachment) (result map[string]string, err error) {
	if !d.Attaches {
		return nil, nil
	}
	m := attached(v, a)
	err = d.call(ctx, "AttachVolume", csi.Sensitive(m.Secrets, m.Options), func(ctx context.Context, p plugins.VolumeMounter) (err error) {
		result, err = p.(plugins.VolumeAttacher).AttachVolume(ctx, sharedVolume(m), a.NodeID)
		return err
	})
	return result, err
}

// Detach implements controller.
func (d Direct) Detach(ctx context.Context, v *model.CSIVolume, a *model.CSIAttachment) error {
	if !d.Attaches {
		return nil
	}
	m := attached(v, a)
	return d.call(ctx, "DetachVolume", csi.Sensitive(m.Secrets, m.Options), func(ctx context.Context, p plugins.VolumeMounter) error {
		return p.(plugins.VolumeAttacher).DetachVolume(ctx, sharedVolume(m), a.NodeID)
	})
}
