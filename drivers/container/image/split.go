package image

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// Split reads an image archive in any format that Store.Load accepts. For each image it collects the blobs in a Staged, and calls use with it.
func (h *Holder) Split(ctx context.Context, in io.Reader, use func(*Staged) error) (err error) {
	dir, err := h.tempDir()
	if err != nil {
		return err
	}
	defer func() { err = joinErrors(err, os.RemoveAll(dir)) }()
	a, err := openArchive(ctx, dir, in, h.budget)
	if err != nil {
		return err
	}
	entries, err := a.entries()
	if err != nil {
		return err
	}
	for _, e := range entries {
		s, err := h.stageEntry(ctx, a, e)
		if err != nil {
			return fmt.Errorf("image %s: %w", e, err)
		}
		if err := joinErrors(use(s), s.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (h *Holder) stageEntry(ctx context.Context, a *archive, e entry) (*Staged, error) {
	c, err := e.read(ctx, runnable(), func(string) bool { return false })
	if err != nil {
		return nil, err
	}
	s, err := h.Stage(c.digest, e.names)
	if err != nil {
		return nil, err
	}
	if c.legacy != nil {
		err = s.addLegacy(ctx, c)
	} else {
		err = joinErrors(s.addManifest(a, c.manifest, maxIndexes), s.addManifest(a, c.digest, maxIndexes))
	}
	if err != nil {
		return nil, joinErrors(err, s.Close())
	}
	return s, nil
}

// addManifest stages a manifest or index together with all blobs that it refers to. An index may list platforms that are
// missing from the archive.
func (s *Staged) addManifest(a *archive, digest string, depth int) error {
	if _, seen := s.Blobs[digest]; seen || depth == 0 {
		return nil
	}
	if err := s.addFrom(a, digest); err != nil {
		return err
	}
	var m struct {
		Manifests, Layers []v1.Descriptor
		Config            *v1.Descriptor
	}
	if err := a.json(blobName(digest), &m); err != nil {
		return err
	}
	for _, d := range m.Manifests {
		if err := s.addManifest(a, d.Digest.String(), depth-1); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if m.Config != nil {
		m.Layers = append(m.Layers, *m.Config)
	}
	for _, d := range m.Layers {
		if err := s.addFrom(a, d.Digest.String()); err != nil {
			return err
		}
	}
	return nil
}

func (s *Staged) addFrom(a *archive, blob string) error {
	if s.Reuse(blob) {
		return nil
	}
	f, err := a.open(blobName(blob))
	if err != nil {
		return err
	}
	defer f.Close()
	return s.link(f.Name(), blob)
}

// addLegacy stages an image of Docker's older format. Its synthesized manifest names the uncompressed layers.
func (s *Staged) addLegacy(ctx context.Context, c *content) error {
	for _, data := range c.legacy {
		if err := s.Add(digestOf(data), bytes.NewReader(data)); err != nil {
			return err
		}
	}
	for _, l := range c.layers {
		if err := s.addUncompressed(ctx, l); err != nil {
			return err
		}
	}
	return nil
}

func (s *Staged) addUncompressed(ctx context.Context, l layerSource) error {
	blob := "sha256:" + l.diff
	if s.Reuse(blob) {
		return nil
	}
	packed, err := l.open(ctx)
	if err != nil {
		return err
	}
	defer packed.Close()
	if f, ok := packed.(*os.File); ok && s.link(f.Name(), blob) == nil {
		return nil // it is not compressed
	}
	plain, err := Decompress(packed)
	if err != nil {
		return err
	}
	defer plain.Close()
	return s.Add(blob, plain)
}
