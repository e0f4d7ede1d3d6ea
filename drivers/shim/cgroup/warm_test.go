package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWarmerJoinsOnlyTheGroupThatItIsIn(t *testing.T) {
	root := t.TempDir()
	for dir, members := range map[string]string{"agent.service": "7\n42\n", "other": "420\n", "freezer/agent": "42\n"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, dir, "cgroup.procs"), []byte(members), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for groups, want := range map[string]string{
		"0::/agent.service\n":                    filepath.Join(root, "agent.service"),
		"3:cpu:/other\n2:freezer:/agent\n0::/\n": filepath.Join(root, "freezer/agent"),
		"0::/other\n":                            "",
		"0::/missing\n":                          "",
		"":                                       "",
	} {
		if got := ownGroup(root, groups, 42); got != want {
			t.Errorf("%q: got %q, want %q", groups, got, want)
		}
	}
}
