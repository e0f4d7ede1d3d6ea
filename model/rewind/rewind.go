// Package rewind describes what restoring a snapshot does to a running cluster.
package rewind

// The effects of a restore on one thing.
const (
	Remove = "remove"     // it was made after the snapshot
	Revert = "revert"     // it has changed since
	Revive = "bring back" // the cluster does not have it
	Keep   = "keep"       // it stays as it is now, although the snapshot differs
)

// MaxListed bounds the changes of one effect and kind that a Plan lists.
const MaxListed = 200

// Plan lists what a restore changes, and what it leaves alone on purpose.
type Plan struct {
	// SavedAt is when the snapshot was made, in Unix nanoseconds.
	SavedAt int64
	// Foreign is set for a snapshot of another cluster.
	Foreign bool
	Changes []Change `json:",omitempty"`
	// Unlisted counts the further changes by effect and kind, such as "remove job".
	Unlisted map[string]int `json:",omitempty"`
}

// Change is the effect of a restore on one thing.
type Change struct {
	Effect string
	Kind   string
	// Name begins with the namespace, if the thing has one.
	Name string
	Note string `json:",omitempty"`
}
