package base

import (
	"errors"
	"os/user"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// savesForSudoCaller is set where init and join run under sudo on behalf of a user.
const savesForSudoCaller = true

// asUser touches files with a user's rights, so that links in the home directory cannot mislead root.
func asUser(u *user.User, do func() error) error {
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with its identity
		err := errors.Join(uidErr, gidErr, unix.Setfsgid(gid), unix.Setfsuid(uid))
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}
