// Package replica has the record of a PostgreSQL database with a synchronous replica, and the decisions about it. PostgreSQL does the
// replication. Raft is the witness that says which of the two servers is the primary.
//
// No acknowledged commit is lost, whatever the clocks do, because of four rules:
//
//  1. Every commit waits for the replica. So promoting the replica fences the former primary, even if nobody can reach that.
//  2. The primary commits alone only after the record says so. So a planned switch can be taken back while it is Promoting.
//  3. The record says InSync only after the primary waits again, and the replica has passed the position that the primary had then.
//     Other data in either volume ends that. After a planned switch, commits go on waiting while the former primary comes back.
//  4. Only a replica that is InSync is promoted. Every change replaces one version of the record, so of two decisions one wins.
//
// An Order may arrive late, or come from a former leader. So it names one start of a container and one version of the record, and
// a member refuses it after a restart, or once it has obeyed a later version. A primary starts only on an order.
//
// Example:
//
//	decision := loop.Step(now, pair, facts)
//	if decision.Next != nil {
//		// propose it
//	}
package replica

import "slices"

//go:generate go tool msgp -file pair.go -o codec_gen.go -tests=false -io=false

// Env is set in the task of a server that is one of a pair.
const Env = "STEPPE_REPLICATED"

// WritesCheck names the check that a node reports for a PostgreSQL server, alone or in a pair, while that does not simply take writes.
// It never keeps connections away, because reads may still work.
const WritesCheck = "writes"

// Mode says whether commits wait for the replica.
type Mode string

// The modes. While Joining, commits wait, but the replica may lack earlier ones.
const (
	Alone   Mode = "alone"
	Joining Mode = "joining"
	InSync  Mode = "in sync"
)

// Pair is the record of a database that has a replica, or whose replica is being removed. Times are unix nanoseconds.
type Pair struct {
	Namespace, Name string
	// Replica is empty while no node can take one.
	Primary, Replica Member
	// Slot is the name under which the primary knows the replica. It is new for each replica and after each promotion, so no
	// former primary can have its commits confirmed.
	Slot string `msg:",omitempty"`
	Mode Mode
	// Switching is set while the primary is being stopped for a planned switch. Promoting is set from the choice of a new primary
	// until that takes writes, and the service leads nowhere meanwhile.
	Switching, Promoting bool `msg:",omitempty"`
	// Asynchronous is set while synchronous_commit is off or local for the server, a database, a role or a subscription. Rule 1 fails
	// for their commits.
	Asynchronous bool `msg:",omitempty"`
	// Since is when the pair was last InSync, or came to be.
	Since int64
	// Problem says why it is not InSync, or why nothing would take over although it is.
	Problem string `msg:",omitempty"`
	// Retired has the volumes of former members until they are deleted.
	Retired []Retired `msg:",omitempty"`
	// Takeover describes the last change of primary.
	Takeover *Takeover `msg:",omitempty"`

	ModifyIndex uint64
}

// Member is one of the two copies of the data.
type Member struct {
	VolumeID string `msg:",omitempty"`
	// Data identifies the files in the volume. It changes when a restore replaces them.
	Data string `msg:",omitempty"`
}

// Retired is the volume of a former member.
type Retired struct {
	VolumeID string
	// Keep is set if it may have data that the primary lacks, and so goes to the trash.
	Keep bool `msg:",omitempty"`
	// Data is as in Member. It is set while the database could go on from this copy, which ends once a replica is InSync again.
	Data string `msg:",omitempty" json:",omitempty"`
}

// Takeover is a change of primary.
type Takeover struct {
	At int64
	// From and To are the names of nodes.
	From, To string
	// Cause is empty if the primary was stopped in good order.
	Cause string `msg:",omitempty" json:",omitempty"`
	// LostSince is set if an operator has forced it. Commits after that time may be missing.
	LostSince int64 `msg:",omitempty" json:",omitempty"`
}

// Key returns the key of a database's record.
func Key(namespace, name string) string { return namespace + "/" + name }

// Serves reports whether apps may reach the server that runs on a volume. p may be nil.
func (p *Pair) Serves(volumeID string) bool {
	return p == nil || p.Primary.VolumeID == volumeID && !p.Promoting
}

// IsSpare reports whether a volume has a copy of the data that is not the primary's. p may be nil.
func (p *Pair) IsSpare(volumeID string) bool {
	return p != nil && (p.Replica.VolumeID == volumeID || p.IsRetired(volumeID))
}

// IsRetired reports whether a volume is that of a former member.
func (p *Pair) IsRetired(volumeID string) bool {
	return slices.ContainsFunc(p.Retired, func(r Retired) bool { return r.VolumeID == volumeID })
}

// Fallbacks returns the copies from which the database can go on without its primary, the newest first. Each has at least the
// commits before Since.
func (p *Pair) Fallbacks() (copies []Member) {
	if p.Replica.Data != "" {
		copies = append(copies, p.Replica)
	}
	for _, r := range slices.Backward(p.Retired) {
		if r.Data != "" {
			copies = append(copies, Member{VolumeID: r.VolumeID, Data: r.Data})
		}
	}
	return copies
}

// CanTakeOver reports whether the replica has every commit, and nothing is known to stand in the way of its promotion. Only such a
// pair is shown as in sync. p may be nil.
func (p *Pair) CanTakeOver() bool { return p != nil && p.Mode == InSync && p.Problem == "" }

// Waits reports whether the primary's commits are to wait for the replica.
func (p *Pair) Waits() bool { return p.Mode != Alone || p.CanTakeBack() }

// CanTakeBack reports whether the former primary of a planned switch still has every acknowledged commit.
func (p *Pair) CanTakeBack() bool { return p.Promoting && p.Replica.VolumeID != "" }
