package volume

import (
	"testing"
	"time"
)

func TestABackupRestsOnlyForTasksThatWait(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range [][3]time.Duration{{100 * ms, 0, 0}, {100 * ms, 9 * ms, 0}, {100 * ms, 50 * ms, 200 * ms}, {time.Minute, time.Minute, time.Second}} {
		if got := restAfter(tc[0], tc[1]); got != tc[2] {
			t.Errorf("after %v of work and %v of waiting it rests for %v, want %v", tc[0], tc[1], got, tc[2])
		}
	}
}
