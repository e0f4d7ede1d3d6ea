// Package failover decides what becomes of a database's primary and replica. It is a pure loop: the leader and the simulator give it
// the record and what the members report, and carry out its decisions. Package replica has the rules that make it safe. Times only
// decide how soon it acts.
//
// Example:
//
//	var loop failover.Loop
//	decision := loop.Step(now, pair, &facts)
package failover

import (
	"time"

	"github.com/steppe-project/steppe/model/replica"
)

// State is what a member's container does.
type State string

// The states.
const (
	Silent   State = ""         // it has not reported lately
	Waiting  State = "waiting"  // for an order to start
	Copying  State = "copying"  // the primary's data
	Starting State = "starting" // or stopping: the server does not answer
	Standby  State = "standby"
	Primary  State = "primary"
)

// Health is the outcome of a node's attempts to have a server write. It is empty while the server does not run.
type Health string

// The kinds of health.
const (
	Writes      Health = "writes"
	Slow        Health = "slow"
	CannotWrite Health = "cannot write"
	CannotLogIn Health = "cannot log in"
)

// Report is what a node has last learned of a server. Positions are log sequence numbers.
type Report struct {
	State State
	// Age is how long ago the server was asked. It grows while the server is slow to answer again.
	Age time.Duration
	// Cause explains any Health but Writes. Cramped is set if the disk has too little room for a primary.
	Health  Health
	Cause   string
	Cramped bool
	// Token is new with each start of the container. Data is as in replica.Member, and empty if the volume has none.
	Token, Data string
	// Position is how far a server has the log on disk. For a member that is Waiting, it is that of the last record of a server that
	// was shut down in good order, and otherwise 0.
	Position uint64
	// Ready is set once the member passes its health check.
	Ready bool
	// Failure says why the last copy has failed.
	Failure string
	// Settings is a digest of what ALTER SYSTEM has set, and Rules one of pg_hba.conf. The log carries neither file.
	Settings, Rules string

	// These are about a primary. WaitsFor names the replica for which commits wait, and Slot those for which it keeps the log.
	WaitsFor, Slot string
	SlotLost       bool
	// Asynchronous is as in replica.Pair.
	Asynchronous bool
	// Confirmed is how far the replica has the log, or 0 if it does not stream. Fork is where the last promotion happened.
	Confirmed, Fork uint64

	// These are about a standby. Quiet is the time since the primary's last message. Paused is set if it cannot replay the log
	// before a restart, because the primary allows more connections or locks.
	Streams, Paused bool
	Quiet           time.Duration
	// Announced has the Settings and Rules that the primary has last written into its log, with a space between them.
	Announced string
}

// Side is all that is known of a member.
type Side struct {
	Report
	Node string
	// Refusal is the error of its last order.
	Refusal string
	// Deleted is set if its volume no longer exists, Lost if its node counts as down, and Removed if that has left the cluster.
	Deleted, Lost, Removed bool
	// Stopping is set if its instance was told to end, and Draining if its node is being emptied.
	Stopping, Draining bool
	// Unhealthy is set while its health check fails, so that apps are not led to it.
	Unhealthy bool
	// Restart is when its task was last told to restart, as by an operator or for a new password, by its own node's clock.
	Restart int64
}

// Facts are the inputs of a step.
type Facts struct {
	Primary, Replica Side
	// Wanted is set if the job asks for a replica. Stopped is set if it is not to run.
	Wanted, Stopped bool
	// Restoring is set while a restore may replace the primary's data. Successor is a volume that has taken a deleted one's name.
	Restoring bool
	Successor string
	// Rebooting is set while drained nodes are expected back soon.
	Rebooting bool
	// Joined is the version of the record for which an order to Join has last succeeded.
	Joined uint64
	// Unplaced says why the last search for a replica's node has failed.
	Unplaced string
}

// Action is what an Order asks for.
type Action string

// The actions.
const (
	// Lead starts or promotes a server, has it keep the log for Slot alone, and makes commits wait for that or not.
	Lead Action = "lead"
	// Join is Lead with waiting. It succeeds once the replica has everything that was committed before commits waited.
	Join Action = "join"
	// Prepare sets the passwords, and then makes the server Ready.
	Prepare Action = "prepare"
	// Stop shuts the server down in good order, and starts its container again.
	Stop Action = "stop"
	// Copy fills an empty volume from the primary, and then does as Follow.
	Copy Action = "copy"
	// Follow starts the server as the primary's standby.
	Follow Action = "follow"
	// Approve makes a standby Ready, so that a rollout goes on.
	Approve Action = "approve"
	// Mirror gives a standby the primary's settings.
	Mirror Action = "mirror"

	// These change nothing, and need no more than their name. Export asks for the settings that Mirror gives, Survey for what a
	// planned switch would lose, and Try whether the server would start again.
	Export Action = "export"
	Survey Action = "survey"
	Try    Action = "try"
)

// Order is a command for a member, or none if Action is empty. It must be sent only if the record still had Version after the
// member had reported Token.
type Order struct {
	Action  Action
	Token   string
	Version uint64
	Slot    string
	Waits   bool
}

// Request is an Order with what a node needs in order to carry it out.
type Request struct {
	Order Order
	// QuotaMB is the size of the member's volume, or 0. Files are those of Export, for Mirror.
	QuotaMB int
	Files   []byte
}

// Answer is the result of Export, Survey or Try.
type Answer struct {
	Files []byte
	// Unreplicated describes the unlogged tables that have rows, and the logical slots.
	Unreplicated []string
	// Failure says why the server would not start again.
	Failure string
}

// Decision is the outcome of a step. Either the record changes, or the rest holds.
type Decision struct {
	Next             *replica.Pair
	Primary, Replica Order
	// Place asks for a new replica on some node, in place of the present one.
	Place bool
}
