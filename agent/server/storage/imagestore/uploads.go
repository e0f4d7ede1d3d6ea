package imagestore

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy"
)

// registry is the registry of one namespace, as of one snapshot.
type registry struct {
	*Store
	snap *state.Snapshot
	ns   *tenancy.Namespace
}

// registryOf returns the registry of a namespace in which the caller may submit jobs.
func (s *Store) registryOf(ctx context.Context, namespace string) (*registry, error) {
	snap, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	if rpc.PrincipalOf(ctx).App != "" {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: the identity of a git deploy is for one app, and the registry has the images of all")
	}
	ns := snap.Namespace(namespace)
	if ns == nil {
		return nil, model.Errorf(model.CodeDenied, "there is no namespace %.80q, which is the first part of an image's name after the host", namespace)
	}
	return &registry{s, snap, ns}, nil
}

func (g *registry) uploader() msg.Uploader {
	return msg.Uploader{Namespace: g.ns.Name, NamespaceIndex: g.snap.NamespaceIndex(g.ns.Name)}
}

// inbox returns the node that takes the namespace's uploads. It follows from the state alone, so the requests of one push meet
// there whichever agents they reach, and whoever leads.
func (g *registry) inbox() (*model.Node, error) {
	nodes := containerNodes(g.snap)
	if inPool := seq.Select(nodes, func(n *model.Node) bool { return n.NodePool == g.ns.Pool() }); len(inPool) > 0 {
		nodes = inPool
	}
	if len(nodes) == 0 {
		return nil, model.Errorf(model.CodeUnavailable, "no node can hold images: that needs a ready one that runs containers")
	}
	return ranked(g.snap, &images.Image{ID: "any", Namespace: g.ns.Name}, nodes)[0], nil
}

// upload passes one request of an upload on to the namespace's inbox.
func (s *Store) upload(ctx context.Context, from *rpc.Stream[msg.UploadStatus, msg.UploadPart]) error {
	r, err := from.Recv()
	if err != nil {
		return err
	}
	g, err := s.registryOf(ctx, r.RequestNamespace())
	if err != nil {
		return err
	}
	n, err := g.inbox()
	if err != nil {
		return err
	}
	room, full := Room(g.snap, g.ns, s.cfg.Region)
	if r.ID == "" && room <= 0 {
		return full
	}
	to, err := msg.ClientUpload.Open(ctx, s.cfg.ReadyNode(n.ID))
	if err != nil {
		return unreachable(n, err)
	}
	defer to.Close()
	part := &msg.UploadPart{Op: r.Op, ID: r.ID, Offset: r.Offset, Digest: r.Digest, Target: &msg.UploadTarget{NodeID: n.ID, Uploader: g.uploader(), Room: room}}
	for to.Send(part) == nil { // otherwise Recv returns the reason
		next, err := from.Recv()
		if errors.Is(err, io.EOF) {
			_ = to.CloseSend() // a broken stream shows in Recv
			break
		}
		if err != nil {
			return err
		}
		part = &msg.UploadPart{Data: next.Data}
	}
	status, err := to.Recv()
	switch {
	case err != nil:
		return unreachable(n, err)
	case status.NoRoom:
		return full
	}
	return from.Send(status)
}

// unreachable names the node in an error, unless that is the node's verdict on the request.
func unreachable(n *model.Node, err error) error {
	if slices.Contains([]model.Code{model.CodeInvalid, model.CodeNotFound, model.CodeConflict}, model.CodeOf(err)) {
		return err
	}
	return nodeUnavailable(n, err)
}

// holderOf returns one of a namespace's images that has a blob, or nil. It prefers one with a name, which is not about to be collected.
func holderOf(snap *state.Snapshot, namespace, digest string) (found *images.Image) {
	for img := range seq.Filter(snap.Images(), func(img *images.Image) bool { return img.OwnedBy(namespace) }) {
		if _, has := img.Blob(digest); !has || !Available(snap, img) {
			continue
		}
		if len(img.PresentNames()) > 0 {
			return img
		}
		found = img
	}
	return found
}

// place says where one of a namespace's blobs is: in an image, or else in the inbox.
type place struct {
	blob images.Blob
	img  *images.Image
}

// locate returns the places of those blobs that the namespace has, by digest.
func (g *registry) locate(ctx context.Context, digests ...string) (map[string]place, error) {
	places := map[string]place{}
	var others []string
	for _, digest := range seq.Select(digests, images.IsDigest) {
		img := holderOf(g.snap, g.ns.Name, digest)
		if img == nil {
			others = append(others, digest)
			continue
		}
		blob, _ := img.Blob(digest)
		places[digest] = place{blob, img}
		if len(img.PresentNames()) == 0 {
			g.promised.Store(img.Key(), time.Now())
		}
	}
	if len(others) == 0 {
		return places, nil
	}
	n, err := g.inbox()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := msg.ClientUploaded.Call(ctx, g.cfg.ReadyNode(n.ID), &msg.UploadedRequest{NodeID: n.ID, Uploader: g.uploader(), Digests: others})
	if err != nil {
		return nil, nodeUnavailable(n, err)
	}
	for digest, size := range out.Sizes {
		places[digest] = place{blob: images.Blob{Digest: digest, Size: size}}
	}
	return places, nil
}

// read is like ReadBlob, for any place.
func (g *registry) read(ctx context.Context, p place, consume func(io.Reader) error) error {
	if p.img != nil {
		return g.ReadBlob(ctx, p.img, p.blob, consume)
	}
	n, err := g.inbox()
	if err != nil {
		return err
	}
	fault, err := readFrom(ctx, g.opener(msg.ImageBlobRequest{NodeID: n.ID, Uploader: new(g.uploader())}), p.blob, consume)
	if fault != nil {
		return nodeUnavailable(n, fault)
	}
	return err
}

// readAll returns a small blob.
func (g *registry) readAll(ctx context.Context, p place) (data []byte, err error) {
	err = g.read(ctx, p, func(in io.Reader) (err error) {
		data, err = io.ReadAll(in)
		return err
	})
	return data, err
}
