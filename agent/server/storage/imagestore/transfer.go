package imagestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// silenceLimit is how long a node that serves an image may send nothing before the next node is tried.
const silenceLimit = time.Minute

// checked reads a blob, and returns an error instead of io.EOF if the blob is not intact. fault holds that error.
type checked struct {
	in    io.Reader
	blob  images.Blob
	sum   hash.Hash
	read  int64
	fault error
}

// Read implements io.Reader.
func (c *checked) Read(p []byte) (int, error) {
	if c.fault != nil {
		return 0, c.fault
	}
	n, err := c.in.Read(p)
	c.sum.Write(p[:n])
	c.read += int64(n)
	if c.read > c.blob.Size || err == io.EOF && fmt.Sprintf("sha256:%x", c.sum.Sum(nil)) != c.blob.Digest {
		err = fmt.Errorf("blob %.19s is damaged", c.blob.Digest)
	}
	if err != io.EOF {
		c.fault = err
	}
	return n, err
}

type opener func(context.Context, images.Blob) (io.Reader, error)

// readFrom passes a blob from one source to consume. fault is set if the source failed, and err if consume did.
func readFrom(ctx context.Context, open opener, blob images.Blob, consume func(io.Reader) error) (fault, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, fault := open(ctx, blob)
	if fault != nil {
		return fault, nil
	}
	c := &checked{in: in, blob: blob, sum: sha256.New()}
	err = consume(c)
	return c.fault, err
}

// opener reads the blobs that a request stands for from its node.
func (s *Store) opener(r msg.ImageBlobRequest) opener {
	return func(ctx context.Context, blob images.Blob) (io.Reader, error) {
		st, err := msg.ClientImageBlob.Open(ctx, s.cfg.Node(r.NodeID))
		if err != nil {
			return nil, err
		}
		ask := r
		ask.Blob = blob.Digest
		_ = st.Send(&ask) // if this fails, Recv returns the reason
		return &msg.PartReader{Next: func() ([]byte, error) {
			defer time.AfterFunc(silenceLimit, st.Close).Stop()
			part, err := st.Recv()
			if err != nil {
				return nil, err
			}
			return part.Data, nil
		}}, nil
	}
}

// ReadBlob passes a blob of an image to consume, which must read it to its end. If a source fails, consume is called again with
// the next one. The nodes that store the image are tried first, and then the backups.
func (s *Store) ReadBlob(ctx context.Context, img *images.Image, blob images.Blob, consume func(io.Reader) error) error {
	snap := s.cfg.State.Snapshot()
	img = cmp.Or(snap.Image(img.Key()), img) // reload: the nodes that store the image can change during a long transfer
	var faults []string
	for _, i := range rand.Perm(len(img.Holders)) {
		n := snap.Node(img.Holders[i])
		if !isReady(n) {
			continue
		}
		fault, err := readFrom(ctx, s.opener(msg.ImageBlobRequest{NodeID: n.ID, Digest: img.Key()}), blob, consume)
		if fault == nil || ctx.Err() != nil {
			return cmp.Or(err, fault)
		}
		faults = append(faults, nodeError(n, fault).Error())
		s.surveys.Delete(n.ID) // check this node again, because it may have lost its copy
	}
	slices.Sort(faults)
	if snap.BackupConfig() != nil { // ignore SavedTo: a restored state predates its own backup's images
		fault, err := readFrom(ctx, s.cfg.Saved, blob, consume)
		if fault == nil || ctx.Err() != nil {
			return cmp.Or(err, fault)
		}
		if IsSaved(snap, img) || model.CodeOf(fault) != model.CodeNotFound { // a blob that was never saved is no damage
			faults = append(faults, "the backups: "+fault.Error())
		}
	}
	why := unavailable(snap, img, nil)
	if why == "" || len(faults) > 0 {
		if !slices.ContainsFunc(img.Holders, func(id string) bool { return isReady(snap.Node(id)) }) {
			faults = slices.Insert(faults, 0, "no ready node holds it")
		}
		why = fmt.Sprintf("%s cannot be read (%s). If that lasts, %s", describe(img), strings.Join(faults, "; "), Remedy(img))
	}
	return noSource(why)
}

// noSource is the error for a blob that can be read neither from a node nor from the backups.
type noSource string

// Error implements error.
func (e noSource) Error() string { return string(e) }

func nodeError(n *model.Node, err error) error {
	return cmp.Or(rpc.NodeFailure(n.Name, err), fmt.Errorf("node %s: %w", n.Name, err))
}

// nodeUnavailable is nodeError for a caller that should try again, whatever code the node has given.
func nodeUnavailable(n *model.Node, err error) error {
	return model.Errorf(model.CodeUnavailable, "%v", nodeError(n, err))
}

// Deliver brings an image to a node, unless the image is not the cluster's.
func (s *Store) Deliver(ctx context.Context, nodeID, namespace, digest string) error {
	snap := s.cfg.State.Snapshot()
	img, n := snap.ImageIn(namespace, digest), snap.Node(nodeID)
	if img == nil || img.Removed || n == nil {
		return nil
	}
	return s.send(ctx, s.cfg.ReadyNode(n.ID), s.offerOf(img, n), img, func(int64) {})
}

// Lend brings an image with its blobs to a node that builds on it. The node's next survey finds the copy, which is then trimmed.
func (s *Store) Lend(ctx context.Context, n *model.Node, img *images.Image) error {
	offer := s.offerOf(img, n)
	offer.Hold = true
	return s.send(ctx, s.cfg.ReadyNode(n.ID), offer, img, func(int64) {})
}

func (s *Store) offerOf(img *images.Image, n *model.Node) *msg.ImageOffer {
	if img.Namespace != "" { // a name on a node would count for all namespaces
		index := s.cfg.State.Snapshot().NamespaceIndex(img.Namespace)
		if img.OrphanedAt != 0 {
			index = math.MaxUint64 // nobody's
		}
		return &msg.ImageOffer{NodeID: n.ID, Digest: img.Digest, ID: img.ID, Blobs: img.Blobs, Namespace: img.Namespace, NamespaceIndex: index}
	}
	return &msg.ImageOffer{NodeID: n.ID, Digest: img.Digest, Names: img.PresentNames(), Blobs: img.Blobs}
}

// send transfers the blobs that a node lacks, and waits until it has stored them. It calls progress with the number of bytes that remain.
func (s *Store) send(ctx context.Context, node rpc.Caller, offer *msg.ImageOffer, img *images.Image, progress func(left int64)) error {
	return transfer(ctx, node, offer, progress, func(blob images.Blob, send func(*msg.ImagePart) error) error {
		return s.ReadBlob(ctx, img, blob, func(in io.Reader) error { return sendBlob(send, in) })
	})
}

// transfer is like send, with the parts of each blob coming from source.
func transfer(ctx context.Context, node rpc.Caller, offer *msg.ImageOffer, progress func(left int64),
	source func(images.Blob, func(*msg.ImagePart) error) error,
) error {
	st, err := msg.ClientImageReceive.Open(ctx, node)
	if err != nil {
		return err
	}
	defer st.Close()
	_ = st.Send(&msg.ImagePart{Offer: offer}) // if this fails, Recv returns the reason
	wants, err := st.Recv()
	if err != nil {
		return err
	}
	left := (&images.Image{Blobs: wants.Blobs}).Size()
	for _, blob := range wants.Blobs {
		if !slices.Contains(offer.Blobs, blob) {
			return model.Errorf(model.CodeDenied, "Permission denied: blob %.19s is not a part of image %.19s", blob.Digest, offer.Digest)
		}
		var sent int64
		err := source(blob, func(p *msg.ImagePart) error {
			sent += int64(len(p.Data))
			if p.Again {
				sent = 0
			} else if !p.End {
				progress(left - sent)
			}
			return st.Send(p)
		})
		if errors.Is(err, io.EOF) { // the node has ended the stream, and Recv says why
			break
		}
		if err != nil {
			return err
		}
		left -= blob.Size
	}
	if _, err := st.Recv(); !errors.Is(err, io.EOF) {
		return cmp.Or(err, errors.New("protocol error: the node asks for blobs twice"))
	}
	return nil
}

func (s *Store) fetch(ctx context.Context, st *rpc.Stream[msg.ImageFetchReport, msg.ImageFetchRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	snap := s.cfg.State.Snapshot()
	a, t, err := identity.LiveTask(snap, r.NodeProof, r.AllocID, r.Task)
	if err != nil {
		return err
	}
	n, ref := snap.Node(r.NodeID), refOf(snap, a, t)
	img := latestPush(snap, a, t, archOf(n))
	if img == nil {
		img = images.Resolve(snap.Images(), images.Canonical(cmp.Or(r.Name, ref)), a.Job, archOf(n))
	}
	named := func(name images.Name) bool { return images.Matches(ref, name.Ref) }
	if img == nil || !images.Matches(ref, img.Digest) && !slices.ContainsFunc(img.Names, named) {
		return notHeld(snap, a, t)
	}
	if why := snap.Namespace(a.Namespace).HeldImageViolation(img); why != "" && strings.Contains(ref, "${") { // the gate could not know it
		return model.Errorf(model.CodeDenied, "namespace %q: %s", a.Namespace, why)
	}
	var told time.Time
	progress := func(left int64) {
		if time.Since(told) >= time.Second {
			told = time.Now()
			// If the node is gone, ctx ends the transfer.
			_ = st.Send(&msg.ImageFetchReport{Digest: img.Digest, Name: img.String(), Done: img.Size() - left, Total: img.Size()})
		}
	}
	progress(img.Size())
	switch err := s.send(ctx, s.cfg.ReadyNode(n.ID), s.offerOf(img, n), img, progress); {
	case model.CodeOf(err) == model.CodeConflict:
		return model.Errorf(model.CodeConflict, "%s cannot run: %v", describe(img), err)
	case err != nil:
		return model.Errorf(model.CodeUnavailable, "%v", err)
	}
	return nil
}

// notHeld returns the error for a task whose image the cluster does not hold. With CodeNotFound, the node asks the image's registry.
// That is no use if the cluster is that registry, unless the task has a login.
func notHeld(snap *state.Snapshot, a *model.Allocation, t *model.Task) error {
	name := images.Written(a.Job, a.Job.Group(a.TaskGroup), t)
	if host := snap.IngressSettings().RegistryHost(); host != "" && strings.HasPrefix(name, host+"/") && t.Config["auth"] == nil {
		return model.Errorf(model.CodeInvalid, "namespace %q has no image %s: see steppe image list -loaded, and push or promote it there. "+
			"For an image of several architectures, name the digest of its index", a.Namespace, name)
	}
	return model.Errorf(model.CodeNotFound, "task %q names no loaded image", t.Name)
}
