// Package sets has the lists of the variables and Kubernetes objects that belong to each set of steppe apply. Jobs and
// network policies name their set themselves.
package sets

import "maps"

// Lists is the path prefix of the variables that hold the lists. A list has an item NAMESPACE/PATH for each member.
const Lists = "steppe/sets/"

// Change adds and removes members. It names no others, so concurrent changes do not undo each other.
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
