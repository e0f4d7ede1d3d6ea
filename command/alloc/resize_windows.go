package alloc

import "time"

// resizes delivers a value whenever the terminal's size may have changed. Windows has no
// signal for that, so the size is polled.
func resizes() (changed <-chan time.Time, stop func()) {
	ticker := time.NewTicker(250 * time.Millisecond)
	return ticker.C, ticker.Stop
}
