package volume

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
)

// progressEvery is the least time between two reports of an operation.
const progressEvery = 250 * time.Millisecond

// Allocation is an allocation on this node.
type Allocation interface {
	Assigned() *msg.AssignedAlloc
	// Status is the last report, or nil.
	Status() *model.AllocUpdate
	EndedAt() time.Time
	Suspend(ctx context.Context, reason string) (resume func(), err error)
	Suspended() bool
}

// Copier does the node's part of backups, moves and standbys. It holds nothing between operations.
type Copier struct {
	// Dir is where the node keeps the volumes that Steppe makes.
	Dir string
	// Static are the volumes of the agent's configuration.
	Static map[string]*model.HostVolumeInfo
	// Attacher makes the volumes that are created on first use, if a copy comes before any task.
	Attacher *Attacher
	// Allocations lists those of the node.
	Allocations func() []Allocation
	// Exec runs a command in a task, and passes on its output.
	Exec   func(ctx context.Context, allocID, task string, command []string, output func([]byte)) (exitCode int, err error)
	Logger *slog.Logger

	locks keylock.Set[string]
	// pausing is held during a pause, because the end of one would thaw the tasks that it shares with another.
	pausing keylock.Set[struct{}]
	// committing is held while the note of copies that are committed together is in use.
	committing sync.Mutex
	mu         sync.Mutex
	sets       map[string]*set
	running    map[string]*turn // by volume
}

// turn is the operation that has a volume.
type turn struct {
	op     string
	cancel context.CancelCauseFunc
}

// operation is one Op of msg.ClientCopy. It has the volume to itself, and the dispatch sends its result.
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
	case msg.CopyDiscard:
		return c.discard
	case msg.CopyExport:
		return c.export
	case msg.CopyImport:
		return c.importArchive
	}
	return nil
}

// opDelete is the turn of a volume's deletion.
const opDelete = "delete"

// interrupts reports whether an operation ends the running one instead of waiting for it. A stopped job must not wait
// for a backup, and a promotion must not wait for a pass whose sender has lost its power.
func interrupts(start *msg.CopyStart, running string) bool {
	switch running {
	case msg.CopySend, msg.CopyReceive, msg.CopyBackup, msg.CopyExport:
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

// take waits until an operation has a volume to itself. cancel is called if another interrupts it.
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
	if c.running == nil {
		c.running = map[string]*turn{}
	}
	c.running[id] = &turn{start.Op, cancel}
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

// run runs an operation. It does not wait for one that is interrupted, because that may be blocked on the stream,
// which only the handler's return ends.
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
	go func() { // stop waits for it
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

// Delete ends the copies of a volume that are under way, and calls remove while none can begin.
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

// Recover undoes what an earlier agent was killed in the middle of. It comes before the first operation.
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
		unlock, _ := c.locks.Lock(context.Background(), id) // only a context can make it fail
		unlock()
	}
}

// reporter returns a function that sends an operation's progress, as often as is of use. It is for one goroutine.
func reporter(conn *msg.CopyConn) func(done, size int64) {
	var last time.Time
	return func(done, size int64) {
		if time.Since(last) >= progressEvery {
			last = time.Now()
			_ = conn.Send(&msg.CopyMessage{Progress: &msg.CopyProgress{Done: done, Size: size}}) // the next write fails too
		}
	}
}
