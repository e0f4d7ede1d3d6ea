// Package verdict answers four questions from the state and a time, so that all commands, statuses and control loops agree:
//
//   - Serving: does an instance, a group or a job serve its clients, and if not, why?
//   - Goal: has a change reached its end, is it still open, or has it failed? Package exits judges the events of tasks for that.
//   - Protection: which copies does a volume's data have, and which is the best if a machine is lost?
//   - Role: what kind of thing is a job, and may its data be thrown away?
//
// Contract and invariants:
//
//   - What is unknown or stale is never ok.
//   - Other packages do not read events, restarts, health, checks or damaged backups to decide this. internal/tools/vet sees to that.
//
// Example:
//
//	if s := verdict.Instance(snap, a, now); !s.Reaches(verdict.Passing) {
//		return operations.Wait("%s", s.Finding())
//	}
package verdict

// Code names the kind of a Finding.
type Code string

// Finding says what is wrong, and what to do. The zero value means that nothing is.
type Finding struct {
	Code        Code
	Cause, Cure string
}

// String returns the cause, followed by the cure if there is one.
func (f Finding) String() string {
	if f.Cure == "" {
		return f.Cause
	}
	return f.Cause + ": " + f.Cure
}
