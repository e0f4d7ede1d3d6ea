package sim

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
)

// markKey is the job meta key whose unique value identifies each job version that a simulated user writes.
const markKey = "mark"

// truth is the newest committed state.
func (w *world) truth() *state.Snapshot { return w.checks.Snapshot() }

// writeFunc sends a write to the leader. It retries with the same request id until the outcome is
// known.
type writeFunc func(handle func(ctx context.Context, to rpc.Caller, rid string) error, done func(error))

// writes returns a user's writeFunc. Each attempt goes to a random server.
func (w *world) writes(name string) writeFunc {
	return func(handle func(ctx context.Context, to rpc.Caller, rid string) error, done func(error)) {
		w.report.Writes++
		rid := w.ID()
		var try func()
		try = func() {
			s := w.servers[w.Rand.IntN(len(w.servers))]
			w.Call(name, s.name, func(reply func(error)) {
				if s.life == nil {
					return
				}
				s.life.Run(func() {
					s.ask(func(ctx context.Context, at *server) error { return handle(ctx, at.rpc.Caller(), rid) }, reply)
				})
			}, func(err error) {
				if err != nil && retry.Transient(err) {
					w.After(w.Between(20*time.Millisecond, 500*time.Millisecond), try)
					return
				}
				done(err)
			})
		}
		try()
	}
}
