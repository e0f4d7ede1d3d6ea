// Package operations drives work that takes several steps, such as a restore. Its progress is a record in the state, so it
// depends neither on the command that has started it nor on one leader.
//
// Contract and invariants:
//
//   - A step runs until it succeeds, and again after a change of leader, so it must be safe to repeat.
//   - An error with the code unavailable, as from Wait or an absent node, means that the step is tried again. Any other error
//     fails the operation.
//   - After the last step the driver awaits the kind's Goal, and that the nodes know of it. A missed goal fails the operation, and undoes nothing.
//   - After another failure or a cancellation the step's context ends, and Undo runs once the step has returned.
//   - Steps have the rights of a management token. The handler that starts an operation checks its author's permissions.
//   - A cluster that was restored from another's backup undoes that cluster's operations, unless their kind is Portable.
//
// Example:
//
//	driver.Add(operations.Kind{Name: "db password", Needs: needs, Steps: []operations.Step{{Name: "restart", Run: restart}}})
//	op, err := driver.Start(ctx, operations.Request{Kind: "db password", Namespace: "default", Subject: "shop-db"})
package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

// Kind describes the operations of one name.
type Kind struct {
	Name string
	// Needs is the permission to cancel, in the operation's namespace. Without it, only a management token may.
	Needs rpc.Needs
	Steps []Step
	// Goal returns what must serve before the operation is done. A kind without one says why in NoGoal.
	Goal   func(*Run) (verdict.Goal, error)
	NoGoal string
	// Undo, if set, cleans up after a failure or a cancellation at any step. Like a step, it must be safe to repeat.
	Undo func(context.Context, *Run) error
	// Leftovers, if set, says what stays if the operation is abandoned or replaced, when Undo does not run. Each sentence names a command.
	Leftovers func(*state.Snapshot, *operation.Operation) []string
	// Cancel, if set, is asked first when somebody cancels. It stops work that the steps only watch, or refuses.
	Cancel func(context.Context, *operation.Operation) error
	// Portable is set if the operation is also right for a cluster that is restored from a backup made in the middle of it.
	Portable bool
	// StartsTasks is set if the operation waits for a task to start. It is refused while scheduling is on hold.
	StartsTasks bool
}

// Step is one step of a Kind. Its name is stored, so it must stay the same in later versions.
type Step struct {
	Name string
	Run  func(context.Context, *Run) error
	// Final is set if the operation cannot be cancelled from this step on.
	Final bool
	// Limit is the time after which a step that still waits fails. Zero means that it waits until it is cancelled.
	Limit time.Duration
}

// Config is what a Driver needs.
type Config struct {
	Store  *state.Store
	Host   loop.Host
	Logger *slog.Logger
	// AwaitNodes, if set, waits until the nodes have the catalogue of a log index.
	AwaitNodes func(ctx context.Context, index uint64) error
}

// Driver starts operations, and on the leader runs their steps.
type Driver struct {
	cfg   Config
	kinds map[string]*Kind
}

// New makes a driver that knows no kind yet.
func New(cfg Config) *Driver { return &Driver{cfg: cfg, kinds: map[string]*Kind{}} }

// Add makes a kind known. It must be called before the server runs.
func (d *Driver) Add(k Kind) { d.kinds[k.Name] = &k }

// Kinds yields the kinds that the driver knows. They may be changed only before the server runs.
func (d *Driver) Kinds() iter.Seq[*Kind] { return maps.Values(d.kinds) }

// Register adds the handlers to srv. Package query answers reads.
func (d *Driver) Register(srv *rpc.Server) { rpc.Handle(srv, msg.OperationCancel, d.cancel) }

// Request asks for an operation. Its first fields are those of operation.Operation.
type Request struct {
	Kind, Namespace, Subject string
	Holds, Apps              []string
	// Author replaces the principal of the context.
	Author string
	// Data is stored as JSON.
	Data any
	// RequestID, if set, makes a repeated request return the first one's operation.
	RequestID string
	// With are committed together with the record. Only the first may need room in a quota.
	With []fsm.Body
	// Replaces, if set, reports whether an operation that holds the same thing is abandoned, instead of being in the way.
	Replaces func(*operation.Operation) bool
	// DryRun only checks that nothing is in the way. The operation is then nil.
	DryRun bool
}

// With returns a command, which may be nil, as Request.With.
func With(command fsm.Body) []fsm.Body {
	if command == nil {
		return nil
	}
	return []fsm.Body{command}
}

// StartedBy returns the operation that a request has started, or nil.
func StartedBy(snap *state.Snapshot, requestID string) *operation.Operation {
	return snap.Operation(IDFor(requestID))
}

// IDFor returns the ID of the operation that a request starts.
func IDFor(requestID string) string { return proposal.ID("operation", requestID) }

// Start records an operation, whose author is the principal of ctx.
func (d *Driver) Start(ctx context.Context, r Request) (*operation.Operation, error) {
	if _, err := d.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := d.cfg.Store.Snapshot()
	id := IDFor(cmp.Or(r.RequestID, proposal.RandomID()))
	if first := snap.Operation(id); first != nil {
		return first, nil
	}
	if d.kinds[r.Kind].StartsTasks && snap.SchedulerConfig().RestoreHold {
		return nil, model.Errorf(model.CodeConflict, "%s cannot begin while %s", r.Kind, snap.HoldText())
	}
	begin, err := d.command(ctx, snap, id, &r)
	if err != nil {
		return nil, err
	}
	if len(r.With) > 0 && !r.DryRun {
		release, err := d.writer().HoldRoom(ctx, r.With[0])
		if err != nil {
			return nil, err
		}
		defer release()
	}
	if err := fsm.CheckOperation(snap, &begin.Operation, begin.Replaces); err != nil || r.DryRun {
		return nil, err
	}
	if _, err := d.writer().Propose(ctx, "", begin); err != nil {
		return nil, err
	}
	return cmp.Or(d.cfg.Store.Snapshot().Operation(id), &begin.Operation), nil
}

func (d *Driver) command(ctx context.Context, snap *state.Snapshot, id string, r *Request) (*fsm.BeginOperation, error) {
	data, err := json.Marshal(r.Data)
	if err != nil {
		return nil, err
	}
	first := d.kinds[r.Kind].Steps[0]
	begin := &fsm.BeginOperation{Operation: operation.Operation{
		ID: id, Namespace: r.Namespace, Kind: r.Kind, Subject: r.Subject, Author: cmp.Or(r.Author, rpc.AuthorOf(ctx)),
		Step: first.Name, Final: first.Final, Holds: r.Holds, Apps: r.Apps, Data: data,
	}}
	for _, rival := range fsm.Rivals(snap, &begin.Operation) {
		if r.Replaces != nil && r.Replaces(rival) {
			begin.Replaces = append(begin.Replaces, rival.ID)
			begin.Operation.Log = append(begin.Operation.Log, d.leftovers(rival)...)
		}
	}
	if len(r.With) > 0 {
		begin.Steps, err = fsm.Steps(r.With)
	}
	return begin, err
}

// leftovers returns the warnings for an operation that ends without cleaning up.
func (d *Driver) leftovers(op *operation.Operation) []string {
	kind := d.kinds[op.Kind]
	if kind == nil || kind.Leftovers == nil {
		return nil
	}
	return seq.Map(seq.Abridge(kind.Leftovers(d.cfg.Store.Snapshot(), op), maxLeftovers), func(text string) string { return "Warning: " + text })
}

func (d *Driver) writer() proposal.Writer {
	return proposal.Writer{Store: d.cfg.Store, Proposer: d.cfg.Host}
}

var errEnded = model.Errorf(model.CodeConflict, "the operation has ended")

// update lets edit change a copy of an active operation's newest record, and stores that.
func (d *Driver) update(ctx context.Context, id string, edit func(*operation.Operation) error) error {
	for {
		now := d.cfg.Store.Snapshot().Operation(id)
		if now == nil || !now.Status.Active() {
			return errEnded
		}
		next := *now
		if err := edit(&next); err != nil {
			return err
		}
		_, err := d.writer().Propose(ctx, "", &fsm.UpdateOperation{Operation: next})
		if model.CodeOf(err) != model.CodeConflict {
			return err
		}
	}
}

func (d *Driver) cancel(ctx context.Context, r *msg.OperationCancelRequest) (*msg.OperationResponse, error) {
	if _, err := d.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	who, op := rpc.PrincipalOf(ctx), d.cfg.Store.Snapshot().Operation(r.ID)
	if err := msg.OperationList.Needs.Check(who, r.RequestNamespace()); err != nil {
		return nil, err
	}
	if op == nil || !who.Management && op.Namespace != r.RequestNamespace() {
		return nil, model.Errorf(model.CodeNotFound, "there is no operation %.100q: see steppe operation list", r.ID)
	}
	kind := cmp.Or(d.kinds[op.Kind], &Kind{})
	if err := kind.Needs.Check(who, op.Namespace); err != nil && !who.Management {
		return nil, err
	}
	stopped := kind.Cancel != nil && op.Status == operation.Running && !op.Final && !r.Force
	if stopped {
		if err := kind.Cancel(ctx, op); err != nil {
			return nil, err
		}
	}
	by := cmp.Or(rpc.AuthorOf(ctx), "a user")
	err := d.update(ctx, op.ID, func(o *operation.Operation) error {
		switch {
		case r.Force:
			o.Log = slices.Concat(o.Log, d.leftovers(o))
			o.Status, o.Cancelled, o.Failure = operation.Cancelled, true, by+" abandoned it at the step "+o.Step+", and it did not clean up"
		case o.Status == operation.Undoing:
		case o.Final:
			return model.Errorf(model.CodeConflict, "it is too late to cancel %s, which is at the step %s. If that cannot end, -force abandons it",
				o.Name(), o.Step)
		default:
			o.Status, o.Cancelled, o.Failure = operation.Undoing, true, by+" cancelled it"
		}
		return nil
	})
	if err != nil && !(stopped && errors.Is(err, errEnded)) { // the step may have noticed first
		return nil, err
	}
	return &msg.OperationResponse{Operation: cmp.Or(d.cfg.Store.Snapshot().Operation(op.ID), op)}, nil
}
