package noderelay

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

const (
	// inspectedNodes bounds the nodes that are asked for an image, and inspectTimeout the wait for each.
	inspectedNodes = 5
	inspectTimeout = 2 * time.Second
)

// inspectImage describes an image. It omits the image's VOLUME paths if the token may not mount host volumes. Otherwise the
// conversion of a Compose file would turn them into host volumes, and the job would be rejected.
func (t *Routes) inspectImage(ctx context.Context, r *msg.ImageInspectRequest) (*msg.ImagesResponse, error) {
	out, err := t.findImage(ctx, r)
	who := rpc.PrincipalOf(ctx)
	if err != nil || who.Management || slices.ContainsFunc(who.Rules, func(r acl.Rule) bool { return r.Resource == acl.HostVolume }) {
		return out, err
	}
	for _, image := range out.Images {
		image.Volumes = nil
		image.VolumesKnown = false
	}
	return out, nil
}

// findImage looks for an image on the nodes of a namespace's default pool, where its jobs would run. If asked to,
// it pulls a missing image.
func (t *Routes) findImage(ctx context.Context, r *msg.ImageInspectRequest) (*msg.ImagesResponse, error) {
	nodes, err := containerNodes(t.cfg.Store.Snapshot(), r.RequestNamespace())
	if err != nil {
		return nil, err
	}
	name := images.Canonical(r.Ref)
	if img := images.Resolve(t.cfg.Store.Snapshot().Images(), name, images.NextJob(r.RequestNamespace()), ""); img != nil && len(nodes) > 0 {
		loaded := &msg.Image{Digest: img.Digest, Names: []string{name}, Size: img.Size(), Ports: img.Ports, Volumes: img.Volumes, VolumesKnown: true}
		return &msg.ImagesResponse{Images: []*msg.Image{loaded}}, nil
	}
	ask := &msg.ImageInspectRequest{Ref: r.Ref, NamespaceIndex: t.cfg.Store.Snapshot().NamespaceIndex(r.RequestNamespace())}
	ask.Namespace = r.RequestNamespace()
	answered := ""
	for _, id := range nodes {
		ask.NodeID = id
		soon, cancel := context.WithTimeout(ctx, inspectTimeout)
		out, err := msg.ClientImageInspect.Call(soon, t.cfg.Server.ReadyNode(id), ask)
		cancel()
		switch {
		case err != nil: // the node is unreachable
		case len(out.Images) > 0 && !r.Fresh:
			return out, nil
		case answered == "":
			answered = id
		}
	}
	if !r.Pull || answered == "" {
		return &msg.ImagesResponse{}, nil
	}
	task := &model.Task{Driver: footprint.Container, Config: map[string]any{"image": r.Ref}}
	if ns := t.cfg.Store.Snapshot().Namespace(ask.Namespace); ns != nil && ns.ImageViolation(task) != "" {
		return nil, model.Errorf(model.CodeDenied, "namespace %q: %s", ns.Name, ns.ImageViolation(task))
	}
	ask.NodeID = answered
	ask.Pull, ask.Fresh = true, r.Fresh
	if t.cfg.Login != nil {
		if ask.Login, err = t.cfg.Login(ctx, r.Ref); err != nil {
			return nil, err
		}
	}
	return msg.ClientImageInspect.Call(ctx, t.cfg.Server.ReadyNode(answered), ask)
}

// containerNodes returns a few nodes on which a namespace may run containers.
func containerNodes(snap *state.Snapshot, namespace string) ([]string, error) {
	ns := snap.Namespace(namespace)
	if ns == nil {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q not found", namespace)
	}
	demandsPods := ns.Capabilities != nil && slices.Contains(ns.Capabilities.EnabledTaskDrivers, footprint.CRI)
	if !ns.AllowsDriver(footprint.Container) && !demandsPods {
		return nil, nil
	}
	var out []string
	for n := range snap.NodesByPool(ns.Pool()) {
		if d := n.Drivers[footprint.Container]; n.Status == model.NodeStatusReady && d != nil && d.Healthy {
			out = append(out, n.ID)
		}
		if len(out) == inspectedNodes {
			break
		}
	}
	return out, nil
}
