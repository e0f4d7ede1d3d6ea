package builder

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/engine/build/buildpack"
	"github.com/steppe-project/steppe/internal/seq"
)

// This file exchanges images with the lifecycle of buildpacks, as OCI layouts.

const (
	indexFile        = "index.json"
	maxDocumentBytes = 4 << 20
)

func blobPath(layout string, digest v1.Hash) string {
	return filepath.Join(layout, "blobs", digest.Algorithm, digest.Hex)
}

// writeLayout links the files of writeImage into a layout that every user may read, and leaves out some layers. The index comes last,
// so a layout that has one is complete.
func writeLayout(layout string, written *Result, without []blob) error {
	digest, err := v1.NewHash(written.Digest)
	if err != nil {
		return err
	}
	blobs := filepath.Dir(blobPath(layout, digest))
	if err := os.MkdirAll(blobs, 0o755); err != nil {
		return err
	}
	all, err := os.ReadDir(written.Dir)
	if err != nil {
		return err
	}
	for _, f := range all {
		if slices.ContainsFunc(without, func(l blob) bool { return l.Digest.Hex == f.Name() }) {
			continue
		}
		if err := link(filepath.Join(written.Dir, f.Name()), filepath.Join(blobs, f.Name())); err != nil {
			return err
		}
		if err := os.Chmod(filepath.Join(blobs, f.Name()), 0o644); err != nil {
			return err
		}
	}
	manifest, err := os.Stat(blobPath(layout, digest))
	if err != nil {
		return err
	}
	index, err := json.Marshal(v1.IndexManifest{
		SchemaVersion: 2, Manifests: []v1.Descriptor{{MediaType: types.OCIManifestSchema1, Digest: digest, Size: manifest.Size()}},
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(layout, "oci-layout"), []byte(`{"imageLayoutVersion": "1.0.0"}`), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(layout, indexFile), index, 0o644)
}

// export is a layout that a container has written. The project's code has run there, so any of its files may be a link or a pipe.
type export struct{ root *os.Root }

func (e export) open(name string) (*os.File, error) {
	f, err := e.root.OpenFile(filepath.Join(".", buildpack.OutputDir, name), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(fmt.Errorf("%s is not a file", name), f.Close())
	}
	return f, nil
}

func (e export) decode(name string, into any) error {
	f, err := e.open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return json.NewDecoder(io.LimitReader(f, maxDocumentBytes)).Decode(into)
}

// readLayout returns the image among a container's changes. It takes each layer from the run image or the previous one if it can.
func (b *build) readLayout(ctx context.Context, changes string, base []blob, previous string) (*v1.ConfigFile, []blob, error) {
	root, err := os.OpenRoot(changes)
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()
	e := export{root}
	manifest, config, err := e.documents()
	if err != nil {
		return nil, nil, err
	}
	if err := b.checkConfig(config); err != nil {
		return nil, nil, err
	}
	ids := config.RootFS.DiffIDs
	isBase := func(l blob, id v1.Hash) bool { return l.DiffID == id }
	if len(ids) != len(manifest.Layers) || len(ids) > maxLayers || len(ids) < len(base) || !slices.EqualFunc(base, ids[:len(base)], isBase) {
		return nil, nil, fmt.Errorf("it must have the layers of the run image, and at most %d in all", maxLayers)
	}
	layers := slices.Clip(base)
	for i := len(base); i < len(ids); i++ {
		l := blob{Digest: manifest.Layers[i].Digest, DiffID: ids[i], file: blobPath(previous, manifest.Layers[i].Digest)}
		info, err := os.Stat(l.file)
		if err != nil {
			l.file = filepath.Join(b.scratch, l.Digest.Hex)
			info, err = e.copyBlob(ctx, l)
		}
		if err == nil {
			err = b.checkLayer(ctx, l)
		}
		if err != nil {
			return nil, nil, err
		}
		// The image is as new as its newest layer, so the same layers give the same digest.
		l.Created = slices.MaxFunc([]time.Time{info.ModTime().UTC().Truncate(time.Second), layers[len(layers)-1].Created}, time.Time.Compare)
		layers = append(layers, l)
	}
	return config, layers, nil
}

func (e export) documents() (manifest *v1.Manifest, config *v1.ConfigFile, err error) {
	var index v1.IndexManifest
	if err := e.decode(indexFile, &index); err != nil || len(index.Manifests) != 1 {
		return nil, nil, cmp.Or(err, errors.New("its index must have one manifest"))
	}
	manifest, config = new(v1.Manifest), new(v1.ConfigFile)
	if err := e.decode(blobPath("", index.Manifests[0].Digest), manifest); err != nil {
		return nil, nil, err
	}
	return manifest, config, e.decode(blobPath("", manifest.Config.Digest), config)
}

// copyBlob writes a layer's file, unless an earlier layer is the same, and checks its digest.
func (e export) copyBlob(ctx context.Context, l blob) (os.FileInfo, error) {
	if info, err := os.Stat(l.file); err == nil && info.Mode().IsRegular() {
		return info, nil
	}
	from, err := e.open(blobPath("", l.Digest))
	if err != nil {
		return nil, err
	}
	defer from.Close()
	to, err := os.OpenFile(l.file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(untilDone{ctx}, to, sum), from)
	if err := cmp.Or(err, to.Close()); err != nil {
		return nil, err
	}
	if hashOf(sum) != l.Digest {
		return nil, fmt.Errorf("its layer %s has another digest", l.Digest)
	}
	return os.Stat(l.file)
}

// checkLayer looks for secrets in a layer, and checks its diff ID. By that ID a node finds the layers that it has unpacked for others.
func (b *build) checkLayer(ctx context.Context, l blob) error {
	f, err := os.Open(l.file)
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := image.Decompress(f)
	if err != nil {
		return err
	}
	defer plain.Close()
	sum := sha256.New()
	hashed := io.TeeReader(plain, io.MultiWriter(untilDone{ctx}, sum))
	if err := checkArchive(hashed, seq.Select(b.input.Variables, isTelltale)); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, hashed); err != nil {
		return err
	}
	if hashOf(sum) != l.DiffID {
		return fmt.Errorf("its layer %s has another diff ID", l.Digest)
	}
	return nil
}
