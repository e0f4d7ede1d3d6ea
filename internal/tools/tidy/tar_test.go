package tidy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tarReaders are the files that may read a tar archive, each with what it does.
var tarReaders = map[string]string{
	"drivers/storage/untar/untar.go":        "the extractor",
	"agent/consensus/archive.go":            "reads the members of a snapshot, whose names are fixed",
	"command/operator/inspect.go":           "reads the members of a snapshot, whose names are fixed",
	"command/binaries/file.go":              "copies one member into a temporary file",
	"command/volume/export.go":              "checks that a stream is whole",
	"drivers/container/image/repack.go":     "copies one archive into another",
	"drivers/container/image/archive.go":    "stores the members of a saved image under names of its own",
	"engine/build/builder/secrets_linux.go": "searches a layer for secrets, and writes nothing",
	"engine/export/rootfs.go":               "copies the layers of an image into one archive",
}

// Each further extractor would need its own guards against names and links that lead outside.
func TestOneTarExtractor(t *testing.T) {
	for _, path := range goFiles(t) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		name, _ := filepath.Rel(root, path)
		if strings.Contains(string(text), "tar.NewReader(") && tarReaders[name] == "" && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s reads a tar archive itself: use drivers/storage/untar", name)
		}
	}
}
