// Package rewind describes what restoring a snapshot does to a running cluster.
package rewind

// The effects that a restore can have on an object.
const (
	Remove = "remove"     // the object was created after the snapshot
	Revert = "revert"     // the object has changed since the snapshot
	Revive = "bring back" // the object exists only in the snapshot
	Keep   = "keep"       // the object stays as it is, although the snapshot differs
)

// MaxListed limits how many changes a Plan lists in each category, such as "remove job".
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
	// Reused names the snapshot's namespaces that the restore merges with a later one of their name. The tokens of such a
	// namespace then read the data, trash, logs and backups of both.
	Reused []string `json:",omitempty"`
	// Opened describes the guarded addresses that more people could reach after the restore.
	Opened []string `json:",omitempty"`
}

// Change is the effect of a restore on one object.
type Change struct {
	Effect string
	Kind   string
	// Name is prefixed with the namespace, if the object has one.
	Name string
	Note string `json:",omitempty"`
}
