package alloc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Set holds all allocations of this node.
type Set struct {
	deps Deps
	work chan func(context.Context) // functions for the goroutine of Run
	done chan struct{}              // closed when Run has returned
	// orphans is signalled when the servers have listed all allocations, so that what others hold can be released.
	orphans chan struct{}

	mu      sync.Mutex
	runners map[string]*Runner
	// known holds the ids of ended allocations whose end the servers have confirmed.
	known map[string]bool
	// strays are allocations that were found on disk after the state file was lost. They stay here until the
	// servers say whether they should run.
	strays map[string]*stray
	owner
	// closed is set by StopAll. No new allocation is started after that.
	closed bool
	wg     sync.WaitGroup
}

// NewSet makes an empty set.
func NewSet(deps Deps) *Set {
	deps.starts = keylock.NewPool(2 * max(deps.ParallelStarts, 1))
	deps.assigned = new(atomic.Bool)
	if deps.Lease == nil {
		deps.Lease = func() (time.Duration, time.Duration) { return 0, 0 }
	}
	if deps.Foreign == nil {
		deps.Foreign = func(bool) {}
	}
	if deps.Gate == nil {
		deps.Gate = openGate{}
	}
	if deps.Attacher == nil {
		deps.Attacher = attach.Set{}
	}
	s := &Set{
		deps: deps, work: make(chan func(context.Context)), done: make(chan struct{}), orphans: make(chan struct{}, 1),
		runners: map[string]*Runner{}, known: map[string]bool{}, strays: map[string]*stray{},
	}
	s.deps.digestOf = s.digestOf
	return s
}

// Restore loads the allocations that an earlier run of the agent saved. Call it once, before Run. An unusable
// record is skipped, and named in the error.
func (s *Set) Restore(c *db.Contents) error {
	var errs []error
	var booted []db.Op
	s.cluster = c.Cluster
	for id, a := range c.Allocs {
		a, moved := s.readdressed(a)
		r, err := newRunner(&s.deps, a, c.Tasks[id])
		if err != nil {
			errs = append(errs, fmt.Errorf("restore allocation %s: %w", id, err))
			continue
		}
		r.haveState = true
		r.moved = moved
		close(r.saved)
		s.runners[id] = r
		if s.deps.Boot {
			booted = append(booted, r.markBoot()...)
		}
	}
	if len(booted) > 0 { // queued before the new boot id, after which an agent no longer notices the boot
		errs = append(errs, s.deps.DB.WriteLater(context.Background(), booted...))
	}
	for _, r := range s.runners {
		r.after = s.predecessors(r)
	}
	return errors.Join(append(errs, s.findStrays())...)
}

// Run runs the allocations until ctx ends. Their tasks keep running after it has returned.
func (s *Set) Run(ctx context.Context) error {
	defer close(s.done)
	s.mu.Lock()
	for _, r := range s.runners {
		s.launch(ctx, r)
	}
	s.mu.Unlock()
	s.wg.Go(func() { s.deps.Cgroups.Run(ctx) })
	s.wg.Go(func() { s.keepDetachingOrphans(ctx) })
	for ctx.Err() == nil {
		select {
		case f := <-s.work:
			f(ctx)
		case <-ctx.Done():
		}
	}
	s.wg.Wait()
	return nil
}

// launch starts a runner's goroutine. The caller holds mu.
func (s *Set) launch(ctx context.Context, r *Runner) {
	s.runners[r.id] = r
	s.wg.Go(func() { r.run(ctx) })
}

// do runs f on the set's goroutine and waits for it.
func (s *Set) do(ctx context.Context, f func(context.Context)) error {
	done := make(chan struct{})
	select {
	case s.work <- func(ctx context.Context) { f(ctx); close(done) }:
	case <-ctx.Done():
		return ctx.Err()
	case <-s.done:
		return model.Errorf(model.CodeUnavailable, "the client is shutting down")
	}
	<-done
	return nil
}

// Apply applies the servers' assignments, either the full set or a delta. It returns once the runners have them,
// without waiting for the disk or for tasks to start.
func (s *Set) Apply(ctx context.Context, a *msg.NodeAssign) error {
	for _, as := range a.Allocs {
		if as == nil || as.Alloc == nil || as.Job == nil {
			return model.Errorf(model.CodeInvalid, "protocol error: an assignment without allocation or job")
		}
	}
	return s.do(ctx, func(ctx context.Context) { s.apply(ctx, a) })
}

func (s *Set) apply(ctx context.Context, a *msg.NodeAssign) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.foreign(a) && len(a.Allocs) == 0 && s.busy() {
		s.keepUnderForeignServers(a)
		return
	}
	full, ops := s.adoptCluster(a)
	var fresh []*Runner
	named := make(map[string]bool, len(a.Allocs))
	for _, as := range a.Allocs {
		as, _ := s.readdressed(as) // the servers may not know of a change of address yet
		named[as.Alloc.ID] = true
		s.deps.Reports.Beyond(as.Alloc.ReportOrder)
		r, changed, err := s.admit(as)
		if err != nil {
			s.refuse(as, err)
			continue
		}
		if r := s.runners[as.Alloc.ID]; r != nil && (Asks(as) || a.Full && r.lacksAtServers(as)) {
			r.reportAgain() // after admit, so that the report reflects the new assignment
		}
		if changed {
			ops = append(ops, db.PutAlloc(as))
		}
		if r != nil {
			fresh = append(fresh, r)
			ops = append(ops, r.records()...)
		}
	}
	// Save the stops in the same write as the new allocations that take over their ports. With two writes, a crash in between
	// would leave both the old and the new allocations running.
	if full {
		for id := range s.runners {
			if !named[id] {
				ops = append(ops, s.unassign(id)...)
			}
		}
		s.settleStrays(ctx, named)
		wake.Signal(s.orphans)
	}
	for _, id := range a.Removed {
		ops = append(ops, s.unassign(id)...)
	}
	s.save(ctx, fresh, ops)
	if full {
		s.confirmAll()
	}
	for _, r := range fresh {
		r.after = s.predecessors(r)
		s.launch(ctx, r)
	}
}

// admit applies one assignment. It returns a runner if the allocation is new, and whether the assignment must be
// saved.
func (s *Set) admit(a *msg.AssignedAlloc) (fresh *Runner, changed bool, err error) {
	r := s.runners[a.Alloc.ID]
	var have *msg.AssignedAlloc
	if r != nil {
		have = r.Assigned()
		defer r.followRules(a.Trust, a.MapsUsers)
	}
	verdict, err := Judge(have, a, s.strays[a.Alloc.ID] != nil)
	switch {
	case err != nil || verdict == Nothing:
		return nil, false, err
	case verdict == Update:
		a.MapsUsers, a.AppEnv = have.MapsUsers, have.AppEnv
		r.update(a)
		return nil, true, nil
	case s.closed:
		s.deps.Logger.Info("allocation not started: the client leaves", "alloc_id", a.Alloc.ID)
		return nil, false, nil
	}
	fresh, err = newRunner(&s.deps, a, s.adoptStray(a))
	return fresh, err == nil, err
}

// refuse reports an allocation as failed because its assignment is invalid.
func (s *Set) refuse(a *msg.AssignedAlloc, err error) {
	s.deps.Logger.Error("assignment refused", "alloc_id", a.Alloc.ID, "error", err)
	s.deps.Reports.Put(&model.AllocUpdate{
		ID: a.Alloc.ID, ClientStatus: model.ClientFailed, ClientDescription: err.Error(), TaskStates: map[string]*model.TaskState{},
	}, true)
}

// save writes the assignments and initial task records in one transaction, and tells the new runners when that is
// done.
func (s *Set) save(ctx context.Context, fresh []*Runner, ops []db.Op) {
	if len(ops) == 0 {
		return
	}
	done, err := s.deps.DB.Begin(ctx, ops...)
	s.wg.Go(func() {
		if err == nil {
			err = waitFor(ctx, done)
		}
		if err != nil && ctx.Err() == nil {
			s.deps.Logger.Error("cannot keep assignments", "error", err)
		}
		for _, r := range fresh {
			r.saveErr = err
			close(r.saved)
		}
	})
}

// unassign stops an allocation that the servers no longer list for this node, and returns the writes for that. Its
// directory stays until garbage collection.
func (s *Set) unassign(id string) []db.Op {
	s.deps.Reports.Drop(id)
	r := s.runners[id]
	if r == nil {
		return nil
	}
	s.known[id] = true
	stop := Unassigned(r.Assigned())
	if stop == nil {
		return nil
	}
	r.update(stop)
	return []db.Op{db.PutAlloc(stop)}
}

// predecessors returns the ended channels of the allocations that must end before r starts: the one that it
// replaces, and those that still use its ports, cores or volumes. An allocation that is stopping waits for none.
func (s *Set) predecessors(r *Runner) []<-chan struct{} {
	a := r.Assigned().Alloc
	if a.Terminal() {
		return nil
	}
	var out []<-chan struct{}
	for id, other := range s.runners {
		if id == r.id || !other.EndedAt().IsZero() {
			continue
		}
		if MustWait(a, other.Assigned().Alloc) {
			out = append(out, other.ended)
		}
	}
	return out
}

// Confirmed is called with the reports that the servers have committed.
func (s *Set) Confirmed(updates []*model.AllocUpdate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range updates {
		if ended(u.ClientStatus) {
			s.known[u.ID] = true
		} else if r := s.runners[u.ID]; r != nil {
			r.confirmed(u)
		}
	}
}

// Get returns an allocation's runner, or a not_found error.
func (s *Set) Get(id string) (*Runner, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.runners[id]; r != nil {
		return r, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "Unknown allocation %q", id)
}

// All lists the runners, in no order.
func (s *Set) All() []*Runner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.runners))
}

// Fenced reports whether a running allocation has stop_on_client_after, and so depends on the lease from the
// connected servers.
func (s *Set) Fenced() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connected != s.cluster {
		return false // the allocations belong to another cluster
	}
	return seq.Any(maps.Values(s.runners), func(r *Runner) bool { return r.EndedAt().IsZero() && groupOf(r.Assigned()).StopAfter() > 0 })
}

// Ended is an allocation that may be removed.
type Ended struct {
	ID  string
	At  time.Time
	Dir string
	// Awaited is true if a replacement allocation may still need this one's ephemeral disk. It is then removed only
	// when asked for by id.
	Awaited bool
}

// Count returns the number of allocations on this node, and lists those whose end the servers have confirmed,
// oldest first.
func (s *Set) Count() (all int, ended []Ended) {
	s.mu.Lock()
	defer s.mu.Unlock()
	heirs := s.diskHeirs()
	for id, r := range s.runners {
		select {
		case <-r.ended:
		default:
			continue
		}
		if s.known[id] {
			ended = append(ended, Ended{ID: id, At: r.EndedAt(), Dir: r.dir.Path(), Awaited: r.awaited(heirs[id])})
		}
	}
	slices.SortFunc(ended, func(a, b Ended) int { return a.At.Compare(b.At) })
	return len(s.runners), ended
}

// Remove deletes an ended allocation: directory and records.
func (s *Set) Remove(ctx context.Context, id string) error {
	r, err := s.Get(id)
	if err != nil {
		return err
	}
	select {
	case <-r.ended:
	default:
		return model.Errorf(model.CodeInvalid, "allocation %s has not ended", id)
	}
	if err := r.detachOnce(ctx); err != nil {
		return err
	}
	if err := r.removeDir(ctx); err != nil {
		return err
	}
	if err := s.deps.DB.WriteLater(ctx, db.DeleteAlloc(id)...); err != nil {
		return err
	}
	s.mu.Lock()
	delete(s.runners, id)
	delete(s.known, id)
	s.mu.Unlock()
	return nil
}

// removeDir deletes the directory of an ended allocation, once its logs are kept elsewhere.
func (r *Runner) removeDir(ctx context.Context) error {
	if r.deps.KeepLogs != nil {
		if err := r.deps.KeepLogs(ctx, r); err != nil {
			return err
		}
	}
	return r.dir.Remove()
}

// StopAll stops every task at once, and waits until they have ended. It is for an agent that leaves the cluster permanently.
// CSI plugins stop last, because they must unmount the other tasks' volumes.
func (s *Set) StopAll(ctx context.Context) error {
	s.mu.Lock()
	// Refuse new allocations: until this node is gone, the servers may place replacements on it.
	s.closed = true
	var first, last []*Runner
	for _, r := range s.runners {
		if groupOf(r.Assigned()).HasCSIPlugin() {
			last = append(last, r)
		} else {
			first = append(first, r)
		}
	}
	s.mu.Unlock()
	return errors.Join(stopAll(ctx, first), stopAll(ctx, last))
}

func stopAll(ctx context.Context, runners []*Runner) error {
	for _, r := range runners {
		r.end()
	}
	for _, r := range runners {
		select {
		case <-r.ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Note adds a driver's message to the history of its task.
func (s *Set) Note(e *plugins.TaskEvent) {
	if r, err := s.Get(e.AllocID); err == nil {
		r.noteDriver(e)
	}
}
