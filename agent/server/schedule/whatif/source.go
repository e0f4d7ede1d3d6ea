package whatif

import (
	"context"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
)

const (
	// viewIdleTime is how long the cached index of nodes (a fleet.View) is kept while unused. The limit is needed because it
	// keeps an old snapshot in memory.
	viewIdleTime = time.Minute
	// maxWorlds bounds one caller's concurrent forecasts, because each takes a core. One extra slot is kept for other callers.
	maxWorlds = 2
)

// Source creates private copies of a store's state (see World) for what-if simulations. Building the scheduler's index of nodes
// reads the whole state, so consecutive requests share one index. Source is safe for concurrent use.
type Source struct {
	store *state.Store
	room  *keylock.Pool

	mu    sync.Mutex
	view  *fleet.View
	timer *time.Timer
	asked time.Time // when the view was last asked for
}

// NewSource makes a source.
func NewSource(store *state.Store) *Source {
	return &Source{store: store, room: keylock.NewPool(maxWorlds + 1)}
}

// Basis returns the current state together with the scheduler's index of nodes.
func (s *Source) Basis(ctx context.Context) (*fleet.Basis, error) {
	s.mu.Lock()
	if s.view == nil {
		s.view = fleet.New(s.store)
		s.timer = time.AfterFunc(viewIdleTime, func() { s.drop(viewIdleTime) })
	} else {
		s.timer.Reset(viewIdleTime)
	}
	s.asked = time.Now()
	view := s.view
	s.mu.Unlock()
	return view.At(ctx, 0)
}

// drop closes the cached view if it has been unused for at least the given duration.
func (s *Source) drop(after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view != nil && time.Since(s.asked) >= after {
		s.view.Close()
		s.view = nil
	}
}

// Close drops the cached view at once. The Source remains usable.
func (s *Source) Close() {
	s.mu.Lock()
	timer := s.timer
	s.mu.Unlock()
	if timer != nil {
		timer.Stop()
	}
	s.drop(0)
}

// Enter waits for the caller's turn to make a forecast. Call the returned function when the forecast is done.
func (s *Source) Enter(ctx context.Context) (leave func(), err error) {
	return s.room.Acquire(ctx, rpc.Party(rpc.PrincipalOf(ctx)))
}

// World returns a private, writable copy of the current state, with its clock set to now. The caller must close it.
func (s *Source) World(ctx context.Context, now time.Time) (*World, error) {
	leave, err := s.Enter(ctx)
	if err != nil {
		return nil, err
	}
	basis, err := s.Basis(ctx)
	if err != nil {
		leave()
		return nil, err
	}
	w := newWorld(s.store, basis, now)
	w.leave = leave
	return w, nil
}
