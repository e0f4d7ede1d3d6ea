package builder

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/gzip"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/storage/archive"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/internal/compressed"
	"github.com/steppe-project/steppe/internal/dockerfile"
)

// blob is a packed layer.
type blob struct {
	Digest, DiffID v1.Hash
	Created        time.Time
	file           string
}

// export writes the blobs of the last stage to a directory. A build that took every layer from the cache gives the same digest again.
func (b *build) export(ctx context.Context, plan *dockerfile.Plan) (*Result, error) {
	last := b.stages[len(b.stages)-1]
	blobs := slices.Clip(last.base)
	for _, layer := range last.layers {
		packed, err := pack(ctx, layer)
		if err != nil {
			return nil, fmt.Errorf("packing a layer: %w", err)
		}
		blobs = append(blobs, packed)
	}
	if len(blobs) == 0 {
		return nil, errors.New("the image would have no files: COPY some, or begin with FROM an image")
	}
	return b.writeImage(plan.Config, blobs)
}

// writeImage writes an image's manifest and configuration to a new directory, and links its layers there.
func (b *build) writeImage(config v1.ConfigFile, blobs []blob) (*Result, error) {
	dir, err := os.MkdirTemp(b.scratch, "")
	if err != nil {
		return nil, err
	}
	config.RootFS = v1.RootFS{Type: "layers"}
	// The annotation gives each namespace's image its own digest, and so its own record.
	manifest := v1.Manifest{SchemaVersion: 2, MediaType: types.OCIManifestSchema1, Annotations: map[string]string{image.AnnotationNamespace: b.Build.Namespace}}
	for _, l := range blobs {
		described, err := l.describe()
		if err != nil {
			return nil, err
		}
		if err := link(l.file, filepath.Join(dir, l.Digest.Hex)); err != nil {
			return nil, err
		}
		manifest.Layers = append(manifest.Layers, described)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, l.DiffID)
		config.Created.Time = l.Created
	}
	if manifest.Config, err = writeJSON(dir, types.OCIConfigJSON, &config); err != nil {
		return nil, err
	}
	root, err := writeJSON(dir, manifest.MediaType, &manifest)
	return &Result{Digest: root.Digest.String(), Dir: dir, Downloaded: b.downloaded}, err
}

// link gives a blob another name, unless that exists.
func link(from, to string) error {
	if err := os.Link(from, to); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func hashOf(sum hash.Hash) v1.Hash {
	return v1.Hash{Algorithm: "sha256", Hex: fmt.Sprintf("%x", sum.Sum(nil))}
}

func writeJSON(dir string, kind types.MediaType, value any) (v1.Descriptor, error) {
	text, err := json.Marshal(value)
	sum := sha256.New()
	sum.Write(text)
	d := v1.Descriptor{MediaType: kind, Size: int64(len(text)), Digest: hashOf(sum)}
	if err != nil {
		return d, err
	}
	return d, os.WriteFile(filepath.Join(dir, d.Digest.Hex), text, 0o600)
}

// describe takes the size and the compression from the file, since the manifest of a loaded base may have neither right.
func (l blob) describe() (v1.Descriptor, error) {
	f, err := os.Open(l.file)
	if err != nil {
		return v1.Descriptor{}, err
	}
	defer f.Close()
	d := v1.Descriptor{MediaType: types.OCILayerZStd, Digest: l.Digest}
	switch format, err := compressed.Detect(bufio.NewReader(f)); {
	case err != nil:
		return d, err
	case l.Digest == l.DiffID:
		d.MediaType = types.OCIUncompressedLayer
	case format == compressed.Gzip:
		d.MediaType = types.OCILayer
	}
	d.Size, err = f.Seek(0, io.SeekEnd)
	return d, err
}

// pack returns the blob of a layer, which is kept beside its files. Several builds may pack a layer at once.
func pack(ctx context.Context, layer *cache.Entry) (l blob, err error) {
	note := filepath.Join(layer.Dir, "blob.json")
	if readJSON(note, &l) == nil {
		l.file = filepath.Join(layer.Dir, l.Digest.Hex)
		return l, nil
	}
	if err := layer.Change(); err != nil {
		return l, err
	}
	f, err := os.CreateTemp(layer.Dir, "")
	if err != nil {
		return l, err
	}
	defer os.Remove(f.Name())
	packed, plain := sha256.New(), sha256.New()
	buffered := bufio.NewWriterSize(io.MultiWriter(f, packed), 256<<10)
	zipped, _ := gzip.NewWriterLevel(buffered, gzip.BestSpeed) // it fails only for an unknown level
	err = image.PackLayer(upper(layer.Dir), func(dir string, w io.Writer) error {
		_, err := archive.Export(ctx, tree.Dir(dir), "", w)
		return err
	}, io.MultiWriter(untilDone{ctx}, zipped, plain))
	if err = cmp.Or(err, zipped.Close()); err == nil {
		err = buffered.Flush()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return l, err
	}
	l = blob{Digest: hashOf(packed), DiffID: hashOf(plain), Created: time.Now().UTC().Truncate(time.Second)}
	l.file = filepath.Join(layer.Dir, l.Digest.Hex)
	text, err := json.Marshal(&l)
	if err != nil {
		return l, err
	}
	if err := link(f.Name(), l.file); err != nil {
		return l, err
	}
	return l, os.WriteFile(note, text, 0o600)
}

// untilDone is a writer that fails once a context has ended, also in the middle of a large file.
type untilDone struct{ ctx context.Context }

// Write implements io.Writer.
func (u untilDone) Write(p []byte) (int, error) { return len(p), u.ctx.Err() }

// push sends the image to its registry with the author's login, and with none of the node's or the cluster's.
func (b *build) push(ctx context.Context, r *Result) error {
	fmt.Println("Pushing to", b.name)
	// No step runs any more, and the registry may be a service of the cluster.
	if err := (firewall.Fence{}).Install(); err != nil {
		return err
	}
	settings := b.Registries[b.name.Host]
	transport, err := registry.NewTransport(registry.TransportOptions{CAFile: settings.CAFile, AnyCertificate: settings.Insecure})
	if err != nil {
		return err
	}
	transport.ResponseHeaderTimeout = uploadPatience
	o := registry.Options{Host: b.name.Host, Repository: b.name.Repository, Transport: transport, Plain: settings.Insecure, Push: true}
	if login := b.input.Login; login.Username != "" {
		o.Credentials = registry.Password(login.Username, login.Password, login.Username)
	} else {
		o.CredentialsErr = errors.New("set STEPPE_REGISTRY_USER and STEPPE_REGISTRY_PASSWORD")
	}
	client := registry.New(o)
	manifest := filepath.Join(r.Dir, r.Digest[len("sha256:"):])
	var m v1.Manifest
	if err := readJSON(manifest, &m); err != nil {
		return err
	}
	for _, d := range append(m.Layers, m.Config) {
		if err := client.PushBlob(ctx, d.Digest.String(), filepath.Join(r.Dir, d.Digest.Hex)); err != nil {
			return err
		}
	}
	return client.PushManifest(ctx, b.name.Tag, string(m.MediaType), manifest)
}
