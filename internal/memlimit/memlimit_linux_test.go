package memlimit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLowestLimit(t *testing.T) {
	mount := t.TempDir()
	for name, text := range map[string]string{"a/memory.max": "500\n", "a/b/memory.max": "max\n", "memory/memory.limit_in_bytes": "300\n"} {
		file := filepath.Join(mount, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for groups, want := range map[string]uint64{"0::/a/b\n": 500, "0::/c\n": 1000, "3:cpu:/a\n2:memory:/x\n": 300, "": 1000, topGroups: 300} {
		if got := lowestLimit(mount, groups, 1000); got != want {
			t.Errorf("%q: got %d, want %d", groups, got, want)
		}
	}
}
