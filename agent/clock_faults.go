//go:build steppe_faults

package agent

import (
	"os"
	"strings"
	"time"
)

// clockFile is the environment variable that names a file containing a duration. The server role's wall clock is shifted by
// that duration, which may be negative. Only test binaries built with the tag steppe_faults read it.
const clockFile = "STEPPE_FAULTS_CLOCK"

// wallClock returns the machine's clock, shifted by the offset that a test writes to a file. There is no other way
// to change the clock of a single process.
func wallClock() func() time.Time {
	path := os.Getenv(clockFile)
	if path == "" {
		return time.Now
	}
	return func() time.Time {
		b, err := os.ReadFile(path)
		if err != nil {
			return time.Now() // the test has not set an offset yet
		}
		offset, err := time.ParseDuration(strings.TrimSpace(string(b)))
		if err != nil {
			return time.Now()
		}
		return time.Now().Add(offset)
	}
}
