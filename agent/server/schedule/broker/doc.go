// Package broker decides which evaluation is worked on next. It is a pure
// component: it observes evaluations, nodes and allocations, and proposes the
// changes of evaluations that follow from waiting, failing and being unblocked.
//
//	            Observe(pending)                  Deliver
//	    ┌──────────────┐  due   ┌─────────┐ head  ┌─────────┐
//	───►│ delayed      │───────►│ waiting │──────►│ running │──► worker ──► planner
//	    │ WaitUntil,   │        │ of its  │       │ at most │
//	    │ backoff      │        │ job     │       │ one/job │──┐ no news in time:
//	    └──────▲───────┘        └──┬──────┘       └─────────┘  │ pending, one
//	           │ not the newest:   ▼                           │ attempt more
//	           │              canceled                         │
//	           └───────────────────────────────────────────────┘
//	    ┌──────────────┐ resources freed, node new or changed
//	    │ blocked      │────────────────────────────────────────► pending
//	    └──────────────┘
//
// Contract and invariants:
//
//   - At most one evaluation of a job is running at a time. It runs until it is updated in the state: workers
//     do not acknowledge to the broker.
//   - Of a job's waiting evaluations only the newest is delivered, and the others are canceled in one command.
//     So a thousand node changes cost each job one scheduling pass.
//   - Ready evaluations are delivered by priority, then by age. Those of disabled job types wait.
//   - If several namespaces wait for room, the one with the smallest weighted share of its dominant resource goes
//     first within a priority. One above its share is held back at times, so that room gathers for larger work.
//   - Every pending evaluation is eventually delivered, canceled in favour of a newer one, or failed after
//     MaxAttempts. A failed one gets a description of the cause, and a follow-up that retries later.
//   - A blocked evaluation is woken only by a change that could help it: a node became ready or changed, or
//     resources were freed, in a computed class that is not known to be ineligible. All changes since the
//     snapshot that the scheduler used count.
//
// Example:
//
//	b := broker.New()
//	b.Reset(snap)
//	b.Observe(changes)
//	cmds, wake := b.Step(now, snap)
//	for _, eval := range b.Deliver(now, room) { ... }
package broker
