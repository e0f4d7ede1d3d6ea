package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/subpath"
)

// Version of the control group hierarchy.
type Version int

// The cgroup versions. A machine with a hybrid hierarchy counts as V1, because its controllers are in the v1 hierarchy.
const (
	None Version = iota
	V1
	V2
)

// String is the form used in fingerprint attributes.
func (v Version) String() string { return [...]string{"none", "v1", "v2"}[v] }

// These names are hard-coded in existing third-party drivers.
const (
	parentV1     = "nomad"
	parentV2     = "nomad.slice"
	shareSlice   = "share.slice"
	reserveSlice = "reserve.slice"
	scopeSuffix  = ".scope"
)

// controllersV1 are the controllers that even tasks without limits join: the freezer to find and kill their
// processes, and the others for accounting. Joining all costs 0.3 ms.
var controllersV1 = []string{"freezer", "cpu", "cpuacct", "memory", "pids"}

// controllersV2 are enabled one by one, because a write that names several fails entirely if the kernel lacks one.
var controllersV2 = []string{"cpuset", "cpu", "io", "memory", "pids"}

// Tree is the control group file system of this machine.
type Tree struct {
	root    string
	version Version
	// reason explains why version is None.
	reason string
	enable sync.Once // v2: enables the parents' controllers, once per process
	keeps  func() bool
}

// mountPoint is where every distribution mounts control groups.
const mountPoint = "/sys/fs/cgroup"

// Detect returns the machine's cgroup tree. Its version is None if this process cannot use cgroups.
func Detect() *Tree {
	var fs unix.Statfs_t
	if err := unix.Statfs(mountPoint, &fs); err != nil {
		return &Tree{reason: "no control groups are mounted: " + err.Error()}
	}
	version := V1
	if fs.Type == unix.CGROUP2_SUPER_MAGIC {
		version = V2
	}
	return At(mountPoint, version)
}

// At is like Detect, for a cgroup tree that is mounted at another path. It is for tests and unusual mounts.
func At(root string, version Version) *Tree {
	t := &Tree{root: root, version: version}
	parent := filepath.Join(root, "freezer", parentV1)
	if version == V2 {
		parent = filepath.Join(root, parentV2, shareSlice)
	}
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return &Tree{reason: "control groups may not be used: " + err.Error()}
	}
	if unix.Access(parent, unix.W_OK) != nil {
		return &Tree{reason: "control groups may not be used: no write permission in " + parent}
	}
	t.keeps = sync.OnceValue(t.probeReservation)
	return t
}

// Version of the tree; None when tasks can have no control groups.
func (t *Tree) Version() Version { return t.version }

// Reason explains why the version is None.
func (t *Tree) Reason() string { return t.reason }

// enableControllers enables the controllers for the children of each parent cgroup. It skips those that the kernel
// lacks.
func (t *Tree) enableControllers() {
	for _, dir := range []string{"", parentV2, parentV2 + "/" + shareSlice, parentV2 + "/" + reserveSlice} {
		full := filepath.Join(t.root, dir)
		if os.MkdirAll(full, 0o755) != nil {
			continue
		}
		for _, c := range controllersV2 {
			_ = os.WriteFile(filepath.Join(full, "cgroup.subtree_control"), []byte("+"+c), 0o644)
		}
	}
}

// Label names the task that a scope belongs to.
type Label struct {
	AllocID, Task string
	PIDs          []int
}

// List returns every task that has a live process in a cgroup of this tree, whoever started it. It splits cgroup names at the
// first dot, because a task name may contain dots but an allocation id cannot.
func (t *Tree) List() ([]Label, error) {
	var parents []string
	switch t.version {
	case None:
		return nil, nil
	case V1:
		parents = []string{filepath.Join(t.root, "freezer", parentV1)}
	case V2:
		parents = []string{filepath.Join(t.root, parentV2, shareSlice), filepath.Join(t.root, parentV2, reserveSlice)}
	}
	var all []Label
	for _, parent := range parents {
		entries, err := os.ReadDir(parent)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("list control groups: %w", err)
		}
		for _, e := range entries {
			alloc, task, ok := strings.Cut(strings.TrimSuffix(e.Name(), scopeSuffix), ".")
			if !e.IsDir() || !ok {
				continue
			}
			if pids := readPIDs(filepath.Join(parent, e.Name())); len(pids) > 0 {
				all = append(all, Label{AllocID: alloc, Task: task, PIDs: pids})
			}
		}
	}
	return slices.Clip(all), nil
}

// Resolve returns the cgroup.procs file for a cgroup path from a job. The path is either absolute in the file
// system, or relative to the controller's root (v1) or the tree's root (v2, controller "").
func (t *Tree) Resolve(controller, path string) string {
	root := filepath.Join(t.root, controller)
	if !subpath.Within(filepath.Clean(path), t.root) {
		path = filepath.Join(root, path)
	}
	return filepath.Join(path, "cgroup.procs")
}

// Controller names the v1 controller whose tree a file is in, "" if none.
func (t *Tree) Controller(file string) string {
	rel, err := filepath.Rel(t.root, file)
	if err != nil {
		return ""
	}
	first, _, _ := strings.Cut(rel, "/")
	return first
}

// Has reports whether the kernel offers a file of a v1 controller.
func (t *Tree) Has(controller, file string) bool {
	_, err := os.Stat(filepath.Join(t.root, controller, file))
	return err == nil
}
