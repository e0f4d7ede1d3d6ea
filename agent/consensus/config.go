package consensus

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

const (
	// MaxCommandBytes limits the size of a command's body. A plan with a hundred thousand placements or a job with
	// large templates is far below it.
	MaxCommandBytes = 32 << 20
	// MaxEntryBytes is the size at which a log entry takes no more commands. It is large enough for hundreds of
	// commands to share one disk write, and small enough to replicate in milliseconds. A larger command gets an
	// entry of its own.
	MaxEntryBytes = 512 << 10
	// MaxEntryCommands limits the commands in one log entry, and so the number of results that are pending on it.
	MaxEntryCommands = 4096
	// maxQueueBytes and maxQueueCommands limit the queue of proposals; further ones are rejected as unavailable. A
	// slow disk needs about a second to write a full queue.
	maxQueueBytes    = 64 << 20
	maxQueueCommands = 64 << 10
	// maxEntriesInFlight is how many entries are submitted to Raft at a time: one is written locally while the
	// other is replicated. A higher limit only makes entries smaller; three and four were no faster in
	// measurements.
	maxEntriesInFlight = 2
	// minParallelBytes is how much must be queued for an entry to be submitted while another is in flight. Smaller
	// amounts gain more from sharing the next entry's fsync and messages than from going earlier.
	minParallelBytes = 128 << 10

	// maxAppendEntries bounds the entries in one message to a follower.
	maxAppendEntries = 64
	// logCacheEntries and logCacheBytes bound what is kept in memory for followers that are nearly current.
	logCacheEntries = 512
	logCacheBytes   = 8 << 20
	// retainSnapshots is how many snapshots are kept on disk: the newest, and one more in case that is damaged.
	retainSnapshots = 2
	// transportTimeout limits one message to another server. Snapshots get a multiple of it, depending on their
	// size.
	transportTimeout = 5 * time.Second
	// transportConns is how many idle connections per server are kept.
	transportConns = 3
	// barrierTimeout limits how long a new leader may take to apply the entries of earlier terms.
	barrierTimeout = 2 * time.Minute
	// membershipTimeout limits how long a membership change may wait to start.
	membershipTimeout = 10 * time.Second
	// restoreTimeout limits how long restoring an operator's snapshot may take.
	restoreTimeout = 10 * time.Minute
)

// Timing holds Raft's timeouts and snapshot thresholds. The zero value means the defaults.
type Timing struct {
	// Heartbeat is how long a follower waits without hearing from the leader before it starts an election
	// (randomized, up to twice as long). The default of 400 ms is safe because of pre-votes: in a cluster of
	// three, the leader is replaced only if both followers lose contact.
	Heartbeat time.Duration
	// Election is how long a candidate waits for votes. Default 400 ms.
	Election time.Duration
	// Lease is how long a leader may go without hearing from a majority before it steps down. It must not exceed
	// Heartbeat. Default 400 ms.
	Lease time.Duration
	// Commit is how long a follower may go without learning the commit index
	// when nothing else is sent. Default 50 ms.
	Commit time.Duration
	// SnapshotInterval is how often Raft checks whether a snapshot is due (randomized, up to twice as long).
	// Default 5 s.
	SnapshotInterval time.Duration
	// SnapshotEntries is how many new entries trigger a snapshot. The threshold is raised for a large state.
	// Default 8192.
	SnapshotEntries uint64
	// TrailingEntries is how many entries stay in the log after a snapshot, for followers that are slightly
	// behind. Fewer stay if they are large (see compact). Default 10240.
	TrailingEntries uint64
	// Hang is how long a write may take before the disk counts as hanging. Default 4 s.
	Hang time.Duration
}

func (t Timing) withDefaults() Timing {
	t.Heartbeat = cmp.Or(t.Heartbeat, 400*time.Millisecond)
	t.Election = cmp.Or(t.Election, 400*time.Millisecond)
	t.Lease = cmp.Or(t.Lease, 400*time.Millisecond)
	t.Commit = cmp.Or(t.Commit, 50*time.Millisecond)
	t.SnapshotInterval = cmp.Or(t.SnapshotInterval, 5*time.Second)
	t.SnapshotEntries = cmp.Or(t.SnapshotEntries, 8192)
	t.TrailingEntries = cmp.Or(t.TrailingEntries, 10240)
	t.Hang = cmp.Or(t.Hang, 4*time.Second)
	return t
}

// Config configures a Host.
type Config struct {
	// ID is this server's permanent id. Addr is its advertised rpc address (host:port).
	ID   string
	Addr string
	// Dir is the directory for the log and the snapshots. If it is empty, everything is kept in memory, which
	// suits tests and agents whose state need not survive them.
	Dir string
	// Streams carries Raft's connections. It may be nil for a server that will never have peers.
	Streams StreamLayer
	// AddrOf, if set, returns the current address of a server, or "" if it is unknown. It lets Raft reach a server
	// that restarted at a new address before the configuration is updated.
	AddrOf func(id string) string
	// Reserve is how many bytes are set aside for use when the disk is full; see diskspace.Config. 0 = the
	// default.
	Reserve int64
	// Backend is the log store; see logstore.Config.
	Backend string
	// SegmentBytes is the size of a file of the log; see segments.Options. 0 = the
	// default.
	SegmentBytes int
	// Machine is the state machine; it must be empty.
	Machine Machine
	// CheckState, if set, test-loads the state of an operator's snapshot before it is restored, because the real
	// restore must not fail halfway.
	CheckState func(ctx context.Context, r io.Reader) error
	// Adopt, when set, reads the state of an operator's snapshot and returns the state
	// to restore in its place; nil restores it as it is.
	Adopt func(ctx context.Context, r io.Reader) (io.WriterTo, error)
	// Deleted, when set, estimates the bytes deleted from the state so far.
	Deleted func() int64
	// Author, when set, returns who a call of Propose is made for, and their reason.
	Author func(ctx context.Context) (author, reason string)
	// Probe enables periodic test writes, so that an idle server also notices when its disk hangs.
	Probe bool
	// Timing may be left zero.
	Timing Timing
	// Now supplies the timestamps of log entries; nil means time.Now.
	Now func() time.Time
	// BeforeLeading, if set, runs after this server was elected and before it timestamps its first log entry.
	BeforeLeading func(context.Context)
	// FirstCommands, if set, returns commands that a new leader commits before it accepts any other. While it fails, the server does not lead.
	FirstCommands func() ([]fsm.Command, error)
	// Logger receives the log messages of both Raft and the Host.
	Logger *slog.Logger
}

func (c *Config) validate() error {
	switch {
	case c.ID == "":
		return model.Errorf(model.CodeInvalid, "a server needs an id")
	case c.Addr == "":
		return model.Errorf(model.CodeInvalid, "a server needs an rpc address to advertise")
	case c.Machine == nil || c.Logger == nil:
		return model.Errorf(model.CodeInternal, "consensus: machine and logger are required")
	}
	return nil
}
