// Package thread runs functions that change the namespaces or the identity of their thread.
//
// They never run on the main thread. /proc/self and /proc/net describe that one to the whole process, and Go cannot discard it.
package thread

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// Disposable calls f on a thread that ends with the call. If f restores what it has changed, it may
// call runtime.UnlockOSThread to keep the thread.
func Disposable(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			done <- f()
			return
		}
		// While the main thread is locked, the recursive call gets another one.
		err := Disposable(f)
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}
