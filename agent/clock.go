//go:build !steppe_faults

package agent

import "time"

// wallClock is the machine's clock. Fault-injection builds replace it (see clock_faults.go).
func wallClock() func() time.Time { return time.Now }
