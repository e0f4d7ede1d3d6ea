// Package sets tracks which variables and Kubernetes objects belong to each set: the objects that one `steppe apply` manages
// together. Jobs and network policies are not listed here, because each records its own set.
package sets

import (
	"maps"
	"strings"
)

// Lists is the path prefix of the variables that list the objects managed by each `steppe apply` set. Each has one item,
// NAMESPACE/PATH, per object.
const Lists = "steppe/sets/"

// Projects is the path prefix of the variables that record a namespace's Compose projects. Each is named after its project's prefix.
const Projects = "steppe/projects/"

// ProjectDomain follows a Compose project's prefix in the first search domain of its jobs.
const ProjectDomain = "_default"

// IsRecord reports whether a variable is one that `steppe apply` keeps for itself.
func IsRecord(path string) bool {
	return strings.HasPrefix(path, Lists) || strings.HasPrefix(path, Projects)
}

// Change adds objects to and removes objects from the list that one `steppe apply` manages. It is a delta rather than a full
// list, so concurrent changes do not overwrite each other.
type Change struct {
	Namespace, Name string
	Add, Remove     []string
}

// Apply returns the items of a list after the change.
func (c *Change) Apply(items map[string]string) map[string]string {
	next := map[string]string{}
	maps.Copy(next, items)
	for _, key := range c.Add {
		next[key] = "variable"
	}
	for _, key := range c.Remove {
		delete(next, key)
	}
	return next
}
