package imagestore

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// push makes an image of a manifest and the blobs that it refers to.
func (s *Store) push(ctx context.Context, r *msg.RegistryPushRequest) (*msg.RegistryPushResponse, error) {
	own := images.Blob{Digest: images.DigestOf(r.Body), Size: int64(len(r.Body))}
	switch byDigest := strings.Contains(r.Reference, ":"); {
	case !images.IsRepository(r.Name) || len(r.Body) > images.MaxManifestBytes:
		return nil, invalid("%.80q is not the name of a repository, or the manifest is too large", r.Name)
	case byDigest && r.Reference != own.Digest:
		return nil, invalid("the manifest has the digest %s, and not %.140s", own.Digest, r.Reference)
	case !byDigest && !images.IsTag(r.Reference):
		return nil, invalid("%.140q is not a tag", r.Reference)
	}
	m, err := parseManifest(r.Body, r.MediaType)
	if err != nil {
		return nil, err
	}
	put := &fsm.PutImage{Digest: own.Digest, Repositories: []string{r.Name}}
	if put.Pushed, err = m.describe(own); err != nil {
		return nil, err
	}
	err = s.admit(ctx, r.RequestNamespace(), put, func(g *registry) (source blobSource, err error) {
		if put.Names, err = g.namesFor(r); err != nil {
			return nil, err
		}
		c := &contents{registry: g, places: map[string]place{}, visited: map[string]bool{}}
		if err := c.add(ctx, m, 1); err != nil {
			return nil, err
		}
		if put.Pushed.Signatures, err = c.signatures(ctx, m); err != nil {
			return nil, err
		}
		c.places[own.Digest] = place{blob: own}
		put.Blobs = seq.Map(seq.SortedKeys(c.places), func(digest string) images.Blob { return c.places[digest].blob })
		put.Ports, put.Volumes = c.ports, c.volumes
		return func(blob images.Blob, consume func(io.Reader) error) error {
			if blob == own {
				return consume(bytes.NewReader(r.Body))
			}
			return g.read(ctx, c.places[blob.Digest], consume)
		}, nil
	})
	if err != nil {
		return nil, err
	}
	return &msg.RegistryPushResponse{WriteMeta: msg.WriteMeta{Index: s.cfg.State.Snapshot().Index()}, Digest: own.Digest, Subject: put.Pushed.Subject}, nil
}

// namesFor returns the names by which jobs find a pushed manifest: one for each host by which its tag is known, so that all of them
// move together.
func (g *registry) namesFor(r *msg.RegistryPushRequest) (names []string, err error) {
	tag, tagged := r.Reference, images.IsTag(r.Reference)
	if !tagged { // the namespace's rule on registries holds for it too
		tag = "latest"
	}
	path := "/" + g.ns.Name + "/" + r.Name + ":" + tag
	for _, host := range []string{strings.ToLower(r.Host), g.snap.IngressSettings().RegistryHost()} {
		if model.PlainName(host, maxHostBytes, ".-:[]") && images.Canonical(host+path) == host+path { // or it would be a user of Docker Hub
			names = append(names, host+path)
		}
	}
	if len(names) == 0 {
		names = []string{"localhost" + path}
	}
	if names, err = allowedNames(g.snap, g.ns, names); err != nil || !tagged {
		return nil, err
	}
	for _, img := range g.in(r.Name) {
		names = append(names, seq.Map(namesOf(img, r.Name, r.Reference), func(n images.Name) string { return n.Ref })...)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// maxHostBytes is the longest host name, with a port.
const maxHostBytes = 260

// blobSource passes a blob to consume, like ReadBlob.
type blobSource func(blob images.Blob, consume func(io.Reader) error) error

// admit gives a namespace an image of its own, and returns once two nodes hold it, or one if no other can. prepare completes put,
// and says where the blobs are.
func (s *Store) admit(ctx context.Context, namespace string, put *fsm.PutImage, prepare func(*registry) (blobSource, error)) error {
	put.Namespace = namespace
	s.loading.RLock()
	defer wake.Signal(s.wake)
	defer s.loading.RUnlock()
	if err := s.admitInTurn(ctx, put, prepare); err != nil {
		return err
	}
	s.copyNow(ctx, put.Key())
	return nil
}

func (s *Store) admitInTurn(ctx context.Context, put *fsm.PutImage, prepare func(*registry) (blobSource, error)) error {
	turn := "namespace " + put.Namespace
	if ns := s.cfg.State.Snapshot().Namespace(put.Namespace); ns != nil && ns.Quota != "" {
		turn = "quota " + ns.Quota
	}
	unlock, err := s.admitting.Lock(ctx, turn)
	if err != nil {
		return err
	}
	defer unlock()
	g, err := s.registryOf(ctx, put.Namespace)
	if err != nil {
		return err
	}
	source, err := prepare(g)
	if err != nil {
		return err
	}
	n, err := g.inbox()
	if err != nil {
		return err
	}
	put.NodeID = n.ID
	if err := checkRoom(g.snap, g.ns, s.cfg.Region, put); err != nil {
		return err
	}
	if err := s.writer.CheckRoom(put); err != nil {
		return err
	}
	offer := s.offerOf(&images.Image{Digest: put.Digest, ID: put.Key(), Namespace: put.Namespace, Blobs: put.Blobs}, n)
	offer.Hold, offer.Packed = true, true
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), copyTime(&images.Image{Blobs: put.Blobs})) // no blobs may stay without a record
	defer cancel()
	err = transfer(ctx, s.cfg.ReadyNode(n.ID), offer, func(int64) {}, func(blob images.Blob, send func(*msg.ImagePart) error) error {
		return source(blob, func(in io.Reader) error { return sendBlob(send, in) })
	})
	if err != nil {
		return nodeUnavailable(n, err)
	}
	return s.propose(ctx, put)
}
