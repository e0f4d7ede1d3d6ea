package builder

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/engine/build/buildpack"
	"github.com/steppe-project/steppe/model/builds"
)

func succeed(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func layerWith(t *testing.T, text string) blob {
	var data bytes.Buffer
	archive := tar.NewWriter(&data)
	succeed(t, archive.WriteHeader(&tar.Header{Name: "workspace/file", Size: int64(len(text))}))
	_, err := archive.Write([]byte(text))
	succeed(t, err, archive.Close())
	sum := sha256.New()
	sum.Write(data.Bytes())
	l := blob{Digest: hashOf(sum), DiffID: hashOf(sum), file: filepath.Join(t.TempDir(), "layer")}
	succeed(t, os.WriteFile(l.file, data.Bytes(), 0o600))
	return l
}

// The project's code runs in the container that writes the layout, so nothing in it is trusted.
func TestExportIsChecked(t *testing.T) {
	const secret = "0123456789abcdefghij"
	base, other := layerWith(t, "base"), layerWith(t, "another team's")
	for want, c := range map[string]struct {
		text, label string
		diffID      v1.Hash
		replace     func(file string) error
		noBase      bool
	}{
		"":                            {},
		"the secret TOKEN":            {text: strings.Repeat("x", searchBytes-5) + secret},
		"in the label":                {label: secret},
		"another diff ID":             {diffID: other.DiffID},
		"another digest":              {replace: func(file string) error { return os.Link(other.file, file) }},
		"escapes":                     {replace: func(file string) error { return os.Symlink(other.file, file) }},
		"is not a file":               {replace: func(file string) error { return unix.Mkfifo(file, 0o600) }},
		"the layers of the run image": {noBase: true},
	} {
		b := &build{scratch: t.TempDir(), Setup: Setup{Build: &builds.Build{}}}
		b.input.Variables = []builds.Variable{{Name: "TOKEN", Value: secret, Secret: true}}
		layers := []blob{base, layerWith(t, c.text)}
		if c.diffID.Hex != "" {
			layers[1].DiffID = c.diffID
		} else if c.noBase {
			layers[0] = other
		}
		changes := t.TempDir()
		layout := filepath.Join(changes, buildpack.OutputDir)
		written, err := b.writeImage(v1.ConfigFile{Config: v1.Config{Labels: map[string]string{"a": c.label}}}, layers)
		succeed(t, err)
		succeed(t, writeLayout(layout, written, layers[:1]))
		if c.replace != nil {
			file := blobPath(layout, layers[1].Digest)
			succeed(t, os.Remove(file), c.replace(file))
		}
		_, got, err := b.readLayout(t.Context(), changes, []blob{base}, t.TempDir())
		isWhole := err == nil && len(got) == 2 && got[1].Digest == layers[1].Digest
		if want == "" && !isWhole || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, %v; want %q", got, err, want)
		}
	}
}
