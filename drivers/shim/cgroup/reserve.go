package cgroup

import (
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// softLimit is how cgroup v1 reserves memory: under pressure, groups above their soft limit are reclaimed first.
const softLimit = "memory.soft_limit_in_bytes"

// KeepsMemory reports whether the kernel honors memory reservations, which protect the memory of a task that has a
// higher memory_max. Some v1 kernels accept the setting but ignore it, so it is written and read back, once per
// Tree.
func (t *Tree) KeepsMemory() bool { return t.keeps != nil && t.keeps() }

func (t *Tree) probeReservation() bool {
	if t.version == V2 {
		return true
	}
	parent := filepath.Join(t.root, "memory", parentV1)
	_ = os.Mkdir(parent, 0o755) // error ignored: a real failure makes the next call fail too
	dir, err := os.MkdirTemp(parent, "probe-")
	if err != nil {
		return false
	}
	defer unix.Rmdir(dir)
	const want = 32 << 20
	if err := os.WriteFile(filepath.Join(dir, softLimit), []byte(strconv.Itoa(want)), 0o644); err != nil {
		return false
	}
	return readNumber(dir, softLimit) == want
}
