package image

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/model/images"
)

// A built image includes the original blobs of its base, so that nodes and registries share those layers. This file keeps
// them in a build's directory, where each is named by its hash.

// blobDir is such a directory as a source. If upstream is set, it adds what is asked for.
type blobDir struct {
	dir      string
	upstream source
	budget   *diskBudget
}

func (b blobDir) path(digest string) string { return filepath.Join(b.dir, fileOf(digest)) }

// Manifest implements source.
func (b blobDir) Manifest(ctx context.Context, reference string) (*registry.Manifest, error) {
	if b.upstream == nil {
		body, err := os.ReadFile(b.path(reference))
		return &registry.Manifest{Body: body}, err
	}
	m, err := b.upstream.Manifest(ctx, reference)
	if err != nil {
		return nil, err
	}
	return m, b.add(digestOf(m.Body), bytes.NewReader(m.Body))
}

// Blob implements source.
func (b blobDir) Blob(ctx context.Context, digest string, size int64) (io.ReadCloser, error) {
	if err := checkDigests(digest); err != nil {
		return nil, err
	}
	if f, err := os.Open(b.path(digest)); err == nil || b.upstream == nil {
		return f, err
	}
	in, err := b.upstream.Blob(ctx, digest, size)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	if err := b.add(digest, in); err != nil {
		return nil, err
	}
	return os.Open(b.path(digest))
}

func (b blobDir) add(digest string, in io.Reader) error {
	f, err := os.CreateTemp(b.dir, "")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(b.budget, f, sum), in)
	if err := joinErrors(err, f.Close()); err != nil {
		return err
	}
	if err := checkSum(sum, digest); err != nil {
		return err
	}
	return os.Rename(f.Name(), b.path(digest))
}

// describe reads an image from the directory.
func (b blobDir) describe(digest string) (*content, error) {
	return read(context.Background(), b, digest, digest, runnable(), func(string) bool { return false })
}

// openAll opens each layer once, which makes a blobDir fetch it or fail.
func (c *content) openAll(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(defaultParallel)
	for _, l := range c.layers {
		g.Go(func() error {
			blob, err := l.open(ctx)
			if err != nil {
				return err
			}
			return blob.Close()
		})
	}
	return g.Wait()
}

// Supply reports whether dir, unless it is empty, has all blobs of an image. It first adds those that are held in the directory
// of a store, so the caller must have checked that the directory's owner, who may be nil, may use the image.
func Supply(store, digest, dir string, owner *Tenant) bool {
	if dir == "" {
		return true
	}
	keys := []string{digest}
	if owner != nil {
		keys = append(keys, images.OwnID(owner.Namespace, digest))
	}
	for _, key := range keys {
		from := filepath.Join(store, heldDir, fileOf(key))
		held, _ := os.ReadDir(from) // most images are not held
		for _, blob := range held {
			_ = os.Link(filepath.Join(from, blob.Name()), filepath.Join(dir, blob.Name())) // a missing blob shows below
		}
	}
	c, err := blobDir{dir: dir}.describe(digest)
	return err == nil && c.openAll(context.Background()) == nil
}

// resolveFor resolves the name of a pull, and downloads the blobs if the pull keeps them.
func (s *Store) resolveFor(ctx context.Context, src *registry.Client, n Name, p *pull) (*content, error) {
	if p.blobDir == "" {
		return s.resolve(ctx, src, src, n, s.known(p))
	}
	known := func(digest string) bool { return s.known(p)(digest) && Supply(s.o.Dir, digest, p.blobDir, p.tenant) }
	c, err := s.resolve(ctx, src, blobDir{dir: p.blobDir, upstream: src, budget: s.budget}, n, known)
	if err != nil {
		return nil, err
	}
	return c, c.openAll(ctx)
}

// Adopt stages the blobs that a build has put into a directory on the same disk. It trusts their names.
func (s *Staged) Adopt(dir string) error {
	blobs, err := os.ReadDir(dir)
	for _, blob := range blobs {
		info, err := blob.Info()
		if err != nil {
			return err
		}
		if err := os.Link(filepath.Join(dir, blob.Name()), s.path(blob.Name())); err != nil {
			return err
		}
		s.Blobs["sha256:"+blob.Name()] = info.Size()
	}
	return err
}

// CheckRunnable returns an error if the staged blobs are no container image, or none for this machine.
func (s *Staged) CheckRunnable() error {
	_, err := blobDir{dir: s.dir}.describe(s.Digest)
	return err
}

// unpacked returns the blobs of a built image that the Store has as layers already. Most of each new build is among them.
func (s *Staged) unpacked() map[string]bool {
	if s.Namespace == "" || s.ID != "" {
		return nil
	}
	c, err := blobDir{dir: s.dir}.describe(s.Digest)
	if err != nil {
		return nil // the Store reports what is wrong
	}
	exists := func(key string) bool {
		_, err := os.Stat(filepath.Join(s.holder.dir, "layers", key))
		return err == nil
	}
	found := map[string]bool{}
	for i, chain := range chains(c.layers) {
		l := c.layers[i]
		if before, repeated := found[l.blob]; before || !repeated {
			found[l.blob] = slices.ContainsFunc([]string{l.diff, chain}, exists)
		}
	}
	return found
}
