// Package dumps restores a dump into a managed database, as an operation that the leader drives through commands in the database's container.
// An upgrade and an import are restores too, of a dump that the leader has made.
//
// Contract and invariants:
//
//   - The dump is uploaded into the database's volume, and loaded beside the live data. It replaces that in one atomic step, so
//     whatever is interrupted, the data is wholly the old or wholly the new.
//   - The earlier data of the last restores is set aside, and can be brought back. A server that crashes with its new data gets it at once.
//   - Neither the upload nor the load uses up the volume, or the reserve of its disk.
//
// PostgreSQL loads into further databases of the running server, and renames them in one transaction. The other engines prepare a
// second data directory, which the node swaps in as it does a restored volume.
package dumps

import (
	"context"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

// The kinds of operations.
const (
	kindRestore = "db restore"
	kindUndo    = "db restore -undo"
	kindDiscard = "db restore -discard"
)

const (
	// prepareLimit is how long a database may be away before a restore has begun.
	prepareLimit = 2 * time.Minute
	// startLimit is how long a server may take to start with its new data.
	startLimit = 15 * time.Minute
)

// Config is what Handlers need.
type Config struct {
	Store  *state.Store
	Driver *operations.Driver
	// Node returns a caller for a node.
	Node func(id string) rpc.Caller
	// Settings writes the jobs and variables of upgrades and imports.
	Settings *settings.Handlers
	// BackUp has volumes backed up now.
	BackUp func(ctx context.Context, volumeIDs []string) error
}

// Handlers starts restores, and passes uploads on to them.
type Handlers struct {
	cfg Config
	// awaited has a chan *upload for each operation that waits for its dump, by ID.
	awaited sync.Map
}

// New makes the handlers, and adds their kinds of operations to the driver.
func New(cfg Config) *Handlers {
	h := &Handlers{cfg: cfg}
	needs := msg.DatabaseRestore.Needs
	swap := operations.Step{Name: "swap", Run: h.step((*restore).swap), Final: true}
	finish := operations.Step{Name: "finish", Run: h.step((*restore).finish), Limit: startLimit}
	cfg.Driver.Add(operations.Kind{Name: kindRestore, Needs: needs, Undo: h.undo, Goal: operations.SubjectServes, Steps: []operations.Step{
		{Name: "prepare", Run: h.step((*restore).prepare), Limit: prepareLimit},
		{Name: "upload", Run: h.step((*restore).upload)},
		{Name: "load", Run: h.step((*restore).load)},
		{Name: "check", Run: h.step((*restore).check)},
		swap, finish,
	}})
	cfg.Driver.Add(operations.Kind{Name: kindUndo, Needs: needs, Undo: h.undo, Goal: operations.SubjectServes, Steps: []operations.Step{
		{Name: "find", Run: h.step((*restore).findEarlier), Limit: prepareLimit}, swap, finish,
	}})
	cfg.Driver.Add(operations.Kind{Name: kindDiscard, Needs: needs, NoGoal: "it starts nothing", Steps: []operations.Step{
		{Name: "discard", Run: h.step((*restore).discard), Limit: prepareLimit},
	}})
	cfg.Driver.Add(h.upgradeKind())
	cfg.Driver.Add(h.reopenKind())
	cfg.Driver.Add(h.importKind())
	return h
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.DatabaseRestore, h.start)
	rpc.HandleStream(srv, msg.DatabaseUpload, h.receive)
	rpc.Handle(srv, msg.DatabaseUpgrade, h.startUpgrade)
	rpc.Handle(srv, msg.DatabaseReopen, h.startReopen)
	rpc.Handle(srv, msg.DatabaseImport, h.startImport)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

func (h *Handlers) start(ctx context.Context, req *msg.DatabaseRestoreRequest) (*msg.OperationResponse, error) {
	snap := h.cfg.Store.Snapshot()
	c, err := h.containerOf(snap, req.RequestNamespace(), req.Name)
	if err != nil {
		return nil, err
	}
	kind := map[string]string{"": kindRestore, msg.RestoreUndo: kindUndo, msg.RestoreDiscard: kindDiscard}[req.Op]
	if kind == "" || req.Size < 0 {
		return nil, model.Errorf(model.CodeInvalid, "a restore needs a size that is not negative, and a known action")
	}
	if err := c.checkEntry(ctx, snap, kind); err != nil {
		return nil, err
	}
	var users []string
	if kind != kindDiscard {
		users = append(snap.UsersOf(c.job.Namespace, c.job.ID), c.job.ID)
	}
	op, err := h.cfg.Driver.Start(ctx, operations.Request{
		Kind: kind, Namespace: c.job.Namespace, Subject: c.job.ID, RequestID: req.RequestID, Apps: users,
		Holds: []string{operation.HoldJob(c.job.ID), operation.HoldVolume(c.volume.ID)},
		Data:  progress{Announced: req.Size, AsOwner: req.AsOwner, All: req.All},
	})
	return &msg.OperationResponse{Operation: op}, err
}

// checkEntry refuses an operation whose steps could not work, or whose author could not run them.
func (c *container) checkEntry(ctx context.Context, snap *state.Snapshot, kind string) error {
	if !c.isPostgres() {
		if snap.Node(c.volume.NodeID) == nil {
			return model.Errorf(model.CodeConflict, "the node of volume %s is gone: restore the volume first", c.volume.Name)
		}
		if kind == kindUndo { // the way back must be open when the server does not start
			return nil
		}
	}
	if c.alloc == nil {
		return model.Errorf(model.CodeConflict, "%s is not running: see steppe explain %s", c.job.ID, c.here())
	}
	// The steps have all rights, so the node must first let the author into the container.
	return c.run(ctx, command{script: ":"})
}

// here returns the database's name for a command line.
func (c *container) here() string { return hint.InNamespace(c.job.Namespace, c.job.ID) }
