package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
)

// quietChurn is the most that leaves the state in a second that counts as quiet.
const quietChurn = 1 << 20

// returnMemory gives memory back to the system after much has left the state. The
// runtime would take minutes for that in a server that has become idle.
func (s *Server) returnMemory(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var seen, returned int64
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s.deps.Store.TrimFeed()
		churn := s.deps.Store.Churn().Total()
		if churn-seen < quietChurn && churn-returned > state.FeedBytes {
			returned = churn
			go func() { // not waited for: a large heap must not delay the agent's end
				runtime.GC() // pooled buffers survive one collection
				debug.FreeOSMemory()
			}()
		}
		seen = churn
	}
}
