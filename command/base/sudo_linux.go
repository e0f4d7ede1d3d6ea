package base

import (
	"errors"
	"os/user"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// savesForSudoCaller makes commands under sudo also save credentials for the user who ran sudo. It is true on Linux, where init
// and join need root.
const savesForSudoCaller = true

// asUser accesses files with a user's permissions, so that symlinks in the home directory cannot redirect root's writes.
func asUser(u *user.User, do func() error) error {
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread with the changed identity is discarded
		err := errors.Join(uidErr, gidErr, unix.Setfsgid(gid), unix.Setfsuid(uid))
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}
