package cgroup

import (
	"path/filepath"
	"slices"
	"strings"
)

// The containers of another runtime are not in their tasks' scopes, but below a cgroup for each pod.
const (
	podPrefix = "~pod-"
	podSlice  = "steppepods"
)

// PodParent returns the cgroup of an allocation's pod, as a runtime wants it: a path, or a slice if systemd manages its cgroups.
func (t *Tree) PodParent(allocID, key string, systemd bool) string {
	if systemd { // a dash in a slice's name separates it from its parent
		return podSlice + "-" + strings.ReplaceAll(allocID, "-", "") + "_" + key + ".slice"
	}
	return t.Scope(allocID, podPrefix+key, false).Path()
}

// Pods returns the directories through which an allocation's running pods can be frozen.
func (t *Tree) Pods(allocID string) []string {
	root := t.root
	switch t.version {
	case None:
		return nil
	case V1:
		root = filepath.Join(root, "freezer")
	}
	own, _ := filepath.Glob(filepath.Join(root, t.PodParent(allocID, "*", false))) // Glob fails only for an invalid pattern
	units, _ := filepath.Glob(filepath.Join(root, podSlice+".slice", t.PodParent(allocID, "*", true)))
	return slices.DeleteFunc(slices.Concat(own, units), func(dir string) bool { return len(readPIDs(dir)) == 0 })
}
