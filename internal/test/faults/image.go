package faults

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// WriteImage writes an image with one static program in /bin, as docker save does. Each name
// gets a digest of its own.
func WriteImage(file, name, program string, volumes ...string) error {
	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	layer, err := tarOf(map[string][]byte{"bin/" + filepath.Base(program): content})
	if err != nil {
		return err
	}
	declared := seq.Map(volumes, func(path string) string { return fmt.Sprintf("%q: {}", path) })
	return writeArchive(file, name, layer, fmt.Sprintf(`"Env": ["PATH=/bin"], "Labels": {"name": %q}, "Volumes": {%s}`, name, strings.Join(declared, ", ")))
}

// writeArchive writes an image of one layer. settings are the members of its config, in JSON.
func writeArchive(file, name string, layer []byte, settings string) error {
	const config = `{"architecture": %q, "os": "linux", "config": {%s}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`
	archive, err := tarOf(map[string][]byte{
		"config.json":   fmt.Appendf(nil, config, runtime.GOARCH, settings, sha256.Sum256(layer)),
		"manifest.json": fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name),
		"layer.tar":     layer,
	})
	if err != nil {
		return err
	}
	return os.WriteFile(file, archive, 0o600)
}

func tarOf(files map[string][]byte) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, data := range files {
		if err := w.WriteHeader(&tar.Header{Name: name, Size: int64(len(data)), Mode: 0o755, Typeflag: tar.TypeReg}); err != nil {
			return nil, err
		}
		if _, err := w.Write(data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}
