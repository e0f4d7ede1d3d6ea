package image

import (
	"archive/tar"
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/drivers/container/image/unpack"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/images/document"
)

const (
	maxArchiveFiles = 100_000
	// Annotations that carry an image's name in an OCI layout.
	annotationName = "io.containerd.image.name"
	annotationRef  = "org.opencontainers.image.ref.name"
	// AnnotationNamespace names the only namespace that may use an image.
	AnnotationNamespace = "steppe.namespace"
	// annotationUnproven marks an image whose configuration that namespace has written. It may name the layers of another team.
	annotationUnproven = "steppe.unproven"
)

// Load imports all images of an archive and makes them public, unless it names a namespace. The archive is the output of docker save or a
// tarred OCI layout. Both it and its layers may be compressed with gzip or zstd.
func (s *Store) Load(ctx context.Context, in io.Reader) (images []*Image, err error) {
	err = s.withEntries(ctx, in, func(entries []entry) error {
		for _, e := range entries {
			img, err := s.installEntry(ctx, e, e.names, e.author)
			if err == nil {
				img, err = s.grant(img.Digest, e.namespace)
			}
			if err == nil {
				err = joinErrors(durable.Remove(cachedMark(s.o.Dir, img.Digest)), s.touch(img.Digest))
			}
			if err != nil {
				return err
			}
			images = append(images, img)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load images: %w", err)
	}
	return images, nil
}

// LoadOwn imports the image named ref from an archive, for one task. The image is stored without a name and no
// namespace gets access, so only the caller, who learns its digest, can run it.
func (s *Store) LoadOwn(ctx context.Context, in io.Reader, ref string, t Tenant) (img *Image, err error) {
	n, err := ParseName(ref)
	if err != nil {
		return nil, err
	}
	err = s.withEntries(ctx, in, func(entries []entry) error {
		for _, e := range entries {
			if !slices.Contains(e.names, n.String()) && !s.hasDigest(ctx, e, n.Digest) {
				continue
			}
			var err error
			if img, err = s.installEntry(ctx, e, nil, &t); err != nil {
				return err
			}
			return s.touch(img.Digest)
		}
		return fmt.Errorf("the archive has no image of the name %s", ref)
	})
	return img, err
}

// hasDigest reports whether an entry is the image with the given digest. It reads the entry, because legacy Docker
// archives do not record digests.
func (s *Store) hasDigest(ctx context.Context, e entry, digest string) bool {
	if digest == "" {
		return false
	}
	c, err := e.read(ctx, s.machine, func(string) bool { return false })
	return err == nil && (c.digest == digest || c.manifest == digest)
}

func (s *Store) installEntry(ctx context.Context, e entry, names []string, t *Tenant) (img *Image, err error) {
	p := &pull{loads: true, tenant: t}
	c, err := e.read(ctx, s.machine, s.known(p))
	if err == nil {
		img, err = s.install(ctx, c, names, p)
	}
	if err != nil {
		return nil, fmt.Errorf("image %s: %w", e, err)
	}
	return img, nil
}

// withEntries extracts an archive to a temporary directory, calls use with its images, and removes the directory.
func (s *Store) withEntries(ctx context.Context, in io.Reader, use func([]entry) error) (err error) {
	dir, err := os.MkdirTemp(s.tmp, "load-")
	if err != nil {
		return err
	}
	defer func() { err = joinErrors(err, unpack.Remove(dir)) }()
	a, err := openArchive(ctx, dir, in, s.budget)
	if err != nil {
		return err
	}
	entries, err := a.entries()
	if err != nil {
		return err
	}
	return use(entries)
}

// archive is an extracted image archive. files maps each name in the archive to a numbered file on disk.
type archive struct {
	files map[string]string
}

// entry is one image of an archive.
type entry struct {
	names     []string
	digest    string
	namespace string
	// author is set if the image may reuse only the layers that this tenant has access to.
	author *Tenant
	read   func(ctx context.Context, machine []platform, known func(digest string) bool) (*content, error)
}

func (e entry) String() string {
	if len(e.names) > 0 {
		return e.names[0]
	}
	return e.digest
}

// openArchive extracts an archive to dir. It cannot be streamed, because its files may come in any order.
func openArchive(ctx context.Context, dir string, in io.Reader, budget *diskBudget) (*archive, error) {
	plain, err := Decompress(in)
	if err != nil {
		return nil, err
	}
	defer plain.Close()
	a := &archive{files: map[string]string{}}
	links := map[string]string{}
	r := tar.NewReader(bufio.NewReaderSize(plain, packedBuffer))
	for n := 0; ; n++ {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) { // names are used only as map keys, never as paths
			return nil, fmt.Errorf("this is not an image archive: %w", err)
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if n >= maxArchiveFiles {
			return nil, fmt.Errorf("the archive has more than %d files", maxArchiveFiles)
		}
		name := path.Clean("/" + h.Name)[1:]
		switch h.Typeflag {
		case tar.TypeReg:
			file := filepath.Join(dir, strconv.Itoa(n))
			if err := spool(file, r, h.Size, budget); errors.Is(err, io.ErrUnexpectedEOF) {
				return nil, fmt.Errorf("the archive is cut off in %.100q: save or copy it again", name)
			} else if err != nil {
				return nil, err
			}
			a.files[name] = file
		case tar.TypeSymlink: // older versions of Docker store a repeated layer as a symlink
			links[name] = path.Join("/", path.Dir(name), h.Linkname)[1:]
		case tar.TypeLink:
			links[name] = path.Clean("/" + h.Linkname)[1:]
		}
	}
	for name, target := range links {
		if file, ok := a.files[target]; ok {
			a.files[name] = file
		}
	}
	return a, nil
}

func spool(file string, in io.Reader, size int64, budget *diskBudget) error {
	if err := budget.take(size); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, in)
	return joinErrors(err, f.Close())
}

// json reads a small file of the archive.
func (a *archive) json(name string, into any) error {
	data, err := a.small(name)
	if err != nil {
		return err
	}
	if err := document.Decode(data, into); err != nil {
		return fmt.Errorf("%s of the archive is damaged: %w", name, err)
	}
	return nil
}

func (a *archive) small(name string) ([]byte, error) {
	f, err := a.open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxConfigBytes))
}

func (a *archive) open(name string) (*os.File, error) {
	file, ok := a.files[path.Clean(name)]
	if !ok {
		return nil, fmt.Errorf("the archive lacks %s: %w", name, fs.ErrNotExist)
	}
	return os.Open(file)
}

// entries lists the images of an archive. It prefers the OCI layout to the legacy format; docker save writes both.
func (a *archive) entries() ([]entry, error) {
	var index v1.IndexManifest
	err := a.json("index.json", &index)
	if errors.Is(err, fs.ErrNotExist) {
		return a.dockerEntries()
	}
	if err != nil {
		return nil, err
	}
	namespace := index.Annotations[AnnotationNamespace]
	var author *Tenant
	if index.Annotations[annotationUnproven] != "" {
		author = new(tenantOf(namespace))
	}
	var out []entry
	for _, d := range index.Manifests {
		digest := d.Digest.String()
		if d.Annotations["vnd.docker.reference.type"] != "" {
			continue // skip attestations, which are not images
		}
		names := namesOf(d.Annotations)
		i := slices.IndexFunc(out, func(e entry) bool { return e.digest == digest })
		if i >= 0 {
			out[i].names = append(out[i].names, names...)
			continue
		}
		out = append(out, entry{names, digest, namespace, author, func(ctx context.Context, machine []platform, known func(string) bool) (*content, error) {
			return read(ctx, a, digest, digest, machine, known)
		}})
	}
	if len(out) == 0 {
		return nil, errors.New("the archive has no images")
	}
	return out, nil
}

// bareTag matches a tag without a repository, which a layout may give as the name: "latest", "7.2", "v1".
var bareTag = lazy.Regexp(`^(latest|v?[0-9][\w.-]*)$`)

// namesOf returns the image name from a layout's annotations. A bare tag does not count as a name.
func namesOf(annotations map[string]string) []string {
	for _, name := range []string{annotations[annotationName], annotations[annotationRef]} {
		if n, err := ParseName(name); err == nil && n.Host != "" && !bareTag().MatchString(name) {
			return []string{n.String()}
		}
	}
	return nil
}

func blobName(digest string) string { return "blobs/" + strings.Replace(digest, ":", "/", 1) }

// Manifest implements source.
func (a *archive) Manifest(_ context.Context, digest string) (*registry.Manifest, error) {
	data, err := a.small(blobName(digest))
	return &registry.Manifest{Body: data}, err
}

// Blob implements source.
func (a *archive) Blob(_ context.Context, digest string, _ int64) (io.ReadCloser, error) {
	return a.open(blobName(digest))
}

// dockerEntries reads manifest.json, which is all that Docker wrote before version 25.
func (a *archive) dockerEntries() ([]entry, error) {
	var list []struct {
		Config   string
		RepoTags []string
		Layers   []string
	}
	err := a.json("manifest.json", &list)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(list) == 0 {
		return nil, errors.New("the archive has no images: neither index.json nor manifest.json lists any")
	}
	if err != nil {
		return nil, err
	}
	var out []entry
	for _, m := range list {
		var names []string
		for _, tag := range m.RepoTags {
			n, err := ParseName(tag)
			if err != nil {
				return nil, err
			}
			names = append(names, n.String())
		}
		out = append(out, entry{names, m.Config, "", nil, func(_ context.Context, machine []platform, _ func(string) bool) (*content, error) {
			return a.dockerContent(m.Config, m.Layers, machine)
		}})
	}
	return out, nil
}

// dockerContent synthesizes the manifest that the legacy format lacks. It is deterministic, so the same image
// always gets the same digest.
func (a *archive) dockerContent(config string, layers []string, machine []platform) (*content, error) {
	data, err := a.small(config)
	if err != nil {
		return nil, err
	}
	var file ConfigFile
	if err := document.Decode(data, &file); err != nil {
		return nil, fmt.Errorf("%s of the archive is damaged: %w", config, err)
	}
	if err := checkPlatform(&file.ConfigFile, machine); err != nil {
		return nil, err
	}
	if len(layers) != len(file.RootFS.DiffIDs) || len(layers) == 0 {
		return nil, fmt.Errorf("the archive has %d layers of the image, but its configuration lists %d", len(layers), len(file.RootFS.DiffIDs))
	}
	manifest := v1.Manifest{SchemaVersion: 2, MediaType: types.DockerManifestSchema2}
	if manifest.Config.Digest, err = v1.NewHash(digestOf(data)); err != nil {
		return nil, err
	}
	c := &content{created: file.Created.Time, config: configOf(&file.Config)}
	for i, l := range layers {
		manifest.Layers = append(manifest.Layers, v1.Descriptor{MediaType: types.DockerUncompressedLayer, Digest: file.RootFS.DiffIDs[i]})
		c.layers = append(c.layers, layerSource{diff: file.RootFS.DiffIDs[i].Hex, open: func(context.Context) (io.ReadCloser, error) { return a.open(l) }})
	}
	made, err := json.Marshal(manifest)
	c.digest = digestOf(made)
	c.manifest = c.digest
	c.legacy = [][]byte{made, data}
	return c, err
}
