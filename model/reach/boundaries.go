package reach

import (
	"iter"
	"slices"

	"github.com/steppe-project/steppe/model/tenancy"
)

//go:generate go tool msgp -file boundaries.go -o codec_gen.go -tests=false -io=false

// Boundaries lists the exceptions that administrators have written. Each list has sorted names of namespaces.
// Nil stands for a cluster whose upgrade is not finished, in which only written policies restrict anything.
type Boundaries struct {
	// Enforced is set while the cluster's network is on. Without it, a node cannot tell the callers on other nodes apart.
	Enforced bool `msg:",omitempty"`
	// Open namespaces admit all others, and those of ReachAll are admitted by all.
	Open     []string `msg:",omitempty"`
	ReachAll []string `msg:",omitempty"`
	// Metadata has the namespaces whose containers reach the clouds' metadata addresses.
	Metadata []string `msg:",omitempty"`
	// Domains has the namespaces whose name is a top-level domain too. Only the catalogue sets it.
	Domains []Domain `msg:",omitempty"`
}

// Domain is a namespace that has taken the short names below a top-level domain, except those in Public.
type Domain struct {
	Namespace string
	Public    []string `msg:",omitempty"`
}

// BoundariesOf collects the exceptions of namespaces that are sorted by name.
func BoundariesOf(namespaces iter.Seq[*tenancy.Namespace], enforced bool) *Boundaries {
	b := &Boundaries{Enforced: enforced}
	for n := range namespaces {
		if n.Open {
			b.Open = append(b.Open, n.Name)
		}
		if n.ReachesAll {
			b.ReachAll = append(b.ReachAll, n.Name)
		}
		if n.CloudMetadata {
			b.Metadata = append(b.Metadata, n.Name)
		}
	}
	return b
}

// Closes reports whether nodes keep namespaces and projects apart.
func (b *Boundaries) Closes() bool { return b != nil && b.Enforced }

// IsOpen reports whether an administrator has opened a namespace.
func (b *Boundaries) IsOpen(namespace string) bool {
	if b == nil {
		return true
	}
	_, found := slices.BinarySearch(b.Open, namespace)
	return found
}
