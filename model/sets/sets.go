// Package sets tracks which variables and Kubernetes objects belong to each set: the objects that one `steppe apply` manages
// together. Jobs and network policies are not listed here, because each records its own set.
package sets

import (
	"maps"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Lists is the path prefix of the variables that list the objects managed by each `steppe apply` set. Each has one item,
// NAMESPACE/PATH, per object.
const Lists = "steppe/sets/"

// Projects is the path prefix of the variables that record a namespace's Compose projects. Each is named after its project's prefix.
const Projects = "steppe/projects/"

// Origin says where a project was last applied from. Repository is known only for a deploy from a git checkout.
type Origin struct{ Host, Directory, Repository string }

// OriginOf reads the items of a project's record.
func OriginOf(items map[string]string) Origin {
	return Origin{Host: items["host"], Directory: items["directory"], Repository: items["repository"]}
}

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

// Guess describes files whose set is only named after their directory. Other directories may have that name too.
type Guess struct {
	Namespace, Name string
	// Jobs are those of the files, also the unchanged ones, and Mentioned has the namespaces of all that the files describe.
	Jobs      []model.NamespacedID
	Mentioned []string
	// SharesObjects is set if the set's list has one of the files' variables or Kubernetes objects.
	SharesObjects bool
}

// Label returns what the jobs of a set have in their meta. It has the namespace, so that a directory is another set in each.
func Label(namespace, set string) string {
	return strings.TrimPrefix(namespace+"/"+set, model.DefaultNamespace+"/")
}
