// Package backups has the leader save the cluster's state and volumes, prune and verify what it has saved, and restore
// volumes.
//
//	node ◄── ClientCopy: one volume's repository ──► leader ◄──► bucket, or the agent that has the directory
//
// Contract and invariants:
//
//   - The key and the credentials are sealed before they are proposed. Only the answer that makes the key has it.
//   - A node gets the key and the store of one volume's repository, for one operation.
//   - Nothing is written to the address, or deleted there, while the cluster is on hold or the address names another
//     cluster as its owner.
//   - A run exists once its record is stored, which happens after the state is saved and again after each set. It
//     names a backup of every volume that has one, so the last good backup of a volume that keeps failing is never pruned.
//   - A partial run saves only the volumes that are owed. It displaces only earlier partial runs of the same volumes.
//   - Volumes that share a writer are a set. A run has a new backup of all of them, as of one instant, or of none.
//   - A volume without its data is closed. Its restore is in the state, and is repeated until it has succeeded.
//     A restore in place is never repeated, because tasks may have written since.
//   - A standby cluster takes the state of a run in one step, which closes the volumes whose backup has changed. They keep
//     their earlier data until the new data is whole, and open with it only after an operator has agreed.
//   - A backup of PostgreSQL names a log only once that log is stored past the backup's end, without a break.
//   - A node only swaps data once the state says so. A restore that has ended before that has replaced nothing.
//   - A volume that backups do not cover gets local copies, which its node keeps: before a release command, and daily if it is a
//     database's. They are listed apart from its backups, and only a restore that a user asks for takes one.
//
// Example:
//
//	handlers := backups.New(cfg)
//	handlers.Register(srv)
//	loop.RunTasks(term, state, log, handlers.LeaderTasks()...)
package backups

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
)

// Host is the Raft host.
type Host interface {
	loop.Proposer
	ReadIndex(ctx context.Context) (uint64, error)
	SaveSnapshot(ctx context.Context, w io.Writer) (consensus.ArchiveMeta, error)
	RestoreSnapshotWith(ctx context.Context, r io.Reader, adopt consensus.StateAdopter) (consensus.ArchiveMeta, error)
}

// Secrets encrypts and decrypts the backup key and the destination's credentials.
type Secrets interface {
	SealBackup(ctx context.Context, plain string) (string, error)
	OpenBackup(ctx context.Context, sealed string) (string, error)
	// HasKey reports whether a variable encryption key is available. If only another server has the key, HasKey fetches it into Config.KeyDir.
	HasKey(ctx context.Context, id string) bool
	// AdoptSnapshot gives the servers the keys of a state, out of those that secrets.WithKey has put into ctx.
	AdoptSnapshot(ctx context.Context, snap *state.Snapshot) (adopted bool, err error)
}

// Config is what Handlers needs.
type Config struct {
	Region string
	// KeyDir has this server's keys.
	KeyDir  string
	Store   *state.Store
	Host    Host
	Secrets Secrets
	Images  Images
	// Restores begins the restores that users ask for.
	Restores *restores.Starter
	// Node returns a caller for a node. Reach returns a caller for any of the Members, including servers without the client role.
	Node    func(id string) rpc.Caller
	Members func() []gossip.Member
	Reach   func(gossip.Member) rpc.Caller
	Now     func() time.Time
	// TimeInDoubt, if set, reports whether the cluster's clock may be wrong. Old backups are not deleted meanwhile.
	TimeInDoubt func() bool
	Logger      *slog.Logger
}

// Handlers answers the calls about backups, and does the leader's work.
type Handlers struct {
	cfg    Config
	writer proposal.Writer

	// writing is held while a record is read, changed and proposed.
	writing sync.Mutex
	// reading is read-locked by verifications and restores. While it is held, pruning is postponed to the next backup run.
	reading           sync.RWMutex
	saving, verifying atomic.Bool
	progress          sync.Map // by volume ID: *backup.Progress
	// refreshing is held while a standby cluster takes a run. lookedAt is when it last listed the runs.
	refreshing keylock.Set[struct{}]
	lookedAt   atomic.Int64
	// shipping has a lock for each database, recordingLogs one for each log, and shipments bounds how many store pieces at once.
	shipping      keylock.Set[model.NamespacedID]
	recordingLogs keylock.Set[string]
	shipments     *keylock.Pool

	// copying has a lock for the local copies of each node.
	copying keylock.Set[string]

	// unsureUntil is set from the start of a term until the leader knows who owns the destination.
	unsureUntil atomic.Pointer[time.Time]
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}, shipments: keylock.NewPool(parallelShipments)}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.BackupStatus, h.status)
	rpc.Handle(srv, msg.BackupRuns, h.listRuns)
	rpc.Handle(srv, msg.BackupVolumes, h.listVolumes)
	rpc.Handle(srv, msg.BackupSetup, h.setUp)
	rpc.Handle(srv, msg.BackupChange, h.change)
	rpc.Handle(srv, msg.BackupRun, h.requestRun)
	rpc.Handle(srv, msg.BackupCancel, h.cancelRun)
	rpc.Handle(srv, msg.BackupVerify, h.requestVerification)
	rpc.Handle(srv, msg.BackupInclude, h.include)
	rpc.Handle(srv, msg.BackupRestore, h.requestRestore)
	rpc.Handle(srv, msg.BackupRestoreJob, h.requestJobRestore)
	rpc.Handle(srv, msg.AppRestore, h.requestAppRestore)
	rpc.Handle(srv, msg.BackupRelease, h.Release)
	rpc.HandleStream(srv, msg.ServerBackupDir, ServeDirectory)
}

var (
	errNotSetUp = model.Errorf(model.CodeConflict, "backups are not set up: run steppe backup init ADDRESS")
	errOnHold   = model.Errorf(model.CodeConflict, "this cluster was restored and is on hold, so it writes no backups")
	errDisabled = model.Errorf(model.CodeConflict, "backups are turned off: run steppe backup enable")
	errReplaced = model.Errorf(model.CodeConflict, "the address of backups was changed meanwhile")
)

// onHold returns the error for a backup attempted while the cluster is paused after a restore. It says how to end the pause.
func onHold(snap *state.Snapshot) error {
	return conflict("no backups are written while %s", snap.HoldText())
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

// problem returns an error's text as the state keeps it; "" for nil.
func problem(err error) string {
	if err == nil {
		return ""
	}
	return alert.Line(err.Error(), alert.MaxText)
}

// current returns a state that has every committed write.
func (h *Handlers) current(ctx context.Context) (*state.Snapshot, error) {
	_, err := h.cfg.Host.ReadIndex(ctx)
	return h.cfg.Store.Snapshot(), err
}

// configured is like current, and fails if backups are not set up.
func (h *Handlers) configured(ctx context.Context) (*state.Snapshot, *backup.Config, error) {
	snap, err := h.current(ctx)
	if err == nil && snap.BackupConfig() == nil {
		err = errNotSetUp
	}
	return snap, snap.BackupConfig(), err
}

// update changes the backup configuration, unless its destination is no longer the one in seen.
func (h *Handlers) update(ctx context.Context, seen *backup.Config, change func(*backup.Config)) (*msg.BackupConfigResponse, error) {
	h.writing.Lock()
	defer h.writing.Unlock()
	for {
		_, now, err := h.configured(ctx)
		if err != nil {
			return nil, err
		}
		if now.CreateIndex != seen.CreateIndex {
			return nil, errReplaced
		}
		next := *now
		change(&next)
		out, err := h.writer.Propose(ctx, "", &fsm.PutBackupConfig{Config: next})
		if model.CodeOf(err) == model.CodeConflict && h.cfg.Store.Snapshot().BackupConfig() != now {
			continue // retry: the configuration was re-encrypted with a new key meanwhile
		}
		next.ModifyIndex = out.Index
		return &msg.BackupConfigResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Config: public(&next)}, err
	}
}

// public returns a configuration without its secrets. c may be nil.
func public(c *backup.Config) *backup.Config {
	if c == nil {
		return nil
	}
	out := *c
	out.Sealed = ""
	return &out
}
