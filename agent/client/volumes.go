package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// applyVolume creates, checks or removes the directory of a volume.
func (c *Client) applyVolume(ctx context.Context, r *msg.ClientVolumeRequest) (*msg.VolumeResponse, error) {
	v := r.Volume
	err := error(nil)
	switch {
	case r.Delete:
		err = c.copier.Delete(ctx, &v, func() error { return c.deleteVolume(ctx, &v) })
	case r.CheckSize:
		err = volume.CheckSize(&v)
	case v.External():
		v.HostPath, err = c.storage.Create(ctx, &v)
		if err == nil && subpath.Within(v.HostPath, filepath.Clean(c.cfg.AllocDir)) {
			err = errors.New("its plugin chose a path in alloc_dir, where garbage collection would remove it")
		}
	case v.PluginID != "" && v.SizeMB > 0:
		v.HostPath, err = volume.CreateImage(ctx, c.cfg.VolumesDir, &v)
	case v.PluginID != "":
		v.HostPath, err = c.volumes.Create(ctx, v.ID, v.Parameters)
	case subpath.Within(v.HostPath, filepath.Clean(c.cfg.AllocDir)):
		err = errors.New("the path is in alloc_dir, where garbage collection would remove it")
	default:
		if err = volume.OpenImage(ctx, &v); err == nil {
			_, err = os.Stat(v.HostPath)
		}
	}
	out := &msg.VolumeResponse{Volume: &v}
	if err == nil && r.Own {
		volume.MarkOwner(v.ID, v.HostPath, v.NodeID, v.NodeName)
	}
	if err == nil && r.Survey {
		out.Copy, err = volume.Survey(ctx, v.ID, v.HostPath)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "volume %q on node %s: %w", v.Name, v.NodeName, err)
	}
	return out, nil
}

func (c *Client) deleteVolume(ctx context.Context, v *model.HostVolume) error {
	for _, r := range c.allocs.All() { // check locally too: an allocation that the servers consider lost may still run
		a := r.Assigned().Alloc
		if r.EndedAt().IsZero() && slices.ContainsFunc(a.Volumes, func(claim *model.VolumeClaim) bool { return claim.HostPath == v.HostPath }) {
			return errors.New("allocation " + a.Name + " still uses it")
		}
	}
	if v.External() {
		return c.storage.Delete(ctx, v)
	}
	if !subpath.Below(v.HostPath, c.cfg.VolumesDir) {
		return errors.New(v.HostPath + " is not in the present host_volumes_dir")
	}
	return c.volumes.Delete(ctx, c.cfg.VolumesDir, v.ID)
}

// missingVolumes returns the value of model.AttrVolumesMissing.
func (c *Client) missingVolumes() string {
	var ids []string
	for _, r := range c.allocs.All() {
		for _, claim := range r.Assigned().Alloc.Volumes {
			if r.EndedAt().IsZero() && c.volumes.LacksClaimed(claim) {
				ids = append(ids, claim.ID)
			}
		}
	}
	slices.Sort(ids)
	return strings.Join(slices.Compact(ids), " ")
}

// checkVolumes tells the servers when the directory of a volume has vanished or is back.
func (c *Client) checkVolumes() {
	if missing := c.missingVolumes(); missing != c.Node().Attributes[model.AttrVolumesMissing] {
		c.missing.Store(&missing)
		c.describe()
	}
}

// assembleCopier creates the copier of volumes, once the allocations are known.
func (c *Client) assembleCopier() {
	c.copier = &volume.Copier{
		Dir: c.cfg.VolumesDir, Static: c.cfg.HostVolumes, Attacher: c.volumes, Exec: c.runInTask, Converse: c.converse, Logger: c.log,
		Allocations: func() (all []volume.Allocation) {
			for _, r := range c.allocs.All() {
				all = append(all, r)
			}
			return all
		},
	}
	c.copier.Recover()
}

// diskPartBytes is the size of the messages in which an ephemeral disk is sent.
const diskPartBytes = 256 << 10

type partWriter func(*msg.DiskPart) error

// Write implements io.Writer. It copies the data, because an in-process stream passes messages by reference.
func (send partWriter) Write(p []byte) (int, error) {
	return len(p), send(&msg.DiskPart{Data: slices.Clone(p)})
}

func (c *Client) sendDisk(ctx context.Context, st *rpc.Stream[msg.DiskPart, model.DiskSource]) error {
	from, err := st.Recv()
	if err != nil {
		return err
	}
	r, err := c.allocs.Get(from.AllocID)
	if err != nil {
		return model.Errorf(model.CodeNotFound, "that node has removed the allocation")
	}
	w := bufio.NewWriterSize(partWriter(st.Send), diskPartBytes)
	if err := r.WriteDisk(ctx, w); err != nil {
		return err
	}
	return w.Flush()
}

// fetchDisk implements alloc.Deps.FetchDisk.
func (c *Client) fetchDisk(ctx context.Context, allocID, from string, read func(io.Reader) error) error {
	server := c.server()
	if server == nil {
		return model.Errorf(model.CodeUnavailable, "no server is known")
	}
	st, err := msg.DiskFetch.Open(ctx, server)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "%v", err)
	}
	defer st.Close()
	_ = st.Send(&msg.DiskRequest{NodeProof: c.proof(), AllocID: allocID, From: from}) // if this fails, Recv returns the error
	return read(&msg.PartReader{Next: func() ([]byte, error) {
		part, err := st.Recv()
		if err != nil {
			return nil, err
		}
		return part.Data, nil
	}})
}
