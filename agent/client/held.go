package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/layers"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/storage/archive"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/plugins"
)

// lookupTimeout limits the call that asks the servers whether an image is stored in the cluster.
const lookupTimeout = 3 * time.Second

// heldImages holds the blobs of the images that this node stores for the cluster.
type heldImages struct {
	*image.Holder
	// receiving locks by image digest, so that instances which need the same image share one download.
	receiving keylock.Set[string]
	layers    *layers.Sharer
	uploads   *image.Uploads
}

func (c *Client) openHeldImages(dir string) {
	holder, err := image.OpenHolder(dir)
	if err != nil {
		c.log.Warn("cannot remove the rest of an interrupted transfer of an image", "error", err)
	}
	c.held.Holder, c.held.uploads = holder, holder.Uploads()
	c.held.layers = &layers.Sharer{Files: image.Shared(dir), Server: c.server, Proof: c.proof, Log: c.log}
	c.builds.cache = cache.Cache(filepath.Join(dir, container.BuildCache))
	c.builds.opened = make(chan *buildSession)
}

func (c *Client) importImages(ctx context.Context, st *rpc.Stream[msg.ImagesImported, msg.ImageLoadPart]) error {
	out := &msg.ImagesImported{}
	err := c.held.Split(ctx, archiveFrom(st.Recv), func(s *image.Staged) error {
		unpacked, err := c.unpack(ctx, s)
		if err != nil {
			return err
		}
		out.Images = append(out.Images, imported(*imageOf(unpacked), s))
		return s.Hold()
	})
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%w", err)
	}
	return st.Send(out)
}

func imported(i msg.Image, s *image.Staged) msg.ImportedImage {
	out := msg.ImportedImage{Image: i, Names: s.Names}
	for _, digest := range seq.SortedKeys(s.Blobs) {
		out.Blobs = append(out.Blobs, images.Blob{Digest: digest, Size: s.Blobs[digest]})
	}
	return out
}

// repack rebuilds and stores the blobs of an image for which an older agent kept only the unpacked files.
func (c *Client) repack(ctx context.Context, r *msg.ImagesHeldRequest) (*msg.ImagesHeldResponse, error) {
	old := c.held.Unheld(r.Repack)
	if old == nil || r.IfDigest != "" && r.IfDigest != old.Digest {
		return &msg.ImagesHeldResponse{}, nil
	}
	s, err := c.held.Repack(old, func(dir string, w io.Writer) error {
		_, err := archive.Export(ctx, tree.Dir(dir), "", w)
		return err
	})
	if err != nil {
		return nil, err
	}
	held := imported(msg.Image{Digest: s.Digest, Ports: old.Config.ExposedPorts, Volumes: old.Config.Volumes}, s)
	return &msg.ImagesHeldResponse{Repacked: &held, FormerDigest: old.Digest}, nil
}

// unpack hands a staged image to the driver.
func (c *Client) unpack(ctx context.Context, s *image.Staged) (*plugins.Image, error) {
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	r, w := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { w.CloseWithError(s.WriteArchive(w)) })
	defer writer.Wait()
	defer r.Close()
	list, err := k.LoadImage(ctx, r)
	if err != nil {
		return nil, err
	}
	if len(list) != 1 || list[0].Digest != s.Digest {
		return nil, model.Errorf(model.CodeInternal, "the container driver has not loaded image %s under its digest", s.Digest)
	}
	return list[0], nil
}

func (c *Client) sendBlob(_ context.Context, st *rpc.Stream[msg.ImagePart, msg.ImageBlobRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(msg.ImagePartWriter(st.Send), msg.ImagePartBytes)
	switch {
	case r.Shared != nil:
		err = c.held.layers.Send(out, r.Shared, r.Blob)
	case r.Uploader != nil:
		err = c.held.uploads.Copy(out, tenantKey(*r.Uploader), r.Blob)
	default:
		err = c.held.Copy(out, r.Digest, r.Blob)
	}
	if err != nil {
		return err
	}
	return out.Flush()
}

func (c *Client) receiveImage(ctx context.Context, st *rpc.Stream[msg.ImageWants, msg.ImagePart]) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	offer := first.Offer
	if offer == nil {
		return model.Errorf(model.CodeInvalid, "protocol error: a transfer without an image")
	}
	unlock, err := c.held.receiving.Lock(ctx, offer.Digest)
	if err != nil {
		return err
	}
	defer unlock()
	unpacked := offer.Packed || c.hasUnpacked(ctx, offer)
	if unpacked && !offer.Hold {
		return st.Send(&msg.ImageWants{})
	}
	s, err := c.held.Stage(offer.Digest, offer.Names)
	if err != nil {
		return err
	}
	defer s.Close()
	s.Namespace = image.Tenant{Namespace: offer.Namespace, Index: offer.NamespaceIndex}.Key()
	s.ID = offer.ID
	if err := c.receiveBlobs(st, s, offer.Blobs); err != nil {
		return err
	}
	if !offer.Hold && offer.ID != "" { // anything can be pushed, and trying again would not change it
		if err := s.CheckRunnable(); err != nil {
			return model.Errorf(model.CodeConflict, "%w", err)
		}
	}
	if !unpacked {
		_, err = c.unpack(ctx, s)
	}
	if !offer.Hold {
		return errors.Join(err, c.held.MarkCached(offer.Digest))
	}
	if err != nil { // the image may be for another CPU architecture
		c.log.Info("holding an image that this node cannot run now", "digest", offer.Digest, "reason", err)
	}
	if err := s.Hold(); err != nil {
		return err
	}
	c.held.uploads.Remove(s.Namespace, seq.SortedKeys(s.Blobs)...)
	return nil
}

// hasUnpacked reports whether the driver has an image, and gives it to all who may use it.
func (c *Client) hasUnpacked(ctx context.Context, offer *msg.ImageOffer) bool {
	k, release, err := c.imageDriver(ctx)
	if err != nil {
		return false
	}
	defer release()
	want := &plugins.ImagePull{Ref: offer.Digest, Digest: offer.Digest, AskLogin: true, NamespaceIndex: offer.NamespaceIndex}
	if offer.Namespace != "" {
		want.Task = &plugins.TaskConfig{Namespace: offer.Namespace, Confined: true}
		if want.Task.Msgpack, err = settings.Encode(map[string]any{"image": offer.Digest}); err != nil {
			return false
		}
	}
	got, err := k.PullImage(ctx, want, func(plugins.ImageProgress) {})
	return err == nil && got.Digest != ""
}

var errSentAgain = errors.New("the blob is sent again")

// receiveBlobs asks for the blobs that this node lacks, and stages them.
func (c *Client) receiveBlobs(st *rpc.Stream[msg.ImageWants, msg.ImagePart], s *image.Staged, all []images.Blob) error {
	wanted := slices.DeleteFunc(slices.Clone(all), func(b images.Blob) bool { return c.held.uploads.Stage(s, b.Digest) || s.Reuse(b.Digest) })
	if err := st.Send(&msg.ImageWants{Blobs: wanted}); err != nil {
		return err
	}
	next := func() ([]byte, error) {
		part, err := st.Recv()
		switch {
		case err != nil:
			return nil, err
		case part.Again:
			return nil, errSentAgain
		case part.End:
			return nil, io.EOF
		}
		return part.Data, nil
	}
	for len(wanted) > 0 {
		err := s.Add(wanted[0].Digest, &msg.PartReader{Next: next})
		if err == nil {
			wanted = wanted[1:]
		} else if !errors.Is(err, errSentAgain) {
			return err
		}
	}
	return nil
}

func (c *Client) listHeldImages(ctx context.Context, r *msg.ImagesHeldRequest) (*msg.ImagesHeldResponse, error) {
	if r.Repack != "" {
		return c.repack(ctx, r)
	}
	if r.Drop != "" {
		if err := c.held.Drop(r.Drop); err != nil {
			return nil, err
		}
	}
	if r.Purge != "" {
		if _, err := c.pruneImages(ctx, &msg.ImagePruneRequest{Names: []string{r.Purge}}); err != nil && model.CodeOf(err) != model.CodeNotFound {
			return nil, err
		}
	}
	if r.SetStandby {
		if err := c.held.SetStandby(r.Standby); err != nil {
			return nil, err
		}
	}
	blobs, err := c.held.List()
	return &msg.ImagesHeldResponse{Blobs: blobs}, err
}

// dropOrphans deletes the blobs of images that a user has pruned by name, unless this cluster still has a record of them. Such
// blobs are never deleted automatically, because they may be the last copy of a former cluster's image.
func (c *Client) dropOrphans(ctx context.Context, pruned []*plugins.Image) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, i := range pruned {
		if !c.held.Holds(i.Digest) {
			continue
		}
		recorded, err := atServer(c, msg.ImageRecorded)(ctx, &msg.ImageRecordedRequest{NodeProof: c.proof(), Digest: i.Digest})
		if err == nil && !recorded.Value {
			err = c.held.Drop(i.Digest)
		}
		if err != nil {
			c.log.Warn("the blobs of a pruned image stay", "digest", i.Digest, "error", err)
		}
	}
}

// fetchImage implements alloc.Deps.FetchImage.
func (c *Client) fetchImage(ctx context.Context, r *msg.ImageFetchRequest, report func(plugins.ImageProgress)) (digest string, err error) {
	server := c.server()
	if server == nil {
		return "", model.Errorf(model.CodeUnavailable, "no server is known")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	impatience := time.AfterFunc(lookupTimeout, cancel)
	defer impatience.Stop()
	st, err := msg.ImageFetch.Open(ctx, server)
	if err != nil {
		return "", err
	}
	r.NodeProof = c.proof()
	_ = st.Send(r) // if this fails, Recv returns the reason
	for {
		progress, err := st.Recv()
		impatience.Stop()
		if errors.Is(err, io.EOF) {
			return digest, nil
		}
		if err != nil {
			return digest, err
		}
		digest = progress.Digest
		report(plugins.ImageProgress{Ref: progress.Name, Done: progress.Done, Total: progress.Total})
	}
}
