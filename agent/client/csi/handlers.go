package csi

import (
	"cmp"
	"context"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/csi"
	"github.com/steppe-project/steppe/model"
)

type (
	request  = msg.ClientCSIRequest
	response = msg.ClientCSIResponse
	// handler fills in the response to one of the leader's calls.
	handler func(context.Context, *request, *response) error
)

// Handle registers the ClientCSI methods.
func (m *Manager) Handle(srv *rpc.Server) {
	handle := func(method rpc.Method[request, response], h handler) {
		rpc.Handle(srv, method, func(ctx context.Context, r *request) (*response, error) { return m.answer(ctx, r, h) })
	}
	handle(msg.ClientCSIRelease, func(ctx context.Context, r *request, _ *response) error {
		return m.Release(ctx, r.PluginID, claimID(r.Volume), r.WritersOnly)
	})
	handle(msg.ClientCSIGrow, func(ctx context.Context, r *request, _ *response) error {
		return m.Grow(ctx, claimID(r.Volume), r.Volume)
	})
	handle(msg.ClientCSICreate, m.withController(func(ctx context.Context, c controller, r *request, out *response) (err error) {
		out.Volume, err = c.Create(ctx, r.Volume)
		return err
	}))
	handle(msg.ClientCSIValidate, m.withController(func(ctx context.Context, c controller, r *request, _ *response) error {
		return c.Validate(ctx, r.Volume)
	}))
	handle(msg.ClientCSIDelete, m.withController(func(ctx context.Context, c controller, r *request, _ *response) error {
		return c.Delete(ctx, r.Volume)
	}))
	handle(msg.ClientCSIAttach, m.withController(func(ctx context.Context, c controller, r *request, out *response) (err error) {
		out.PublishContext, err = c.Attach(ctx, r.Volume, r.Attachment)
		return err
	}))
	handle(msg.ClientCSIDetach, m.withController(func(ctx context.Context, c controller, r *request, _ *response) error {
		return c.Detach(ctx, r.Volume, r.Attachment)
	}))
	handle(msg.ClientCSIExpand, m.withTask("expand volumes", func(ctx context.Context, c *csi.Client, r *request, out *response) (err error) {
		out.Volume, err = c.Expand(ctx, r.Volume)
		return err
	}))
	handle(msg.ClientCSIVolumes, m.withTask("list volumes", func(ctx context.Context, c *csi.Client, r *request, out *response) (err error) {
		out.Volumes, out.NextToken, err = c.Volumes(ctx, csi.Page{Size: r.PerPage, Token: r.NextToken})
		return err
	}))
	handle(msg.ClientCSISnapshots, m.withTask("list snapshots", func(ctx context.Context, c *csi.Client, r *request, out *response) (err error) {
		out.Snapshots, out.NextToken, err = c.Snapshots(ctx, csi.Page{Size: r.PerPage, Token: r.NextToken}, r.Snapshot.Secrets)
		for _, s := range out.Snapshots {
			s.PluginID = r.PluginID
		}
		return err
	}))
	handle(msg.ClientCSICreateSnapshot, m.withTask("take snapshots", createSnapshot))
	handle(msg.ClientCSIDeleteSnapshot, m.withTask("delete snapshots", func(ctx context.Context, c *csi.Client, r *request, _ *response) error {
		return c.DeleteSnapshot(ctx, r.Snapshot)
	}))
}

func createSnapshot(ctx context.Context, c *csi.Client, r *request, out *response) error {
	s, err := c.CreateSnapshot(ctx, r.Snapshot)
	if err != nil {
		return err
	}
	s.PluginID = r.PluginID
	s.SourceVolumeID = r.Snapshot.SourceVolumeID
	out.Snapshots = []*model.CSISnapshot{s}
	return nil
}

// claimID returns the VolumeClaim.ID of the claims on a volume.
func claimID(v *model.CSIVolume) string { return v.Namespace + "/" + v.ID }

// answer runs a handler, and formats its error for display in `volume status`.
func (m *Manager) answer(ctx context.Context, in *request, h handler) (*response, error) {
	r := *in // copy the request, which an in-process caller shares
	r.Volume = cmp.Or(r.Volume, &model.CSIVolume{})
	r.Attachment = cmp.Or(r.Attachment, &model.CSIAttachment{})
	r.Snapshot = cmp.Or(r.Snapshot, &model.CSISnapshot{})
	r.PluginID = cmp.Or(r.PluginID, r.Volume.PluginID, r.Snapshot.PluginID)
	out := &response{}
	if err := h(ctx, &r, out); err != nil {
		return nil, model.Errorf(model.CodeOf(err), "plugin %q on node %s: %v", r.PluginID, m.cfg.NodeName, err)
	}
	return out, nil
}

func (m *Manager) withController(use func(context.Context, controller, *request, *response) error) handler {
	return func(ctx context.Context, r *request, out *response) error {
		c, err := m.controller(r.PluginID)
		if err != nil {
			return err
		}
		return use(ctx, c, r, out)
	}
}

// withTask is like withController, for calls that only CSI plugin tasks support.
func (m *Manager) withTask(what string, use func(context.Context, *csi.Client, *request, *response) error) handler {
	return m.withController(func(ctx context.Context, c controller, r *request, out *response) error {
		client, isTask := c.(*csi.Client)
		if !isTask {
			return cannot(what)
		}
		return use(ctx, client, r, out)
	})
}
