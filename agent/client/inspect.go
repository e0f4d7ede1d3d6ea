package client

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// inspectImage looks up an image with the rights of a task in the caller's namespace, so that it reveals nothing
// about the images of other namespaces.
func (c *Client) inspectImage(ctx context.Context, r *msg.ImageInspectRequest) (*msg.ImagesResponse, error) {
	if err := withoutSecret(r.Ref); err != nil {
		return nil, err
	}
	name, err := image.ParseName(r.Ref)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	config, err := settings.Encode(map[string]any{"image": r.Ref, "force_pull": r.Pull && r.Fresh})
	if err != nil {
		return nil, err
	}
	// With AskLogin set, the driver does not contact any registry.
	want := &plugins.ImagePull{AskLogin: !r.Pull, Task: &plugins.TaskConfig{Namespace: r.RequestNamespace(), Msgpack: config, Confined: true}}
	want.NamespaceIndex, want.Trust = r.NamespaceIndex, (*plugins.ImageTrust)(r.Trust)
	if r.Login != nil {
		want.Username = r.Login.Username
		want.Password = r.Login.Password
	}
	if !r.Pull {
		// Ask for the local image by digest, so that the driver does not check the registry for a newer image with this tag.
		here, err := k.Images(ctx)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(here, func(i *plugins.Image) bool { return slices.Contains(i.Names, name.String()) }); i >= 0 {
			want.Digest = here[i].Digest
		}
	}
	got, err := k.PullImage(ctx, want, func(plugins.ImageProgress) {})
	if err != nil || got.Digest == "" {
		return &msg.ImagesResponse{}, err
	}
	out := imageOf(got)
	out.Names = []string{name.String()}
	out.Tasks = nil // hide the tasks, which may belong to other namespaces
	return &msg.ImagesResponse{Images: []*msg.Image{out}}, nil
}
