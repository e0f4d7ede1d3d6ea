package tenancy

import "github.com/steppe-project/steppe/model"

// HasExceptions reports whether an administrator has opened anything for the namespace.
func (n *Namespace) HasExceptions() bool {
	return n.Open || n.ReachesAll || n.CloudMetadata || len(n.PublicNames) > 0
}

// WithoutExceptions returns a copy for which nothing is opened.
func (n Namespace) WithoutExceptions() *Namespace {
	n.Open, n.ReachesAll, n.CloudMetadata, n.PublicNames = false, false, false, nil
	return &n
}

// Upgraded returns a copy of a namespace of 0.5.0 or earlier, with the openness that it had there as its settings.
// Only the default one keeps the metadata addresses.
func (n Namespace) Upgraded() *Namespace {
	n.Open, n.CloudMetadata = !n.Closed, n.Name == model.DefaultNamespace
	return &n
}
