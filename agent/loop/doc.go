// Package loop runs control loops on the leader.
//
// A Component does no I/O: it observes committed changes and decides on commands. The Runner does the I/O for it. One goroutine
// per component subscribes to the store's changes, batches them, calls Step, proposes the commands, and retries after failures.
// It runs while this server leads. Every term of leadership begins with Reset, so a component keeps nothing across terms.
//
// Work that needs I/O, such as calling other agents or writing files, is a Task.
// RunTasks repeats it on changes, by interval and after errors.
//
// Invariants:
//
//   - Calls of one component never overlap.
//   - Step sees a snapshot that includes everything observed, and its own earlier
//     commands that were applied.
//   - A step that proposes is followed by a step only when something changed, its
//     wake time came, or its proposal failed (after a backoff).
//
// Example:
//
//	runner := loop.New(loop.Config{Source: store, Proposer: host, Clock: loop.SystemClock{}, Logger: log})
//	err := runner.Run(leadershipCtx, drainer, periodic, collector)
//	loop.RunTasks(leadershipCtx, store, log, loop.Task{Run: renew, Interval: time.Hour, Failure: "cannot renew"})
package loop
