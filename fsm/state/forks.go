package state

import (
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// ForkNamespaces yields the namespaces of forks, each with the name of its app's namespace, unless that has been deleted.
func (s *Snapshot) ForkNamespaces(yield func(ns *tenancy.Namespace, parent string) bool) {
	for ns := range s.Namespaces(Range{Prefix: repos.ForkPrefix}) {
		if parent, _, isFork := strings.Cut(repos.OwnerOf(ns), "/"); isFork && repos.IsForkOf(ns, s.Namespace(parent)) && !yield(ns, parent) {
			return
		}
	}
}

// Forks returns the forks of an app, or with "" those of all apps in the namespace, which may be model.AllNamespaces.
func (s *Snapshot) Forks(namespace, app string) (list []*repos.Fork) {
	for ns, parent := range s.ForkNamespaces {
		if namespace != parent && namespace != model.AllNamespaces {
			continue
		}
		if f := repos.ForkOf(ns); app == "" || app == f.App {
			list = append(list, f)
		}
	}
	return list
}
