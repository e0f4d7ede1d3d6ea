package image

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/steppe-project/steppe/internal/seq"
)

// Tenant identifies the namespace on whose behalf an image is requested.
type Tenant struct {
	Namespace string
	// Index tells the namespace from others that had its name. It is 0 if that is not known.
	Index uint64
}

// Key returns the form in which an image's record lists the tenant.
func (t Tenant) Key() string {
	if t.Index == 0 {
		return t.Namespace
	}
	return fmt.Sprint(t.Namespace, "@", t.Index)
}

// tenantOf is the inverse of Key.
func tenantOf(key string) (t Tenant) {
	var index string
	t.Namespace, index, _ = strings.Cut(key, "@")
	t.Index, _ = strconv.ParseUint(index, 10, 64) // 0 if there is none
	return t
}

// is reports whether a key stands for the tenant. The name alone decides if either side has no index.
func (t Tenant) is(key string) bool {
	name, _, indexed := strings.Cut(key, "@")
	return name == t.Namespace && (!indexed || t.Index == 0 || key == t.Key())
}

// audience records who may use an image.
type audience struct {
	// Access is public or restricted. It is empty for an image that was stored before images had owners.
	Access string `json:",omitempty"`
	// Namespaces lists the keys of the tenants that have proved that they can pull the image.
	Namespaces []string `json:",omitempty"`
}

// Values of Access.
const (
	// public images were pulled without a job's credentials, or by the operator. Anyone may use them.
	public = "public"
	// restricted images may be used only by their Namespaces. That list is empty for an image that a task loaded.
	restricted = "restricted"
)

// serves reports whether a tenant may use the image without asking its registry. A nil tenant stands for the
// operator.
func (a audience) serves(t *Tenant, loaded bool) bool {
	switch {
	case a.Access == public:
		return true
	case a.Access == "" && (t == nil || loaded): // an image from an archive has no registry that could grant access
		return true
	}
	return t != nil && slices.ContainsFunc(a.Namespaces, t.is)
}

// Serves reports whether a tenant may use the image without asking its registry.
func (i *Image) Serves(t *Tenant) bool { return i.audience.serves(t, i.Loaded) }

// repository is the part of a name for which a registry grants access.
func (n Name) repository() string { return n.Host + "/" + n.Repository }

func inRepository(name, repository string) bool {
	rest, ok := strings.CutPrefix(name, repository)
	return ok && repository != "" && strings.IndexAny(rest, ":@") == 0
}

// Private reports whether only some namespaces may use the image.
func (i *Image) Private() bool { return i.audience.Access == restricted }

// reaches reports whether a pull may reuse a local image. It may if its tenant already has access, or if the image came from
// the same repository that has just answered this pull. Knowing the digest is not enough, because any registry or archive can
// claim any digest. The caller holds s.mu.
func (p *pull) reaches(r *record) bool {
	if p.tenant == nil || r.serves(p.tenant, r.Loaded) {
		return true
	}
	return seq.Any(maps.Keys(r.Names), func(name string) bool { return inRepository(name, p.repository) })
}

// known returns a function that reports whether the pull may reuse the local image with a given digest.
func (s *Store) known(p *pull) func(digest string) bool {
	return func(digest string) bool {
		s.mu.RLock()
		defer s.mu.RUnlock()
		r := s.images[digest]
		return r != nil && p.reaches(r)
	}
}

// reachesLayer reports whether a pull may reuse a local layer.
func (s *Store) reachesLayer(p *pull, key string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if p.tenant == nil || p.repository != "" && s.layers[key].repository == p.repository {
		return true
	}
	for _, r := range s.images {
		if slices.ContainsFunc(r.Layers, func(l layerRef) bool { return l.Key == key }) && p.reaches(r) {
			return true
		}
	}
	return false
}

// fillFor fetches an image's missing layers as fill does, but with access control. A local layer that the pull may
// not reuse is downloaded again and verified, as proof that the source has it.
func (s *Store) fillFor(ctx context.Context, c *content, p *pull) ([]string, error) {
	fetched := make([]atomic.Bool, len(c.layers))
	watched := &content{layers: slices.Clone(c.layers)}
	for i, l := range c.layers {
		watched.layers[i].repository = p.repository
		if p.tenant != nil {
			watched.layers[i].namespace = p.tenant.Namespace
		}
		watched.layers[i].open = func(ctx context.Context) (io.ReadCloser, error) {
			fetched[i].Store(true)
			return s.openLayer(ctx, l, p)
		}
	}
	keys, err := s.fill(ctx, watched, &p.done)
	if err != nil {
		return nil, err
	}
	for i, l := range c.layers {
		if fetched[i].Load() || s.reachesLayer(p, keys[i]) {
			continue
		}
		p.total.Add(max(0, l.size))
		if err := s.verify(ctx, l, keys[i], &p.done); err != nil {
			s.unpin(keys)
			return nil, fmt.Errorf("layer %s: %w", short(l.diff), err)
		}
	}
	return keys, nil
}

// maxTarOverhead is an upper bound on the size that tar headers add to the files of a layer.
const maxTarOverhead = 4 << 30

// verify reads a layer from its source and checks that it matches the local layer with the given key.
func (s *Store) verify(ctx context.Context, l layerSource, key string, done *atomic.Int64) error {
	s.mu.RLock()
	most := s.layers[key].size + maxTarOverhead
	s.mu.RUnlock()
	blob, err := l.open(ctx)
	if err != nil {
		return err
	}
	defer blob.Close()
	defer context.AfterFunc(ctx, func() { blob.Close() })()
	in, err := Decompress(&countingReader{in: blob, sum: sha256.New(), done: done})
	if err != nil {
		return err
	}
	defer in.Close()
	plain := sha256.New()
	if _, err := io.Copy(plain, io.LimitReader(in, most)); err != nil {
		return err
	}
	if got := hexOf(plain); got != l.diff {
		return fmt.Errorf("it is damaged: unpacked it is %s", short(got))
	}
	return nil
}

// grant gives a namespace, named by its Tenant.Key, access to an image. An empty namespace makes the image public.
func (s *Store) grant(digest, namespace string) (*Image, error) {
	s.change.Lock()
	defer s.change.Unlock()
	s.mu.RLock()
	r := s.images[digest]
	s.mu.RUnlock()
	if r == nil {
		return nil, fmt.Errorf("image %s: %w", digest, ErrNotFound)
	}
	if r.Access == public || slices.Contains(r.Namespaces, namespace) {
		return s.Find(digest)
	}
	next := *r
	if namespace == "" {
		next.audience = audience{Access: public}
	} else {
		next.Namespaces = append(slices.Clone(r.Namespaces), namespace)
	}
	if err := s.put(&next); err != nil {
		return nil, err
	}
	return s.Find(digest)
}

// Keep grants a namespace access to an image that was stored before images had owners, so that the next version of
// its job starts without asking the registry. It does nothing for other images.
func (s *Store) Keep(digest, namespace string) error {
	img, err := s.Find(digest)
	if err != nil || img.audience.Access != "" || namespace == "" {
		return err
	}
	_, err = s.grant(img.Digest, namespace)
	return err
}
