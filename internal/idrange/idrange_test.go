package idrange

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEachNamespaceKeepsItsOwnRange(t *testing.T) {
	dir, etc := t.TempDir(), t.TempDir()
	owners := map[int]string{}
	for round := range 2 {
		for i := range 300 { // enough for several names to prefer the same range
			name := fmt.Sprint("team-", i)
			start, err := claim(dir, etc, name)
			if err != nil || Start(start+Size-1) != start || start == 0 {
				t.Fatalf("%s: %d, %v", name, start, err)
			}
			if want := []string{"", name}[round]; owners[start] != want {
				t.Fatalf("%s got the range of %q, want %q", name, owners[start], want)
			}
			owners[start] = name
		}
	}
}

func TestRangesAvoidTheMachinesIDs(t *testing.T) {
	usual, err := claim(t.TempDir(), t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	with := func(file, line string) (int, error) {
		etc := t.TempDir()
		if err := os.WriteFile(filepath.Join(etc, file), []byte("# odd\n\n"+line+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return claim(t.TempDir(), etc, "a")
	}
	for file, line := range map[string]string{
		"passwd": fmt.Sprintf("u:x:%d:100::/:/bin/sh", usual+Size-1), "group": fmt.Sprintf("g:x:%d:", usual),
		"subuid": fmt.Sprintf("u:%d:11", usual-10), "subgid": fmt.Sprintf("u:%d:1", usual+5),
	} {
		if start, err := with(file, line); err != nil || start == usual {
			t.Errorf("%s has %s: got %d, %v", file, line, start, err)
		}
	}
	if _, err := with("subuid", "u:100000:4000000000"); err == nil || !strings.Contains(err.Error(), "/etc/subuid") {
		t.Errorf("all IDs are delegated: %v", err)
	}
}
