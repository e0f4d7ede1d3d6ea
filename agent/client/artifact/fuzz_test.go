package artifact

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/drivers/storage/untar"
)

// unpackConfined unpacks data with small limits, and checks that these hold and that nothing lands beside the tree.
func unpackConfined(t *testing.T, data []byte, format string) {
	const maxBytes = 1 << 20
	top := t.TempDir()
	dir := filepath.Join(top, "tree")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	root, err := untar.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	u := unpacker{root, &budget{limit: maxBytes}, &budget{limit: 20}}
	_ = u.archive(io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), format, &tar.Header{Typeflag: tar.TypeReg, Name: "file"})
	if beside, _ := os.ReadDir(top); len(beside) != 1 {
		t.Errorf("beside the tree: %v", beside)
	}
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && (info.Size() > maxBytes || info.Mode()&(fs.ModeSetuid|fs.ModeSetgid|fs.ModeDevice) != 0) {
			t.Errorf("%s has %d bytes and mode %s", path, info.Size(), info.Mode())
		}
		return nil
	})
}

// FuzzArchive changes the bytes of archives, and the names and links of well-formed ones.
func FuzzArchive(f *testing.F) {
	compressed := tgz("v1/bin/x", "v1/y->bin/x")
	reader, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		f.Fatal(err)
	}
	plain, _ := io.ReadAll(reader)
	f.Add(compressed, "tgz")
	f.Add(plain, "tar")
	f.Add(zipped(`d\x`, []byte("hi")), "zip")
	f.Add([]byte("\x28\xb5\x2f\xfd\x00\x58\x11\x00\x00hi"), "zst")
	f.Add([]byte("a/b l->a l/../c m->l/.. m/x"), "names")
	f.Fuzz(func(t *testing.T, data []byte, format string) {
		switch {
		case format == "names" && !bytes.ContainsRune(data, 0):
			unpackConfined(t, tgz(strings.Fields(string(data))...), "tgz")
		case slices.Contains(formats, format):
			unpackConfined(t, data, format)
		}
	})
}
