package alloc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// detachTries, detachPause and detachTime limit the attempts to detach an ended allocation's network and volumes. If all
	// attempts fail, the allocation is reported as ended anyway, and the attempts go on at longer intervals.
	detachTries = 5
	detachPause = 200 * time.Millisecond
	detachTime  = 10 * time.Second
)

// persistently repeats a release until it succeeds, because an address or a mount stays taken until then.
var persistently = retry.Policy{First: detachPause, Max: 5 * time.Minute, If: func(error) bool { return true }}

// attachments is the state of an allocation's network and volumes. Tasks start concurrently, and the first one
// attaches them for all.
type attachments struct {
	lock     chan struct{}  // a mutex that can be waited for with a context
	result   *attach.Result // nil until this run of the agent has attached them
	needs    network.Wishes // the ports that the services needed at the last attach
	mayExist bool           // there may be something to detach
}

func newAttachments() attachments { return attachments{lock: make(chan struct{}, 1)} }

// ensureAttached sets up the allocation's network and volumes, unless that has been done. ctx only bounds the wait
// for the lock: once begun, the setup is not cancelled, because other tasks depend on it too.
func (r *Runner) ensureAttached(ctx context.Context, b build) (*attach.Result, error) {
	h := &r.attachments
	select {
	case h.lock <- struct{}{}:
		defer func() { <-h.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if h.result != nil {
		return h.result, nil
	}
	if err := r.attachLocked(r.attachRequest(b)); err != nil {
		return nil, err
	}
	if h.result.Network != nil || len(h.needs.Services)+len(h.needs.Ports) > 0 {
		r.post(r.attachedEvent())
	}
	return h.result, nil
}

// attachLocked has the providers set up the allocation's network and volumes. The caller holds the lock.
func (r *Runner) attachLocked(of attach.Alloc) error {
	if err := of.Group.CheckBlocks(); err != nil {
		return err // an older version, which did not have this limit, placed the job
	}
	h := &r.attachments
	call, cancel := context.WithTimeout(r.startCtx, callTimeout)
	defer cancel()
	h.mayExist = true
	of.InUse = r.haveState || h.result != nil
	given, err := r.deps.Attacher.Attach(call, of)
	if err == nil {
		h.result = given
		h.mayExist = given.NeedsDetach
		h.needs = network.WishesOf(of)
	} else if errors.Is(cmp.Or(call.Err(), err), context.DeadlineExceeded) { // as in a burst of starts on a busy machine
		return plugins.Recoverable(fmt.Errorf("its network and volumes were not ready within %v: %w", callTimeout, err))
	}
	return err
}

// attachedEvent returns an event that tells the runner's event loop which network and volumes were set up. The caller holds the lock.
func (r *Runner) attachedEvent() event {
	given, needs := r.attachments.result, r.attachments.needs
	return event{task: -1, apply: func() {
		all := &r.services
		r.network = given.Network
		all.given = given
		all.attached = needs
		all.refused = false
		all.stale = true
		r.report(false)
	}}
}

// reattach updates the network of a running allocation when its services need other ports.
func (r *Runner) reattach(b build) error {
	h, of := &r.attachments, r.attachRequest(b)
	h.lock <- struct{}{}
	var err error
	if back := h.result == nil && !h.mayExist; !back && (h.result == nil || !reflect.DeepEqual(h.needs, network.WishesOf(of))) {
		err = r.attachLocked(of)
	}
	held := r.attachedEvent()
	known := h.result != nil && err == nil
	<-h.lock // unlock before posting, because the loop takes the lock when the allocation ends
	if known {
		r.post(held)
	}
	return err
}

// Attachments returns the allocation with its job and group, and its network and volumes. The latter are nil
// before the first task starts.
func (r *Runner) Attachments(ctx context.Context) (attach.Alloc, *attach.Result, error) {
	a := r.Assigned()
	of := attach.Alloc{Alloc: a.Alloc, Job: a.Job, Group: groupOf(a)}
	select {
	case r.attachments.lock <- struct{}{}:
		defer func() { <-r.attachments.lock }()
		return of, r.attachments.result, nil
	case <-ctx.Done():
		return of, nil, ctx.Err()
	}
}

// restoreAttachments checks and repairs the network and volumes of an allocation after the agent has restarted,
// unless the allocation has ended.
func (r *Runner) restoreAttachments() {
	if r.core.Dead() {
		return
	}
	a := r.Assigned()
	b := build{a.Alloc, a.Job, r.core.group}
	r.wg.Go(func() {
		given, err := r.ensureAttached(r.ctx, b)
		if err == nil {
			r.restartStranded(given)
		} else if r.ctx.Err() == nil {
			r.log.Warn("cannot restore the network and volumes of the allocation; this is tried again when a task starts", "error", err)
		}
	})
}

// detach releases the allocation's network and volumes. It runs before the allocation is reported as ended, because the servers
// may then assign its ports and volumes to other allocations.
func (r *Runner) detach(ctx context.Context) {
	began := time.Now()
	for try := 1; ctx.Err() == nil; try++ {
		err := r.detachOnce(ctx)
		if err == nil {
			return
		}
		if try == detachTries || time.Since(began) >= detachTime {
			r.log.Error("cannot release the network and volumes of the allocation; this is tried again until it works", "error", err)
			words := fmt.Sprintf("Failed to %v. This is tried again until it works", err)
			r.handle(ctx, event{task: 0, note: task.SetupEvent(time.Now(), words)})
			return
		}
		wake.Sleep(ctx, detachPause)
	}
}

// keepDetaching releases what detach could not, once the allocation has ended.
func (r *Runner) keepDetaching(ctx context.Context) {
	if wake.Closed(r.ended) && ctx.Err() == nil {
		_ = persistently.Do(ctx, func() error { return r.detachOnce(ctx) }) // it fails only if the agent stops, and the next one goes on
	}
}

func (r *Runner) detachOnce(ctx context.Context) error {
	h := &r.attachments
	h.lock <- struct{}{}
	defer func() { <-h.lock }()
	if !h.mayExist {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := r.deps.Attacher.Detach(ctx, r.id); err != nil {
		return fmt.Errorf("release the network and volumes of the allocation: %w", err)
	}
	h.result, h.mayExist = nil, false
	return nil
}

// keepDetachingOrphans answers each signal of s.orphans, until ctx ends.
func (s *Set) keepDetachingOrphans(ctx context.Context) {
	for {
		select {
		case <-s.orphans:
			_ = persistently.Do(ctx, func() error { return s.detachOrphans(ctx) }) // it logs its failures
		case <-ctx.Done():
			return
		}
	}
}

// detachOrphans releases the networks and volumes of allocations that this node does not know. They are left over
// when an agent loses its state file.
func (s *Set) detachOrphans(ctx context.Context) error {
	ids, err := s.deps.Attacher.Attached(ctx)
	if err != nil {
		s.deps.Logger.Warn("cannot list the networks and volumes of earlier allocations", "error", err)
	}
	s.mu.Lock()
	ids = slices.DeleteFunc(ids, func(id string) bool { return s.runners[id] != nil || s.strays[id] != nil })
	s.mu.Unlock()
	var failed error
	for _, id := range ids {
		if err := s.deps.Attacher.Detach(ctx, id); err != nil {
			failed = err
			s.deps.Logger.Warn("cannot release the network and volumes of an earlier allocation", "alloc_id", id, "error", err)
			continue
		}
		s.deps.Logger.Info("released the network and volumes of an allocation that is no longer on this node", "alloc_id", id)
	}
	return failed
}
