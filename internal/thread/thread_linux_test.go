package thread

import (
	"errors"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestNeverTheMainThread(t *testing.T) {
	errMain := errors.New("the function ran on the main thread")
	for range 2000 {
		err := Disposable(func() error {
			defer runtime.UnlockOSThread()
			if unix.Gettid() == unix.Getpid() {
				return errMain
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
