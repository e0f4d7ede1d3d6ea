package image

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/model/images/document"
	"github.com/steppe-project/steppe/plugins"
)

const (
	maxConfigBytes = 8 << 20
	maxIndexes     = 4 // limits nesting, because an image index may refer to another index
	maxLayers      = 500
)

// source is where images come from: a registry, or an archive.
type source interface {
	Manifest(ctx context.Context, reference string) (*registry.Manifest, error)
	Blob(ctx context.Context, digest string, size int64) (io.ReadCloser, error)
}

// content describes an image that has not been stored yet.
type content struct {
	digest   string // digest of the manifest or multi-platform index that the name resolves to
	manifest string
	created  time.Time
	config   Config
	layers   []layerSource // the lowest first
	// legacy has the synthesized manifest and the configuration of an image in Docker's older archive format.
	legacy [][]byte
}

// layerSource is one layer to fetch.
type layerSource struct {
	diff string // SHA-256 of the uncompressed tar
	blob string // digest of the blob as fetched; empty if unknown
	size int64
	// repository is the layer's origin. It is empty for an archive.
	repository string
	// namespace is that of the task which needs the layer, if any.
	namespace string
	open      func(context.Context) (io.ReadCloser, error)
}

func digestOf(data []byte) string {
	sum := sha256.Sum256(data)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// read fetches an image's manifest and configuration. If digest is not empty, the manifest must match it. If known
// returns true for the image's digest, read stops early and returns only that digest.
func read(ctx context.Context, src source, reference, digest string, machine []platform, known func(string) bool) (*content, error) {
	c := &content{}
	for range maxIndexes {
		m, err := src.Manifest(ctx, reference)
		if err != nil {
			return nil, err
		}
		got := digestOf(m.Body)
		if digest != "" && got != digest {
			return nil, fmt.Errorf("the registry sent %s in place of %s", got, digest)
		}
		if c.digest == "" {
			c.digest = got
			if known(got) {
				return c, nil
			}
		}
		var index v1.IndexManifest
		if err := document.Decode(m.Body, &index); err != nil {
			return nil, fmt.Errorf("its manifest is damaged: %w", err)
		}
		if !isIndex(m.MediaType, &index) {
			c.manifest = got
			return c, c.readManifest(ctx, src, m, machine)
		}
		d, err := choose(&index, machine)
		if err != nil {
			return nil, err
		}
		reference, digest = d.Digest.String(), d.Digest.String()
	}
	return nil, fmt.Errorf("its indexes are nested more than %d levels deep", maxIndexes)
}

// isIndex reports whether a manifest is an index. It also looks at the content, because the media types that
// registries send are unreliable.
func isIndex(mediaType string, index *v1.IndexManifest) bool {
	return types.MediaType(mediaType).IsIndex() || index.MediaType.IsIndex() || len(index.Manifests) > 0
}

// imageConfigs are the media types of configurations of container images.
var imageConfigs = []types.MediaType{types.OCIConfigJSON, types.DockerConfigJSON, ""}

// layerTypes are the media types of tar layers. The compression is detected from a layer's first bytes instead.
var layerTypes = []types.MediaType{
	types.DockerLayer, types.DockerUncompressedLayer, "application/vnd.docker.image.rootfs.diff.tar.zstd",
	types.OCILayer, types.OCIUncompressedLayer, types.OCILayerZStd,
}

// readManifest reads the manifest of one platform, and its configuration.
func (c *content) readManifest(ctx context.Context, src source, m *registry.Manifest, machine []platform) error {
	var manifest v1.Manifest
	if err := document.Decode(m.Body, &manifest); err != nil {
		return fmt.Errorf("its manifest is damaged: %w", err)
	}
	if manifest.SchemaVersion == 1 {
		return fmt.Errorf("it is in Docker's first format of images, which went out of use in 2019: build it anew")
	}
	if !slices.Contains(imageConfigs, manifest.Config.MediaType) {
		return fmt.Errorf("it is not a container image, but %s", manifest.Config.MediaType)
	}
	blob, err := src.Blob(ctx, manifest.Config.Digest.String(), -1)
	if err != nil {
		return err
	}
	defer blob.Close()
	data, err := io.ReadAll(io.LimitReader(blob, maxConfigBytes))
	if err != nil {
		return err
	}
	if got := digestOf(data); got != manifest.Config.Digest.String() {
		return fmt.Errorf("its configuration is damaged: it is %s in place of %s", got, manifest.Config.Digest)
	}
	var file ConfigFile
	if err := document.Decode(data, &file); err != nil {
		return fmt.Errorf("its configuration is damaged: %w", err)
	}
	if err := checkPlatform(&file.ConfigFile, machine); err != nil {
		return err
	}
	c.created, c.config = file.Created.Time, configOf(&file.Config)
	return c.addLayers(src, &manifest, file.RootFS.DiffIDs)
}

func (c *content) addLayers(src source, m *v1.Manifest, diffs []v1.Hash) error {
	if len(m.Layers) != len(diffs) || len(diffs) > maxLayers {
		return fmt.Errorf("its manifest has %d layers, its configuration %d; at most %d are supported", len(m.Layers), len(diffs), maxLayers)
	}
	if len(diffs) == 0 {
		return fmt.Errorf("it has no files at all")
	}
	for i, l := range m.Layers {
		if !slices.Contains(layerTypes, l.MediaType) {
			return fmt.Errorf("it has a layer of the type %s, which is not supported", l.MediaType)
		}
		if diffs[i].Algorithm != "sha256" || l.Digest.Algorithm != "sha256" {
			return fmt.Errorf("it has a layer with a digest of the kind %s, which is not supported", l.Digest.Algorithm)
		}
		digest, size := l.Digest.String(), l.Size
		c.layers = append(c.layers, layerSource{diff: diffs[i].Hex, blob: digest, size: size, open: func(ctx context.Context) (io.ReadCloser, error) {
			return src.Blob(ctx, digest, size)
		}})
	}
	return nil
}

// ConfigFile is an image's configuration with all settings of its HEALTHCHECK. The library's type lacks the start interval.
type ConfigFile struct {
	v1.ConfigFile
	Config RunConfig `json:"config"`
}

// RunConfig is the part of a ConfigFile that says how a container runs.
type RunConfig struct {
	v1.Config
	Healthcheck *plugins.ImageHealth `json:",omitempty"`
}

func configOf(c *RunConfig) Config {
	return Config{
		Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env,
		User: c.User, WorkingDir: c.WorkingDir, StopSignal: c.StopSignal,
		Volumes:      sortedKeys(c.Volumes),
		ExposedPorts: sortedKeys(c.ExposedPorts),
		Labels:       c.Labels,
		Health:       c.Healthcheck,
	}
}
