// Package fsm is the replicated state machine: commands, what each does to the
// state, and the encoding of log entries and snapshots.
//
// FSM.Apply is a pure function of the state and the entry: it uses no clock, randomness or I/O. Times come with
// the entry and IDs with the commands. An entry carries many commands. Each is atomic and has its own outcome, and
// all commands of an entry become visible together. Servers that applied the same log have the same state, and so
// the same state.Snapshot.Hash.
//
// The comment of each command names the error codes that it fails with and, after "Value:", the type of its
// Outcome.Value.
//
// Invariants:
//   - Command kinds and the format numbers of entries and snapshots are never reused. Data from a newer version
//     causes a FatalError and is never skipped.
//   - A command that needs the newest feature level is refused until the cluster has reached it.
//   - Observed status only moves forward.
//   - Applying a plan checks only that the rows it refers to still exist. The planner verifies that it fits.
//
// Example:
//
//	cmd, err := fsm.NewCommand(&fsm.RegisterJob{Job: job, Eval: eval})
//	data, err := fsm.EncodeEntry(now.UnixNano(), []fsm.Command{cmd})
//	// ... replicate data as log entry number index ...
//	entry, err := fsm.DecodeEntry(index, term, data)
//	out := machine.Apply(entry)[0]
//	result := out.Value.(*fsm.JobResult)
package fsm

//go:generate bash ../internal/tools/check/msgp.sh

//msgp:ignore Kind Command Entry Outcome FatalError FSM tx kind planApply entryReader
