package base

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// LockDir keeps other commands from changing the files of dir at the same time.
// Windows cannot lock a directory, so a file in it is locked.
func LockDir(dir string) (unlock func() error, err error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	// Ignore the error, because some network file systems do not support locks.
	_ = windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK, 0, 1, 0, new(windows.Overlapped))
	return f.Close, nil
}
