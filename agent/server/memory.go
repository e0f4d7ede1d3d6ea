package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
)

// quietChurn is the number of bytes removed from the state per second below which the server counts as idle.
const quietChurn = 1 << 20

// returnMemory returns memory to the operating system after much data has been removed from the state. On a server
// that has become idle, the Go runtime would take minutes to do so.
func (s *Server) returnMemory(ctx context.Context) {
	var seen, returned int64
	wake.Every(ctx, time.Second, func() {
		s.deps.Store.TrimFeed()
		churn := s.deps.Store.Churn().Total()
		if churn-seen < quietChurn && churn-returned > state.FeedBytes {
			returned = churn
			go func() { // not waited for, so that a large heap does not delay shutdown
				runtime.GC() // an extra collection, because pooled buffers survive the first one
				debug.FreeOSMemory()
			}()
		}
		seen = churn
	})
}
