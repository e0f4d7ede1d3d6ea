package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// softLimit is how cgroup v1 reserves memory: under pressure, groups above their soft limit are reclaimed first.
const softLimit = "memory.soft_limit_in_bytes"

// memoryLow is how cgroup v2 does it: a group is reclaimed last while it uses no more than that.
const memoryLow = "memory.low"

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

// ShareReservations gives each slice the sum of the reservations below it, because cgroup v2 protects a group's memory only as far as
// it protects that of every ancestor. More than the sum would protect the excess of greedy tasks too, since systemd mounts the tree with
// memory_recursiveprot. Call it regularly: tasks come and go, and systemd resets a slice whenever it takes that for a unit of its own.
func (t *Tree) ShareReservations() error {
	if t.version != V2 {
		return nil
	}
	parent := filepath.Join(t.root, parentV2)
	return errors.Join(sumReservations(filepath.Join(parent, shareSlice)), sumReservations(filepath.Join(parent, reserveSlice)), sumReservations(parent))
}

func sumReservations(dir string) error {
	var sum int64
	children, _ := os.ReadDir(dir) // a slice is made with its first task
	for _, child := range children {
		if child.IsDir() {
			sum += max(0, readNumber(filepath.Join(dir, child.Name()), memoryLow))
		}
	}
	if !exists(dir, memoryLow) || readNumber(dir, memoryLow) == sum {
		return nil
	}
	return set(dir, memoryLow, strconv.FormatInt(sum, 10))
}
