// Package topdomain says whether the name of a namespace is a top-level domain too, so that NAME.NAMESPACE could mean two things.
package topdomain

import (
	"slices"
	"strings"

	"golang.org/x/net/publicsuffix"
)

var (
	// private are the top-level domains that sites use for themselves.
	private = []string{"corp", "example", "home", "internal", "intranet", "lan", "local", "localdomain", "private", "test"}
	// common are those without which few programs would work.
	common = []string{"com", "edu", "gov", "io", "net", "org"}
)

// InUse reports whether a lower-case label is a top-level domain.
func InUse(label string) bool {
	suffix, icann := publicsuffix.PublicSuffix("a." + label)
	return icann || suffix != label || slices.Contains(private, label)
}

// IsCommon reports whether a lower-case label is a top-level domain that no namespace takes over.
func IsCommon(label string) bool { return slices.Contains(common, label) }

// IsTakenBy reports whether the short names below a top-level domain belong to the cluster while a namespace has this name.
func IsTakenBy(namespace string) bool {
	label := strings.ToLower(namespace)
	return InUse(label) && !IsCommon(label)
}
