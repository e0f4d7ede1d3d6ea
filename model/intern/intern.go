// Package intern deduplicates the strings that nodes have in common, to save memory. Ten thousand nodes report the
// same hundred attributes, and every server stores all of them. Interning does not change a node's values.
//
// Maps are replaced rather than modified, because other code may hold references to them.
//
// Example:
//
//	node := *registered
//	intern.Node(&node)
package intern

import (
	"maps"
	"unique"

	"github.com/steppe-project/steppe/model"
)

// Node replaces n's attributes and meta by equal maps of shared strings.
func Node(n *model.Node) {
	n.Attributes, n.Meta = shared(n.Attributes), shared(n.Meta)
	n.Datacenter = canonical(n.Datacenter)
	n.NodePool = canonical(n.NodePool)
	n.NodeClass = canonical(n.NodeClass)
	n.ComputedClass = canonical(n.ComputedClass)
}

// Like interns a node's strings as Node does, given a similar node, other, such as its previous registration. Maps that are
// equal in both nodes are shared.
func Like(n, other *model.Node) {
	n.Attributes, n.Meta = same(n.Attributes, other.Attributes), same(n.Meta, other.Meta)
}

func same(m, other map[string]string) map[string]string {
	if (m == nil) == (other == nil) && maps.Equal(m, other) {
		return other
	}
	return shared(m)
}

func shared(m map[string]string) map[string]string {
	if m == nil {
		return nil
	}
	out := make(map[string]string, len(m))
	for k, v := range m {
		out[canonical(k)] = canonical(v)
	}
	return out
}

// canonical returns the shared copy of a string. The runtime frees it when it is no longer referenced.
func canonical(s string) string { return unique.Make(s).Value() }
