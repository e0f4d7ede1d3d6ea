package state

import (
	"iter"

	"github.com/steppe-project/steppe/model/apps"
)

// TableApps holds the records of apps.
const TableApps Table = "apps"

var appSchema = declare(namespaced(TableApps, 94, appKey).called("app").counted())

func appKey(d *apps.Definition) (namespace, name string) { return d.Namespace, d.Name }

// App returns the stored record of an app, or nil.
func (s *Snapshot) App(namespace, name string) *apps.Definition {
	return appSchema.getIn(s, namespace, name)
}

// Apps yields the stored records by namespace and name.
func (s *Snapshot) Apps(r Range) iter.Seq[*apps.Definition] {
	return scanNamespaced(appSchema.tree(s, byKey), appKey, r)
}
