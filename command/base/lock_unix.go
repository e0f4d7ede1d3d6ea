//go:build unix

package base

import (
	"os"

	"golang.org/x/sys/unix"
)

// LockDir keeps other commands from changing the files of dir at the same time.
func LockDir(dir string) (unlock func() error, err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX) // error ignored: some network file systems cannot lock a directory
	return f.Close, nil
}
