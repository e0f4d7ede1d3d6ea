//go:build unix

package alloc

import (
	"os"
	ossignal "os/signal"
	"syscall"
)

// resizes delivers a value whenever the terminal's size may have changed.
func resizes() (changed <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	ossignal.Notify(signals, syscall.SIGWINCH)
	return signals, func() { ossignal.Stop(signals) }
}
