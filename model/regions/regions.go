// Package regions describes what federated regions take from each other: copies of namespaces and of access control, and the
// instances to which a service fails over.
package regions

import "time"

//go:generate go tool msgp -file regions.go -o codec_gen.go -tests=false -io=false

// StaleAfter is the age at which copies raise an alert.
const StaleAfter = 2 * time.Minute

// Record is a region's row in its own state. It exists once the region has followed another one, or was restored.
type Record struct {
	// Replication is nil if the region has never followed another one.
	Replication *Replication `msg:",omitempty"`
	Restores    Restores
}

// Restores has the indexes of a region's last restores, by which its followers tell a loss from a deletion.
type Restores struct {
	// Last is that of any snapshot. Foreign is that of another cluster's, which also replaces access control.
	Last, Foreign uint64
}

// Lineage identifies the state of an authoritative region. Within one lineage, whatever is gone was deleted on purpose.
type Lineage struct {
	ClusterID string
	Restores  Restores
}

// Replication says which region this one copies from, and how far it has come.
type Replication struct {
	// Source is the authoritative region, or "" after copying was turned off.
	Source string
	// Lineage and Index are those of the state that was last copied.
	Lineage Lineage `json:"-"`
	Index   uint64  `json:"-"`
	// CheckedAt is when the copies were last known to be current, in Unix nanoseconds.
	CheckedAt int64
	// Paused says why nothing is copied until an operator follows the source again.
	Paused string `msg:",omitempty" json:",omitempty"`
	// Skipped says which objects are not copied as they are, and why.
	Skipped []string `msg:",omitempty" json:",omitempty"`
	// Kept names former copies that the source has lost, and that now belong to this region. It is not stored.
	Kept []string `msg:"-" json:",omitempty"`
}

// Failover has the ready instances of another region for one service. Nodes use them only while there is none at home.
type Failover struct {
	Namespace, Name string
	Region          string
	Endpoints       []Endpoint
}

// Endpoint is the published port of an instance.
type Endpoint struct {
	ID, JobID, Address  string
	VirtualPort, Weight int
	// NodePort is set if the service has the same one in both regions.
	NodePort int `msg:",omitempty"`
}

//msgp:ignore Status Follow

// Status describes one region.
type Status struct {
	Name string
	// Version is that of the leader's binary, and Level the active feature level.
	Version string
	Level   int
	// Replication is nil unless the region follows another one. Problem is why the last attempt to copy has failed.
	Replication *Replication `json:",omitempty"`
	Problem     string       `json:",omitempty"`
	// Copies counts the copied objects by their kind.
	Copies map[string]int `json:",omitempty"`
}

// Follow is a request to copy from a region.
type Follow struct {
	// Source is the authoritative region. "" turns copying off, and leaves the copies to this region.
	Source string
	// Replace lets copies take the place of this region's own objects of the same names, once.
	Replace bool `json:",omitempty"`
}
