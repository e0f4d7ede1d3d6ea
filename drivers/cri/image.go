package cri

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/storage/archive"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/plugins"
)

// PullImage implements plugins.ImageKeeper. The runtime gets its copy here, since a start cannot be canceled.
func (d *Driver) PullImage(ctx context.Context, p *plugins.ImagePull, report func(plugins.ImageProgress)) (*plugins.Image, error) {
	pulled, err := d.Driver.PullImage(ctx, p, report)
	if _, inPod := handlerOf(p.Task); err != nil || !inPod || pulled.Digest == "" {
		return pulled, err
	}
	img, err := d.Stored(pulled.Digest)
	if err == nil {
		_, err = d.handOver(ctx, p.Task, img)
	}
	if err != nil {
		return nil, err
	}
	return pulled, nil
}

// repository is the part of an image's name between the registry and the tag, which is the digest of the original.
func (d *Driver) repository() string { return "/steppe/" + d.owner + ":" }

// copies returns the names of this agent's images in the runtime, by the digests that they have in the node's store.
func (d *Driver) copies(ctx context.Context) (map[string]string, error) {
	list, err := d.runtime.ListImages(ctx, &api.ListImagesRequest{})
	names := map[string]string{}
	for _, img := range list.GetImages() {
		for _, name := range img.RepoTags {
			if _, tag, own := strings.Cut(name, d.repository()); own && strings.HasPrefix(name, "localhost:") {
				names["sha256:"+tag] = name
			}
		}
	}
	return names, failed("list its images", err)
}

// handOver makes sure that the runtime has an image of the node's store, and returns its name there. CRI can only pull, so the
// image is served as a registry would, with a password that only the runtime learns.
func (d *Driver) handOver(ctx context.Context, c *plugins.TaskConfig, img *image.Image) (string, error) {
	unlock, err := d.pulls.Lock(ctx, img.Digest)
	if err != nil {
		return "", err
	}
	defer unlock()
	if names, err := d.copies(ctx); err != nil || names[img.Digest] != "" {
		return names[img.Digest], err
	}
	d.Emit(c, "Copying the image to the runtime")
	r, err := newRegistry(ctx, img, d.owner)
	if err != nil {
		return "", plugins.Recoverable(fmt.Errorf("pack the image for the runtime: %w", err))
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", plugins.Recoverable(err)
	}
	server := &http.Server{Handler: r, ReadHeaderTimeout: callTimeout}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // a failure shows in the pull
	defer serving.Wait()
	defer server.Close()
	name := fmt.Sprint("localhost:", l.Addr().(*net.TCPAddr).Port, d.repository(), strings.TrimPrefix(img.Digest, "sha256:"))
	_, err = d.runtime.PullImage(ctx, &api.PullImageRequest{
		Image: &api.ImageSpec{Image: name}, Auth: &api.AuthConfig{Username: "steppe", Password: r.password},
	})
	return name, failed("pull the image from Steppe, over plain HTTP on localhost", err)
}

// pruneCopies removes the runtime's copies of the images that the node's store has dropped. It drops none that is in use.
func (d *Driver) pruneCopies(ctx context.Context) error {
	names, err := d.copies(ctx)
	for digest, name := range names {
		if _, lookup := d.Stored(digest); errors.Is(lookup, image.ErrNotFound) {
			err = errors.Join(err, d.removeCopy(ctx, name))
		}
	}
	return err
}

func (d *Driver) removeCopy(ctx context.Context, name string) error {
	_, err := d.runtime.RemoveImage(ctx, &api.RemoveImageRequest{Image: &api.ImageSpec{Image: name}})
	return failed("remove an image", err)
}

// registry serves one image.
type registry struct {
	password string
	manifest *blob
	blobs    map[string]*blob // by digest
}

// blob is content that is written anew whenever it is needed, so that a layer takes no room on the way.
type blob struct {
	v1.Descriptor
	write func(io.Writer) error
}

// newRegistry describes an image that has the files of img. Its other settings are passed with each container. The owner's
// label keeps a runtime from merging it with another agent's copy.
func newRegistry(ctx context.Context, img *image.Image, owner string) (*registry, error) {
	r := &registry{password: rand.Text(), blobs: map[string]*blob{}}
	config := v1.ConfigFile{
		OS: "linux", Architecture: goruntime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{StopSignal: img.Config.StopSignal, Labels: map[string]string{"io.steppe.image": owner + "/" + img.Digest}},
	}
	manifest := v1.Manifest{SchemaVersion: 2, MediaType: types.OCIManifestSchema1}
	pack := func(dir string, w io.Writer) error {
		_, err := archive.Export(ctx, tree.Dir(dir), "", w)
		return err
	}
	for _, dir := range slices.Backward(img.Layers) {
		layer, err := r.add(types.OCIUncompressedLayer, func(w io.Writer) error { return image.PackLayer(dir, pack, w) })
		if err != nil {
			return nil, err
		}
		manifest.Layers = append(manifest.Layers, layer.Descriptor)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, layer.Digest)
	}
	described, err := r.add(types.OCIConfigJSON, func(w io.Writer) error { return json.NewEncoder(w).Encode(&config) })
	if err != nil {
		return nil, err
	}
	manifest.Config = described.Descriptor
	r.manifest, err = r.add(manifest.MediaType, func(w io.Writer) error { return json.NewEncoder(w).Encode(&manifest) })
	return r, err
}

func (r *registry) add(kind types.MediaType, write func(io.Writer) error) (*blob, error) {
	in, out := io.Pipe()
	go func() { out.CloseWithError(write(out)) }() // ends before the reader does
	digest, size, err := v1.SHA256(in)
	b := &blob{v1.Descriptor{MediaType: kind, Digest: digest, Size: size}, write}
	r.blobs[digest.String()] = b
	return b, err
}

func (r *registry) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	if _, password, _ := q.BasicAuth(); subtle.ConstantTimeCompare([]byte(password), []byte(r.password)) != 1 {
		w.Header().Set("WWW-Authenticate", `Basic realm="steppe"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	b := r.blobs[path.Base(q.URL.Path)]
	switch {
	case q.URL.Path == "/v2/":
		return
	case path.Base(path.Dir(q.URL.Path)) == "manifests":
		b = r.manifest
	case b == nil:
		http.NotFound(w, q)
		return
	}
	w.Header().Set("Content-Type", string(b.MediaType))
	w.Header().Set("Content-Length", strconv.FormatInt(b.Size, 10))
	w.Header().Set("Docker-Content-Digest", b.Digest.String())
	if q.Method == http.MethodGet {
		_ = b.write(w) // the runtime notices a short answer
	}
}
