package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
)

// meant returns the images that a name or digest means to the jobs of a namespace: one for each architecture.
func meant(snap *state.Snapshot, namespace, name string) []*images.Image {
	name = images.Canonical(name)
	first := images.Resolve(snap.Images(), name, images.NextJob(namespace), "")
	return slices.Collect(seq.Filter(snap.Images(), func(img *images.Image) bool {
		return img == first || first != nil && img.Namespace == first.Namespace && slices.Contains(img.PresentNames(), name)
	}))
}

// offered tells another region's leader what a name means here. Whoever may submit jobs can read those images by running them.
func (s *Store) offered(ctx context.Context, r *msg.ImageExportRequest) (*msg.ImagesOffered, error) {
	snap, err := s.current(ctx)
	found := seq.Map(meant(snap, r.RequestNamespace(), r.Name), func(img *images.Image) *images.Image { return withSignatures(snap, img) })
	return &msg.ImagesOffered{Images: found}, err
}

// export sends one blob to another region's leader.
func (s *Store) export(ctx context.Context, st *rpc.Stream[msg.ImagePart, msg.ImageExportRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	found := meant(s.cfg.State.Snapshot(), r.RequestNamespace(), r.Name)
	if len(found) == 0 || !slices.Contains(found[0].Blobs, r.Blob) {
		return model.Errorf(model.CodeNotFound, "image %.80q was removed meanwhile", r.Name)
	}
	return s.ReadBlob(ctx, found[0], r.Blob, func(in io.Reader) error { return sendBlob(st.Send, in) })
}

// sendBlob sends a blob and its end, or the order to discard it.
func sendBlob(send func(*msg.ImagePart) error, in io.Reader) error {
	_, err := io.CopyBuffer(msg.ImagePartWriter(send), in, make([]byte, msg.ImagePartBytes))
	return errors.Join(err, send(&msg.ImagePart{End: err == nil, Again: err != nil}))
}

// copyImage takes an image from the first of the given regions that has it, unless that is this one.
func (s *Store) copyImage(ctx context.Context, r *msg.ImageCopyRequest) (*msg.BoolResponse, error) {
	snap, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	ask := msg.ImageExportRequest{QueryOptions: msg.QueryOptions{Namespace: r.RequestNamespace()}, Name: r.Name}
	own := meant(snap, ask.Namespace, r.Name)
	for _, region := range r.From {
		if region == s.cfg.Region && len(own) > 0 {
			break
		}
		there, err := msg.ImageOffered.Call(ctx, s.cfg.In(region), &ask)
		if err != nil {
			return nil, fmt.Errorf("region %q: %w", region, err)
		}
		if len(there.Images) == 0 {
			continue
		}
		lacking := seq.Select(there.Images, func(img *images.Image) bool {
			return !slices.ContainsFunc(own, func(have *images.Image) bool { return have.Digest == img.Digest })
		})
		return s.takeAll(ctx, r, region, lacking)
	}
	return &msg.BoolResponse{}, nil
}

func (s *Store) takeAll(ctx context.Context, r *msg.ImageCopyRequest, region string, lacking []*images.Image) (*msg.BoolResponse, error) {
	out := &msg.BoolResponse{}
	snap := s.cfg.State.Snapshot()
	for _, img := range lacking {
		n := seq.Find(slices.Values(containerNodes(snap)), func(n *model.Node) bool {
			return img.ID != "" || slices.ContainsFunc(img.Names, func(name images.Name) bool { return name.Arch == archOf(n) })
		})
		if n == nil {
			continue
		}
		if err := rpc.Can(acl.Node, acl.Write).Check(rpc.PrincipalOf(ctx), ""); err != nil && img.Namespace == "" {
			return nil, fmt.Errorf("image %s was loaded in region %q, and must be loaded here too: %w", img, region, err)
		}
		out.Value = true
		if r.DryRun {
			continue
		}
		if err := s.take(ctx, r, s.cfg.In(region), img, n); err != nil {
			return nil, fmt.Errorf("image %s of region %q: %w", img, region, err)
		}
	}
	if len(lacking) > 0 && !out.Value && len(meant(snap, r.RequestNamespace(), r.Name)) == 0 {
		return nil, model.Errorf(model.CodeConflict, "no ready node of this region can run image %s of region %q: check their architectures",
			lacking[0], region)
	}
	return out, nil
}

// take has a node hold another region's image, and records it under the name that was asked for.
func (s *Store) take(ctx context.Context, r *msg.ImageCopyRequest, from rpc.Caller, img *images.Image, n *model.Node) error {
	s.loading.RLock()
	defer wake.Signal(s.wake)
	defer s.loading.RUnlock()
	names := []string{images.Canonical(r.Name)}
	if img.ID != "" || img.Namespace != "" && len(img.PresentNames()) > 0 { // under its name, a built image is dropped when the next one comes
		names = img.PresentNames()
	}
	offer := s.offerOf(img, n)
	offer.Hold, offer.Packed = true, img.ID != ""
	if offer.Names != nil {
		offer.Names = seq.Select(offer.Names, func(name string) bool { return name == names[0] })
	}
	err := transfer(ctx, s.cfg.ReadyNode(n.ID), offer, func(int64) {}, func(blob images.Blob, send func(*msg.ImagePart) error) error {
		ask := &msg.ImageExportRequest{QueryOptions: msg.QueryOptions{Namespace: r.RequestNamespace()}, Name: img.Digest, Blob: blob}
		return relayBlob(ctx, from, ask, send)
	})
	if err != nil {
		return err
	}
	put := &fsm.PutImage{
		Digest: img.Digest, Names: names, Blobs: img.Blobs, Ports: img.Ports, Volumes: img.Volumes,
		NodeID: n.ID, Namespace: img.Namespace, Copied: true, Repositories: img.Repositories, Pushed: img.Pushed,
	}
	if img.ID == "" {
		put.Arch = archOf(n)
	}
	return s.put(ctx, put)
}

// relayBlob passes a blob on unread: the node checks its digest.
func relayBlob(ctx context.Context, from rpc.Caller, r *msg.ImageExportRequest, send func(*msg.ImagePart) error) error {
	st, err := msg.ImageExport.Open(ctx, from)
	if err != nil {
		return err
	}
	defer st.Close()
	_ = st.Send(r) // if this fails, Recv returns the reason
	for {
		silence := time.AfterFunc(silenceLimit, st.Close)
		part, err := st.Recv()
		silence.Stop()
		if err != nil {
			return model.Errorf(model.CodeUnavailable, "the transfer broke off: %v", err)
		}
		if err := send(part); err != nil || part.End {
			return err
		}
	}
}
