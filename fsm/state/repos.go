package state

import (
	"iter"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/repos"
)

// TableSources holds the git repositories of apps.
const TableSources Table = "git_sources"

var sourceSchema = declare(namespaced(TableSources, 86, sourceKey))

func sourceKey(s *repos.Source) (namespace, app string) { return s.Namespace, s.App }

// Source returns an app's repository, or nil. It is never a watch of files, although a job may have the name of one.
func (s *Snapshot) Source(namespace, app string) *repos.Source {
	if found := s.SourceOrWatch(namespace, app); found != nil && found.Files == nil {
		return found
	}
	return nil
}

// SourceOrWatch returns an app's repository, a watch of files, or nil.
func (s *Snapshot) SourceOrWatch(namespace, name string) *repos.Source {
	return sourceSchema.getIn(s, namespace, name)
}

// Sources yields repositories by namespace and app.
func (s *Snapshot) Sources(r Range) iter.Seq[*repos.Source] {
	return scanNamespaced(sourceSchema.tree(s, byKey), sourceKey, r)
}

// Watches yields those of Sources that are watches of files.
func (s *Snapshot) Watches(r Range) iter.Seq[*repos.Source] {
	return seq.Filter(s.Sources(r), func(source *repos.Source) bool { return source.Files != nil })
}
