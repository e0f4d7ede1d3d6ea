// Package version says what this binary is.
package version

import "runtime"

// Compat is the version of the API and job language that clients and
// constraints on ${attr.nomad.version} may count on.
const Compat = "1.11.0"

// packaging/compile.sh sets Commit and Date with -ldflags -X, and for a release candidate also Number.
var (
	// Number is the semantic version of this source tree.
	Number = "0.5.0"
	Commit = "unknown"
	Date   = "unknown"
)

// Short returns the version number with the commit, as shown in gossip tags and lists.
func Short() string { return Number + "+" + Commit }

// Full is the text of `steppe version`.
func Full() string {
	return "Steppe v" + Number + "\nCommit " + Commit + "\nBuilt " + Date + " with " + runtime.Version() +
		"\nCompatible with the Nomad API " + Compat
}
