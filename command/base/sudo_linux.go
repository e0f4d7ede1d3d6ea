package base

import (
	"errors"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/thread"
)

// savesForSudoCaller makes commands under sudo also save credentials for the user who ran sudo. It is true on Linux, where init
// and join need root.
const savesForSudoCaller = true

// asUser accesses files with a user's permissions, so that symlinks in the home directory cannot redirect root's writes.
func asUser(u *user.User, do func() error) error {
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	return thread.Disposable(func() error {
		if err := errors.Join(uidErr, gidErr, unix.Setfsgid(gid), unix.Setfsuid(uid)); err != nil {
			return err
		}
		return do()
	})
}
