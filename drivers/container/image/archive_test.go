package image

import (
	"archive/tar"
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestLoad loads each supported archive format.
func TestLoad(t *testing.T) {
	layer := tarOf(t, file{name: "a", body: "one"})
	img := build(t, packings["gzip"], nil, layer)
	config := encode(t, object{"os": "linux", "architecture": runnable()[0].arch, "rootfs": object{"type": "layers", "diff_ids": []string{digestOf(layer)}}})
	layout := []file{{name: "oci-layout", body: `{"imageLayoutVersion": "1.0.0"}`},
		{name: "index.json", body: string(encode(t, object{"schemaVersion": 2, "manifests": []object{
			{"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": img.digest(), "size": len(img.manifest),
				"annotations": object{"io.containerd.image.name": "docker.io/library/web:1", "org.opencontainers.image.ref.name": "1"}},
			{"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": img.digest(), "size": len(img.manifest),
				"annotations": object{"org.opencontainers.image.ref.name": "x/web:2"}},
			{"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": img.digest(), "size": len(img.manifest),
				"annotations": object{"org.opencontainers.image.ref.name": "web"}},
		}}))}, {name: blobName(img.digest()), body: string(img.manifest)}}
	for digest, data := range img.blobs {
		layout = append(layout, file{name: blobName(digest), body: string(data)})
	}
	docker := []file{
		{name: "1/layer.tar", kind: tar.TypeSymlink, body: "../2/layer.tar"},
		{name: "2/layer.tar", body: string(layer)}, {name: "c.json", body: string(config)},
		{name: "manifest.json", body: `[{"Config": "c.json", "RepoTags": ["web:1", "x/web:2"], "Layers": ["1/layer.tar"]}]`},
	}
	for name, c := range map[string]struct {
		archive []byte
		want    string // an error
	}{
		"layout":          {tarOf(t, layout...), ""},
		"layout, gzip":    {gzipped(tarOf(t, layout...)), ""},
		"layout, zstd":    {zstded(tarOf(t, layout...)), ""},
		"docker":          {tarOf(t, docker...), ""},
		"docker, padded":  {append(gzipped(tarOf(t, docker...)), make([]byte, 700)...), ""},
		"empty":           {tarOf(t), "the archive has no images"},
		"cut off":         {tarOf(t, file{name: "large", body: strings.Repeat("x", 2000)})[:1000], "is cut off"},
		"garbage":         {[]byte(strings.Repeat("garbage!", 100)), "not an image archive"},
		"without a layer": {tarOf(t, docker[2:]...), "the archive lacks 1/layer.tar"},
		"damaged":         {tarOf(t, slices.Concat(docker[:1], []file{{name: "2/layer.tar", body: string(tarOf(t))}}, docker[2:])...), "is damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Options{})
			images, err := s.Load(t.Context(), bytes.NewReader(c.archive))
			s.background.Wait()
			if left, listErr := os.ReadDir(s.tmp); listErr != nil || len(left) != 0 {
				t.Errorf("left behind: %v, %v", left, listErr)
			}
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%v, want %q", err, c.want)
				}
				return
			}
			if err != nil || len(images) != 1 {
				t.Fatalf("%v, %v", images, err)
			}
			if strings.HasPrefix(name, "layout") &&
				!slices.Equal(images[0].Names, []string{"docker.io/library/web:1", "docker.io/library/web:latest", "docker.io/x/web:2"}) {
				t.Errorf("names %v", images[0].Names)
			}
			for _, ref := range []string{"web:1", "x/web:2", images[0].Digest} {
				found, err := s.Find(ref)
				if err != nil {
					t.Fatal(err)
				}
				if data, err := os.ReadFile(found.Layers[0] + "/a"); err != nil || string(data) != "one" {
					t.Errorf("%s: %q, %v", ref, data, err)
				}
			}
		})
	}
}

// TestLoadedThenPulled checks that the store distinguishes an image that was only loaded from one that a registry
// also has.
func TestLoadedThenPulled(t *testing.T) {
	img := simple(t, "one")
	h := newHub(t, nil)
	ref := h.push(t, "web", "latest", img)
	layout := []file{{name: "oci-layout", body: `{"imageLayoutVersion": "1.0.0"}`},
		{name: "index.json", body: string(encode(t, object{"schemaVersion": 2, "manifests": []object{
			{"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": img.digest(), "size": len(img.manifest),
				"annotations": object{"org.opencontainers.image.ref.name": ref}},
		}}))}, {name: blobName(img.digest()), body: string(img.manifest)}}
	for digest, data := range img.blobs {
		layout = append(layout, file{name: blobName(digest), body: string(data)})
	}
	s := open(t, Options{})
	if _, err := s.Load(t.Context(), bytes.NewReader(tarOf(t, layout...))); err != nil {
		t.Fatal(err)
	}
	if found, err := s.Find(ref); err != nil || !found.Loaded {
		t.Errorf("after the load: %+v, %v", found, err)
	}
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Fresh: true}, nil); err != nil {
		t.Fatal(err)
	}
	if found, err := s.Find(ref); err != nil || found.Loaded {
		t.Errorf("after the pull: %+v, %v", found, err)
	}
}
