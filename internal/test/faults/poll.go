package faults

import (
	"iter"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
)

// pollEvery is the shortest pause between two looks at a condition.
const pollEvery = 20 * time.Millisecond

// Attempts repeats the body of a loop until patience has passed. The pauses double until they are ten times as long as the body,
// or a second. So a loop that starts the binary leaves the processors to the agents, and one that reads a file stays prompt.
func Attempts(patience time.Duration) iter.Seq[int] { return attempts(patience, time.Second) }

func attempts(patience, maxPause time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		deadline := time.Now().Add(patience)
		var pause time.Duration
		for attempt := 1; ; attempt++ {
			began := time.Now()
			if !yield(attempt) || time.Now().After(deadline) {
				return
			}
			longest := min(max(10*time.Since(began), pollEvery), maxPause)
			pause = retry.Double(pause, pollEvery, longest)
			time.Sleep(pause)
		}
	}
}
