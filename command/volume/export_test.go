package volume

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestACutExportNeverLooksWhole(t *testing.T) {
	var whole bytes.Buffer
	w := tar.NewWriter(&whole)
	for _, size := range []int{0, 512, 700, 0} {
		_ = w.WriteHeader(&tar.Header{Name: "file", Size: int64(size), PAXRecords: map[string]string{"comment": "a second header"}})
		_, _ = w.Write(bytes.Repeat([]byte("x"), size))
	}
	_ = w.Close()
	for size := 0; size <= whole.Len(); size += 64 {
		var out bytes.Buffer
		err := copyArchive(&out, bytes.NewReader(whole.Bytes()[:size]))
		if size == whole.Len() {
			if err != nil || !bytes.Equal(out.Bytes(), whole.Bytes()) {
				t.Errorf("the whole archive: %v", err)
			}
			break
		}
		// Like GNU tar, this reader takes an archive without its end mark.
		r := tar.NewReader(&out)
		var seen error
		for seen == nil {
			_, seen = r.Next()
		}
		if err == nil || !errors.Is(seen, io.ErrUnexpectedEOF) {
			t.Errorf("cut after %d bytes: the copy ends with %v, and its reader with %v", size, err, seen)
		}
	}
}

func TestAFailedExportKeepsTheOldFile(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "volume.tar.gz")
	if err := os.WriteFile(name, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := writeArchiveFile(name, func(w io.Writer) error {
		_, _ = w.Write([]byte("new"))
		return io.ErrUnexpectedEOF
	})
	data, _ := os.ReadFile(name)
	if files, _ := os.ReadDir(dir); err == nil || string(data) != "old" || len(files) != 1 {
		t.Errorf("got %v, %q, %v", err, data, files)
	}
}
