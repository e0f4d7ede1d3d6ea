package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

// TestUsageOfLinux515 has the files of a kernel without memory.peak and the key "kernel".
func TestUsageOfLinux515(t *testing.T) {
	dir := t.TempDir()
	s := &Scope{version: V2, dirs: map[string]string{"": dir}}
	for _, current := range []string{"900", "500"} {
		for name, text := range map[string]string{"memory.current": current, "memory.stat": "anon 7\nkernel_stack 1\npagetables 2\nslab 4\n"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if u, _ := s.Usage(); u.MaxUsage != 900 || u.Kernel != 7 {
			t.Errorf("%+v", u)
		}
	}
}
