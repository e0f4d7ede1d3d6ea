package volume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// set groups the operations that share a CopyStart.Set. They run the same steps, and wait for each other at a barrier (a
// meeting) between steps. A standalone operation has a nil set.
type set struct {
	size    int
	members int // guarded by Copier.mu

	mu sync.Mutex
	// open is the barrier at which members are currently waiting, or nil.
	open *meeting
	// broken is the error with which all further calls of meet fail.
	broken error
}

type meeting struct {
	offers []any
	done   chan struct{}
	err    error
}

var errOutOfStep = model.Errorf(model.CodeUnavailable, "one of the volumes that are copied together had to start over: try again")

// meet is a barrier: it waits until all members of the set have called it with their offer. One member then calls act, and all get its result.
func meet[T any](ctx context.Context, s *set, offer T, act func([]T) error) error {
	if s == nil {
		return act([]T{offer})
	}
	m, last, err := s.arrive(offer)
	if err != nil {
		return err
	}
	if !last {
		// Once act has started, keep waiting even if ctx ends, because act may be using this member's offer.
		defer context.AfterFunc(ctx, func() { s.end(context.Cause(ctx)) })()
		<-m.done
		return m.err
	}
	defer close(m.done)
	var offers []T
	for _, o := range m.offers {
		if o, ok := o.(T); ok {
			offers = append(offers, o)
		}
	}
	m.err = errOutOfStep
	if len(offers) == s.size {
		m.err = act(offers)
	}
	return m.err
}

func (s *set) arrive(offer any) (m *meeting, last bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil {
		return nil, false, s.broken
	}
	m = cmp.Or(s.open, &meeting{done: make(chan struct{})})
	m.offers = append(m.offers, offer)
	s.open = m
	if len(m.offers) == s.size {
		s.open = nil
	}
	return m, s.open == nil, nil
}

// end makes all waiting and future calls of meet fail.
func (s *set) end(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = cmp.Or(s.broken, cause)
	if s.open != nil {
		s.open.err = s.broken
		close(s.open.done)
		s.open = nil
	}
}

// agree implements tree.Writers.Agree.
func (s *set) agree(ctx context.Context, yes bool) (bool, error) {
	err := meet(ctx, s, &yes, func(votes []*bool) error {
		result := slices.ContainsFunc(votes, func(v *bool) bool { return *v })
		for _, v := range votes {
			*v = result
		}
		return nil
	})
	return yes, err
}

// setOf returns the group of volumes that a running copy operation belongs to.
func (c *Copier) setOf(start *msg.CopyStart) *set {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sets[start.Set]
}

// volumeError names the volume that caused an error, which may be another volume of the set.
type volumeError struct{ error }

func (e volumeError) Unwrap() error { return e.error }

func about(v *model.HostVolume, err error) error {
	if err == nil || errors.As(err, new(volumeError)) {
		return err
	}
	return volumeError{model.Errorf(model.CodeOf(err), "volume %q: %w", v.Name, err)}
}

// join adds an operation to its set, if it has one. Call leave with the operation's error when it ends.
func (c *Copier) join(start *msg.CopyStart) (leave func(error)) {
	if start.Set == "" || start.SetSize < 2 {
		return func(error) {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sets == nil {
		c.sets = map[string]*set{}
	}
	s := cmp.Or(c.sets[start.Set], &set{size: start.SetSize})
	c.sets[start.Set] = s
	s.members++
	return func(err error) {
		s.end(cmp.Or[error](about(&start.Volume, err), errOutOfStep))
		c.mu.Lock()
		defer c.mu.Unlock()
		s.members--
		if s.members == 0 {
			delete(c.sets, start.Set)
		}
	}
}

// takeTogether locks the volumes of all members of a set, in ID order so that two sets cannot deadlock. Call release even after an error.
func (c *Copier) takeTogether(ctx context.Context, start *msg.CopyStart, cancel context.CancelCauseFunc) (release func(), err error) {
	type member struct {
		start   *msg.CopyStart
		cancel  context.CancelCauseFunc
		release func()
	}
	own := &member{start, cancel, func() {}}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	err = meet(ctx, c.setOf(start), own, func(all []*member) error {
		slices.SortFunc(all, func(a, b *member) int { return cmp.Compare(a.start.Volume.ID, b.start.Volume.ID) })
		for _, m := range all {
			release, err := c.take(ctx, m.start, func(cause error) {
				m.cancel(cause)
				stop(cause) // abort this loop too, so that the interrupting operation need not wait for it
			})
			if err != nil {
				return err
			}
			m.release = release
		}
		return nil
	})
	return own.release, err
}
