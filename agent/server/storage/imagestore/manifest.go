package imagestore

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/images/document"
	"github.com/steppe-project/steppe/model/images/signing"
)

// The media types of manifests.
const (
	ociManifest    = "application/vnd.oci.image.manifest.v1+json"
	ociIndex       = "application/vnd.oci.image.index.v1+json"
	dockerManifest = "application/vnd.docker.distribution.manifest.v2+json"
	dockerIndex    = "application/vnd.docker.distribution.manifest.list.v2+json"
)

var manifestTypes = []string{ociManifest, dockerManifest, ociIndex, dockerIndex}

// Limits of what one manifest adds to the state.
const (
	maxBlobs         = 2000
	maxNesting       = 4
	maxReferrerBytes = 16 << 10
	maxConfigBytes   = 8 << 20
	// maxDeclaredNames limits an image's ports and its volumes, and maxDeclaredBytes each name.
	maxDeclaredNames = 100
	maxDeclaredBytes = 1024
	// Of a manifest's signatures, the last maxSignatures of up to maxSignedBytes are recorded.
	maxSignatures  = 8
	maxSignedBytes = 8 << 10
)

type descriptor struct {
	MediaType    string            `json:"mediaType"`
	Digest       string            `json:"digest"`
	Size         int64             `json:"size"`
	ArtifactType string            `json:"artifactType,omitempty"`
	Annotations  map[string]string `json:"annotations,omitempty"`
	URLs         []string          `json:"urls,omitempty"`
}

// manifest is that of an image, or an index of others.
type manifest struct {
	SchemaVersion           int
	MediaType, ArtifactType string
	Config, Subject         *descriptor
	Layers, Manifests       []descriptor
	Annotations             map[string]string
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// parsing lets one manifest be decoded at a time, because even a small one can take many megabytes until its parts are counted.
var parsing sync.Mutex

// parseManifest reads a manifest that was sent as a media type, which may be empty. The result always has a MediaType.
func parseManifest(body []byte, sentAs string) (*manifest, error) {
	parsing.Lock()
	defer parsing.Unlock()
	m := &manifest{}
	if err := document.Decode(body, m); err != nil {
		return nil, invalid("the manifest is damaged: %.200v", err)
	}
	if m.SchemaVersion != 2 {
		return nil, invalid("the manifest has schemaVersion %d, and only 2 is supported", m.SchemaVersion)
	}
	if slices.Contains(manifestTypes, sentAs) && m.MediaType != "" && m.MediaType != sentAs {
		return nil, invalid("the manifest is of the type %.100q, and was sent as %s", m.MediaType, sentAs)
	}
	if m.MediaType == "" && slices.Contains(manifestTypes, sentAs) {
		m.MediaType = sentAs
	} else if m.MediaType == "" && m.Config != nil {
		m.MediaType = ociManifest
	}
	m.MediaType = cmp.Or(m.MediaType, ociIndex)
	switch isIndex := m.MediaType == ociIndex || m.MediaType == dockerIndex; {
	case !slices.Contains(manifestTypes, m.MediaType):
		return nil, invalid("manifests of the type %.100q are not supported", m.MediaType)
	case isIndex && (m.Config != nil || m.Layers != nil), !isIndex && (m.Config == nil || m.Manifests != nil): // clients would disagree on it
		return nil, invalid("an index has only manifests, and any other manifest has a config and layers")
	case len(m.Layers)+len(m.Manifests) > maxBlobs:
		return nil, invalid("the manifest has more than %d parts", maxBlobs)
	case m.Subject != nil && !images.IsDigest(m.Subject.Digest):
		return nil, invalid("the manifest's subject %.140q is no SHA-256 digest", m.Subject.Digest)
	}
	return m, nil
}

// describe returns what the state keeps of a manifest with the given blob.
func (m *manifest) describe(blob images.Blob) (*images.Pushed, error) {
	out := &images.Pushed{MediaType: m.MediaType}
	if m.Subject == nil {
		return out, nil
	}
	entry := descriptor{MediaType: m.MediaType, Digest: blob.Digest, Size: blob.Size, ArtifactType: m.ArtifactType, Annotations: m.Annotations}
	if m.Config != nil {
		entry.ArtifactType = cmp.Or(m.ArtifactType, m.Config.MediaType)
	}
	text, err := json.Marshal(entry)
	if len(text) > maxReferrerBytes {
		return nil, invalid("the annotations of a manifest with a subject may have %d KiB", maxReferrerBytes>>10)
	}
	out.Subject, out.Referrer = m.Subject.Digest, string(text)
	return out, err
}

// contents gathers all that a manifest refers to.
type contents struct {
	*registry
	places map[string]place
	// visited has the manifests that were read, by digest.
	visited map[string]bool
	// ports and volumes are from the first configuration that has any.
	ports, volumes []string
}

func (c *contents) add(ctx context.Context, m *manifest, depth int) error {
	parts := slices.Concat(m.Layers, m.Manifests)
	if m.Config != nil {
		parts = append(parts, *m.Config)
	}
	isNew := func(d descriptor) bool { return c.places[d.Digest].blob.Digest == "" }
	found, err := c.locate(ctx, seq.Map(seq.Select(parts, isNew), func(d descriptor) string { return d.Digest })...)
	if err != nil {
		return err
	}
	maps.Copy(c.places, found)
	for _, d := range parts {
		switch p, has := c.places[d.Digest]; {
		case !has && len(d.URLs) > 0 && m.Config != nil && d.Digest != m.Config.Digest: // a layer that may not be distributed
		case !images.IsDigest(d.Digest):
			return invalid("the manifest refers to %.140q, which is no SHA-256 digest", d.Digest)
		case !has:
			return model.Errorf(model.CodeNotFound, "the manifest refers to %s, which was not uploaded, or has expired: push again", d.Digest)
		case p.blob.Size != d.Size:
			return invalid("the manifest gives %s %d bytes, and it has %d", d.Digest, d.Size, p.blob.Size)
		}
	}
	if len(c.places) >= maxBlobs || depth > maxNesting {
		return invalid("the image has more than %d blobs, or more than %d levels of indexes", maxBlobs, maxNesting)
	}
	for _, d := range m.Manifests {
		if err := c.addChild(ctx, d, depth); err != nil {
			return err
		}
	}
	return c.readConfig(ctx, m.Config)
}

func (c *contents) addChild(ctx context.Context, d descriptor, depth int) error {
	if !slices.Contains(manifestTypes, d.MediaType) { // BuildKit lists its cache's blobs so
		return nil
	}
	if c.visited[d.Digest] {
		return nil
	}
	c.visited[d.Digest] = true
	if d.Size > images.MaxManifestBytes {
		return invalid("the manifest %s has more than %d MiB", d.Digest, images.MaxManifestBytes>>20)
	}
	body, err := c.readAll(ctx, c.places[d.Digest])
	if err != nil {
		return err
	}
	child, err := parseManifest(body, d.MediaType)
	if err != nil {
		return err
	}
	return c.add(ctx, child, depth+1)
}

// readConfig notes an image's EXPOSE and VOLUME instructions, which decide about its ports and about keeping its data.
func (c *contents) readConfig(ctx context.Context, d *descriptor) error {
	configs := []string{"application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"}
	if d == nil || !slices.Contains(configs, d.MediaType) || d.Size > maxConfigBytes || len(c.ports)+len(c.volumes) > 0 {
		return nil
	}
	data, err := c.readAll(ctx, c.places[d.Digest])
	if err != nil {
		return err
	}
	var file struct {
		Config struct{ ExposedPorts, Volumes map[string]any }
	}
	_ = document.Decode(data, &file) // a node says what is wrong with it, if it is ever run
	c.ports, c.volumes = seq.SortedKeys(file.Config.ExposedPorts), seq.SortedKeys(file.Config.Volumes)
	c.ports = c.ports[:min(len(c.ports), maxDeclaredNames)]
	long := func(name string) bool { return len(name) > maxDeclaredBytes }
	if len(c.volumes) > maxDeclaredNames || slices.ContainsFunc(slices.Concat(c.ports, c.volumes), long) {
		return invalid("the image declares more than %d volumes, or a port or volume of more than %d bytes", maxDeclaredNames, maxDeclaredBytes)
	}
	return nil
}

// signatures returns those of cosign among a manifest's layers.
func (c *contents) signatures(ctx context.Context, m *manifest) (found []images.Signature, err error) {
	layers := seq.Select(m.Layers, func(l descriptor) bool {
		return signing.IsLayer(l.MediaType) && l.Size <= signing.MaxLayerBytes && c.places[l.Digest].blob.Digest != ""
	})
	for _, l := range layers[max(0, len(layers)-maxSignatures):] {
		data, err := c.readAll(ctx, c.places[l.Digest])
		if err != nil {
			return nil, err
		}
		s := signing.ReadLayer(l.MediaType, l.Annotations, data)
		if s != nil && len(s.Message)+len(slices.Concat(s.Values...)) <= maxSignedBytes {
			found = append(found, images.Signature(*s))
		}
	}
	return found, nil
}
