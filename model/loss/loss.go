// Package loss describes what the loss of a machine costs, and how its data comes back. Times are unix nanoseconds.
package loss

import "github.com/steppe-project/steppe/model/operation"

// Source is a kind of copy from which data comes back.
type Source string

// The sources.
const (
	Replica Source = "replica"
	Standby Source = "standby"
	Backup  Source = "backup"
	// Peers are the other members of a group that replicates itself. The lost one starts empty, and copies from them.
	Peers Source = "peers"
	// Empty means that there is no copy, and that the volumes are given up.
	Empty Source = "empty"
)

// Request declares that a machine is gone for good.
type Request struct {
	// Empty gives up the volumes that have no copy, so that their jobs start with new ones. Otherwise those jobs wait.
	Empty  bool `json:",omitempty"`
	DryRun bool `json:",omitempty"`
	// Expect, if set, is that of the plan that was shown. The request is refused if its own plan is another.
	Expect string `json:",omitempty"`
}

// Plan says what a Request does.
type Plan struct {
	NodeID, NodeName string
	// Server is set if the machine is one of the servers.
	Server bool
	// Since is when the machine was found to be down, or 0 if that is not known.
	Since int64
	Data  []Data
	// PerNode are the volumes of jobs that have one on every node, which do not come back elsewhere.
	PerNode []Data `json:",omitempty"`
	// Notes says the same in sentences. Warnings has those about what does not come back.
	Notes, Warnings []string
	Expect          string
	// Operation is nil in a dry run.
	Operation *operation.Operation `json:",omitempty"`
}

// Data is volumes that come back together, because an instance needs all of them.
type Data struct {
	Namespace string
	Volumes   []Volume
	// Jobs mount the volumes. Apps are the apps of those jobs, and those that use a database in the volumes.
	Jobs, Apps []string
	// Source is empty if the volumes do not come back, and Problem then says why.
	Source  Source `json:",omitempty"`
	Problem string `json:",omitempty"`
	// At is the time of the copy, or 0 if it lacks nothing.
	At int64
	// Asynchronous is set if it is a replica for which not all commits have waited.
	Asynchronous bool `json:",omitempty"`
}

// Volume names a host volume.
type Volume struct{ ID, Name string }
