package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/plugins"
)

// imageDriver returns the driver that stores the node's images. The driver's process keeps running at least until release is called.
func (c *Client) imageDriver(ctx context.Context) (k plugins.ImageKeeper, release func(), err error) {
	var why error
	for _, name := range container.Names { // try every name: a third-party plugin may have overridden some of them
		d, err := c.drivers.Get(ctx, name)
		if err != nil {
			why = errors.Join(why, err)
			continue
		}
		if k, ok := d.Driver.(plugins.ImageKeeper); ok && d.Caps.Images {
			using, release := context.WithCancel(ctx)
			c.drivers.Use(using, name)
			return k, release, nil
		}
	}
	if why != nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "this node keeps no images: %w", why)
	}
	return nil, nil, model.Errorf(model.CodeInvalid, "this node keeps no images: its container plugins manage their own")
}

func (c *Client) images(ctx context.Context, _ *msg.ImagesRequest) (*msg.ImagesResponse, error) {
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	list, err := k.Images(ctx)
	who := rpc.PrincipalOf(ctx)
	readable := seq.Select(c.allocs.All(), func(r *alloc.Runner) bool { return who.May(acl.Namespace, r.Assigned().Alloc.Namespace, acl.ReadJob) })
	ids := seq.Map(readable, func(r *alloc.Runner) string { return r.Assigned().Alloc.ID })
	return &msg.ImagesResponse{Images: visibleImages(who, ids, list)}, err
}

// visibleImages returns the images that the allocations which a caller may read use. A caller who looks after nodes also gets the others,
// unless they are private.
func visibleImages(who *acl.Principal, readable []string, list []*plugins.Image) (visible []*msg.Image) {
	if who.Management {
		return imagesOf(list)
	}
	seesPublic := who.Kind == acl.KindServer || who.May(acl.Node, "", acl.Write)
	for _, img := range list {
		out := imageOf(img)
		out.Tasks = seq.Select(img.Tasks, func(task string) bool {
			return slices.ContainsFunc(readable, func(id string) bool { return strings.HasPrefix(task, id) })
		})
		out.HiddenTasks = len(img.Tasks) - len(out.Tasks)
		if len(out.Tasks) > 0 || seesPublic && !img.Private {
			visible = append(visible, out)
		}
	}
	return visible
}

func (c *Client) pullImage(ctx context.Context, st *rpc.Stream[msg.ImagePullReport, msg.ImagePullRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	if err := withoutSecret(req.Ref); err != nil {
		return err
	}
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return err
	}
	defer release()
	login := cmp.Or(req.Login, &msg.RegistryLogin{})
	got, err := k.PullImage(ctx, &plugins.ImagePull{Ref: req.Ref, Username: login.Username, Password: login.Password}, func(p plugins.ImageProgress) {
		_ = st.Send(&msg.ImagePullReport{Done: p.Done, Total: p.Total}) // if the caller is gone, ctx ends the pull
	})
	if err != nil {
		return err
	}
	return st.Send(&msg.ImagePullReport{Done: got.Size, Total: got.Size, Image: imageOf(got)})
}

// withoutSecret rejects an image name that contains user:password@, so that the password cannot end up in a log. Unlike the @
// of a digest, that @ is followed by a slash later in the name.
func withoutSecret(ref string) error {
	if i := strings.LastIndexByte(ref, '@'); i >= 0 && strings.Contains(ref[i:], "/") {
		return model.Errorf(model.CodeInvalid,
			`the name of an image carries no user and password: use steppe registry login, or the agent's configuration, see auth of the plugin "docker"`)
	}
	return nil
}

func (c *Client) pruneImages(ctx context.Context, req *msg.ImagePruneRequest) (*msg.ImagePruneResponse, error) {
	for _, name := range req.Names {
		if err := withoutSecret(name); err != nil {
			return nil, err
		}
	}
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	p, err := k.PruneImages(ctx, &plugins.ImagePrune{Names: req.Names, UnusedFor: req.UnusedFor})
	if errtext.NoImage.In(err) {
		return nil, model.Errorf(model.CodeNotFound, "%w", err)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "%w", err)
	}
	if len(req.Names) > 0 {
		c.dropOrphans(ctx, p.Images)
	} else if req.UnusedFor == 0 {
		p.Freed += c.emptyBuildCache()
		c.held.layers.Files.Trim(0)
	}
	return &msg.ImagePruneResponse{Images: imagesOf(p.Images), Freed: p.Freed}, nil
}

func (c *Client) loadImages(ctx context.Context, st *rpc.Stream[msg.ImagesResponse, msg.ImageLoadPart]) error {
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return err
	}
	defer release()
	list, err := k.LoadImage(ctx, archiveFrom(st.Recv))
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%w", err)
	}
	return st.Send(&msg.ImagesResponse{Images: imagesOf(list)})
}

func archiveFrom(recv func() (*msg.ImageLoadPart, error)) io.Reader {
	return &msg.PartReader{Next: func() ([]byte, error) {
		part, err := recv()
		if err != nil {
			return nil, err
		}
		return part.Data, nil
	}}
}

func imagesOf(list []*plugins.Image) []*msg.Image {
	return seq.Map(list, imageOf)
}

func imageOf(i *plugins.Image) *msg.Image {
	return &msg.Image{
		Digest: i.Digest, Names: slices.Clone(i.Names), Size: i.Size, Created: i.Created, LastUsed: i.LastUsed, Tasks: slices.Clone(i.Tasks), Ports: i.Ports,
		Volumes: i.Volumes, VolumesKnown: i.VolumesKnown,
	}
}
