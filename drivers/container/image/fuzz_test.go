package image

import (
	"archive/tar"
	"bytes"
	"testing"
)

// FuzzLoad changes the documents of an archive of images, in Docker's form and as an OCI layout.
func FuzzLoad(f *testing.F) {
	layer := tarOf(f, file{name: "a", body: "one"})
	config := string(encode(f, object{
		"os": "linux", "architecture": runnable()[0].arch, "config": object{"Env": []string{"A=1"}, "ExposedPorts": object{"80/tcp": object{}}},
		"rootfs": object{"type": "layers", "diff_ids": []string{digestOf(layer)}},
	}))
	f.Add(`[{"Config": "c.json", "RepoTags": ["web:1"], "Layers": ["1/layer.tar"]}]`, config, "../2/layer.tar", false)
	f.Add(`{"schemaVersion": 2, "config": {"digest": "CONFIG"}, "layers": [{"mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": "`+
		digestOf(layer)+`"}]}`, config, "web:1", true)
	f.Fuzz(func(t *testing.T, manifest, config, name string, isLayout bool) {
		files := []file{{name: "manifest.json", body: manifest}, {name: "c.json", body: config}, {name: "2/layer.tar", body: string(layer)}}
		if !isLayout && !bytes.ContainsRune([]byte(name), 0) {
			files = append(files, file{name: "1/layer.tar", kind: tar.TypeSymlink, body: name})
		}
		if isLayout {
			files = layoutOf(t, manifest, config, name, layer)
		}
		images, err := open(t, Options{}).Load(t.Context(), bytes.NewReader(tarOf(t, files...)))
		if err == nil && len(images) == 0 {
			t.Error("neither an image nor an error")
		}
	})
}

// layoutOf builds an OCI layout with correct digests, so that the documents get parsed. CONFIG is a placeholder
// for the config's digest.
func layoutOf(t *testing.T, manifest, config, name string, layer []byte) []file {
	document := bytes.ReplaceAll([]byte(manifest), []byte("CONFIG"), []byte(digestOf([]byte(config))))
	index := encode(t, object{"schemaVersion": 2, "manifests": []object{{
		"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": digestOf(document), "size": len(document),
		"annotations": object{"io.containerd.image.name": name},
	}}})
	files := []file{{name: "oci-layout", body: `{"imageLayoutVersion": "1.0.0"}`}, {name: "index.json", body: string(index)}}
	for _, blob := range [][]byte{document, []byte(config), layer} {
		files = append(files, file{name: blobName(digestOf(blob)), body: string(blob)})
	}
	return files
}
