package allocdir

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// APISocket is the name of the socket in secrets/ that leads to the HTTP API.
const APISocket = "api.sock"

// ListenAPI creates a task's API socket, replacing any old one. It does not follow symlinks, because the task may be running
// and could plant one.
func (d *Dir) ListenAPI(task string) (*net.UnixListener, error) {
	dir, err := d.descend(d.SecretsPath(task), nil)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	_ = unix.Unlinkat(dir, APISocket, 0) // if this fails, so does bind
	// A socket's address holds 107 bytes, and the directory's path may be longer.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: fdPath(dir) + "/" + APISocket})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // the path contains a file descriptor number, which will be reused
	if err := shareSocket(dir); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func fdPath(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// shareSocket opens the socket to every user who can enter its directory.
func shareSocket(dir int) error {
	fd, err := unix.Openat(dir, APISocket, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFSOCK || st.Nlink != 1 {
		return errors.New("the task has replaced it")
	}
	return unix.Chmod(fdPath(fd), 0o666)
}
