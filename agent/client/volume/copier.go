package volume

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// progressEvery is the minimum time between two progress reports of an operation.
const progressEvery = 250 * time.Millisecond

// Allocation is an allocation on this node.
type Allocation interface {
	Assigned() *msg.AssignedAlloc
	// Status is the last report, or nil.
	Status() *model.AllocUpdate
	EndedAt() time.Time
	Suspend(ctx context.Context, reason string) (resume func(), err error)
	Suspended() bool
	AwaitReport(ctx context.Context)
}

// Copier implements the node's side of volume backups, moves and standby copies. It keeps no state between operations.
type Copier struct {
	// Dir is where the node keeps the volumes that Steppe makes.
	Dir string
	// Static are the volumes of the agent's configuration.
	Static map[string]*model.HostVolumeInfo
	// Attacher creates a volume that is made on first use, if a copy operation needs it before any task has.
	Attacher *Attacher
	// Allocations lists the node's allocations.
	Allocations func() []Allocation
	// Exec runs a command in a task, and passes on its output.
	Exec func(ctx context.Context, allocID, task string, command []string, output func([]byte)) (exitCode int, err error)
	// Converse runs a command in a task with an input, and fails unless it succeeds.
	Converse func(ctx context.Context, allocID, task string, command []string, in io.Reader, out io.Writer) error
	Logger   *slog.Logger

	locks keylock.Set[string]
	// pausing allows one pause of tasks at a time. Otherwise the end of one pause would unfreeze tasks that another still needs frozen.
	pausing keylock.Set[struct{}]
	// committing guards the file that lists the copies which are being committed together (see commitName).
	committing sync.Mutex
	mu         sync.Mutex
	sets       map[string]*set
	running    map[string]*turn // by volume
}

// turn is the operation that currently has exclusive access to a volume.
type turn struct {
	op     string
	cancel context.CancelCauseFunc
}

// operation handles one Op of msg.ClientCopy. It has exclusive access to the volume, and its caller sends the result.
type operation func(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error)

func (c *Copier) operation(op string) operation {
	switch op {
	case msg.CopySend:
		return c.send
	case msg.CopyReceive:
		return c.receive
	case msg.CopyActivate:
		return c.activate
	case msg.CopyRetire:
		return c.retire
	case msg.CopyBackup:
		return c.backUp
	case msg.CopyRestore:
		return c.restore
	case msg.CopyLocalBackup:
		return c.backUpLocally
	case msg.CopyLocalRestore:
		return c.restoreLocally
	case msg.CopyLocalPrune:
		return c.pruneLocally
	case msg.CopyDiscard:
		return c.discard
	case msg.CopyExport:
		return c.export
	case msg.CopyImport:
		return c.importArchive
	case msg.CopySwap:
		return c.swapStaged
	case msg.CopyEarlier:
		return c.listEarlier
	}
	return nil
}

// opDelete is the operation name under which a volume is locked for deletion.
const opDelete = "delete"

// interrupts reports whether an operation cancels the running one instead of waiting for it. A stopped job must not wait for a
// backup, and a standby's promotion must not wait for a transfer from a node that has lost power.
func interrupts(start *msg.CopyStart, running string) bool {
	switch running {
	case msg.CopySend, msg.CopyReceive, msg.CopyBackup, msg.CopyLocalBackup, msg.CopyExport:
	default:
		return false
	}
	switch start.Op {
	case msg.CopyActivate, opDelete:
		return true
	case msg.CopyRetire:
		return running != msg.CopyReceive || !start.KeepCopy
	case msg.CopyReceive:
		return running == msg.CopyReceive
	}
	return start.Op == msg.CopySend && start.Mode == msg.SendStopped
}

// take waits for exclusive access to a volume. cancel is called if another operation interrupts this one.
func (c *Copier) take(ctx context.Context, start *msg.CopyStart, cancel context.CancelCauseFunc) (release func(), err error) {
	id := start.Volume.ID
	c.mu.Lock()
	if t := c.running[id]; t != nil && interrupts(start, t.op) {
		t.cancel(model.Errorf(model.CodeConflict, "the operation %q has taken over", start.Op))
	}
	c.mu.Unlock()
	unlock, err := c.locks.Lock(ctx, id)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	seq.Put(&c.running, id, &turn{start.Op, cancel})
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.running, id)
		unlock()
	}, nil
}

// Handle serves msg.ClientCopy.
func (c *Copier) Handle(ctx context.Context, stream *rpc.Stream[msg.CopyMessage, msg.CopyMessage]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	start := first.Start
	if start == nil || !isID(start.Volume.ID) {
		return model.Errorf(model.CodeInvalid, "no volume is named")
	}
	op := c.operation(start.Op)
	if op == nil {
		return model.Errorf(model.CodeInvalid, "this node does not know the operation %q on volumes: upgrade its agent", start.Op)
	}
	conn := msg.NewCopyConn(stream)
	result, err := c.run(ctx, op, start, conn)
	if err != nil {
		return about(&start.Volume, err)
	}
	return conn.Send(&msg.CopyMessage{Result: result})
}

// run runs an operation. If the operation is interrupted, run returns without waiting for it, because it may be blocked on the
// stream, which closes only when the handler returns.
func (c *Copier) run(ctx context.Context, op operation, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	leave := c.join(start)
	release, err := c.takeTogether(ctx, start, cancel)
	if err != nil {
		leave(err)
		release()
		return nil, err
	}
	var result *msg.CopyResult
	done := make(chan error, 1)
	go func() { // Copier.stop waits for this goroutine
		var err error
		result, err = op(ctx, start, conn)
		leave(err)
		release()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Delete cancels a volume's running copy operations, and calls remove while new ones are blocked.
func (c *Copier) Delete(ctx context.Context, v *model.HostVolume, remove func() error) error {
	release, err := c.take(ctx, &msg.CopyStart{Op: opDelete, Volume: *v}, nil)
	if err != nil {
		return err
	}
	defer release()
	if err := c.dropDraft(v.ID); err != nil {
		return err
	}
	return remove()
}

// Recover cleans up the operations that were in progress when a previous agent was killed. Call it before the first operation.
func (c *Copier) Recover() {
	groups := sync.OnceValue(cgroup.Detect)
	for _, a := range c.Allocations() {
		if group := groupOf(a); group != nil && a.EndedAt().IsZero() {
			for _, t := range group.Tasks {
				groups().Thaw(a.Assigned().Alloc.ID, t.Name)
			}
		}
	}
	c.abandonScratch()
	c.finishFilling()
	c.finishSwaps()
}

// Run removes leftovers and expired data until ctx ends.
func (c *Copier) Run(ctx context.Context) error {
	for {
		if err := c.sweep(ctx, time.Now()); err != nil && ctx.Err() == nil {
			c.Logger.Warn("cannot remove old copies of volumes", "error", err)
		}
		select {
		case <-time.After(sweepEvery):
		case <-ctx.Done():
			c.stop()
			return nil
		}
	}
}

// stop ends the running operations, and waits for them.
func (c *Copier) stop() {
	c.mu.Lock()
	var ids []string
	for id, t := range c.running {
		if t.cancel != nil {
			t.cancel(model.Errorf(model.CodeUnavailable, "the agent is stopping"))
			ids = append(ids, id)
		}
	}
	c.mu.Unlock()
	for _, id := range ids {
		unlock, _ := c.locks.Lock(context.Background(), id) // Lock fails only if its context ends
		unlock()
	}
}

// reporter returns a rate-limited function that sends an operation's progress. The function is not safe for concurrent use.
func reporter(conn *msg.CopyConn) func(done, size int64) {
	var last time.Time
	return func(done, size int64) {
		if time.Since(last) >= progressEvery {
			last = time.Now()
			_ = conn.Send(&msg.CopyMessage{Progress: &msg.CopyProgress{Done: done, Size: size}}) // if this fails, the next write reports the error
		}
	}
}
