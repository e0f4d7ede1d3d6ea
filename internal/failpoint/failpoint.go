// Package failpoint holds the faults that a test cannot cause from outside the agent's process. They are in the released binary,
// so that tests run the program that users get. Only the agent's own environment turns one on, and the agent then logs a warning.
package failpoint

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// clockVar names a file with a duration, which may be negative.
	clockVar = "STEPPE_FAULTS_CLOCK"
	// levelVar is the newest feature level that the binary admits to.
	levelVar = "STEPPE_FAULTS_FEATURE_LEVEL"
	// sizeVar limits levelVar to the binary of that size, because an upgrade keeps the environment.
	sizeVar = "STEPPE_FAULTS_FEATURE_SIZE"
	// holdVar names a file with the name of an operation's step.
	holdVar = "STEPPE_FAULTS_HOLD_STEP"
)

// Active returns the names of the variables that turn a fault on in this process.
func Active() []string {
	return slices.DeleteFunc([]string{clockVar, levelVar, holdVar}, func(name string) bool { return os.Getenv(name) == "" })
}

// Clock returns the machine's clock, shifted by the offset that a test writes to a file. Linux has no other way to change the wall
// clock of a single process.
func Clock() func() time.Time {
	path := os.Getenv(clockVar)
	if path == "" {
		return time.Now
	}
	return func() time.Time {
		text, _ := os.ReadFile(path) // until the test writes it, the offset is zero
		offset, _ := time.ParseDuration(strings.TrimSpace(string(text)))
		return time.Now().Add(offset)
	}
}

// FeatureLevel returns newest, or the lower level of the older binary that this one stands in for.
func FeatureLevel(newest int) int {
	level, err := strconv.Atoi(os.Getenv(levelVar))
	if err != nil {
		return newest
	}
	if size := os.Getenv(sizeVar); size != "" {
		if self, err := os.Stat("/proc/self/exe"); err != nil || strconv.FormatInt(self.Size(), 10) != size {
			return newest
		}
	}
	return min(level, newest)
}

// HoldStep waits while a test's file names the step. So the test can interrupt an operation there, however quick the step is.
func HoldStep(ctx context.Context, step string) {
	path := os.Getenv(holdVar)
	for path != "" && ctx.Err() == nil {
		held, err := os.ReadFile(path)
		if err != nil || string(held) != step {
			return
		}
		wake.Sleep(ctx, 20*time.Millisecond)
	}
}
