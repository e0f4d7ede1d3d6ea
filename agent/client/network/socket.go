package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/peercred"
	"github.com/steppe-project/steppe/internal/thread"
)

// DialSocket connects to a Unix socket in the container that has these processes, as the socket's owner. It reaches only one of them.
func DialSocket(ctx context.Context, pids []int, path string) (net.Conn, error) {
	err := errors.New("the task has no process")
	for _, pid := range pids[:min(len(pids), 3)] { // one may have ended, or not have entered the container yet
		var conn *net.UnixConn
		if conn, err = dialWithin(ctx, pid, path); err != nil {
			continue
		}
		peer, _ := peercred.Of(conn)
		if peer != nil && slices.Contains(pids, int(peer.Pid)) {
			return conn, nil
		}
		_ = conn.Close() // nothing was sent
		err = fmt.Errorf("%s belongs to no process of the task", path)
	}
	return nil, err
}

// dialWithin resolves a path in the root directory of a process, so that no link leads out of that.
func dialWithin(ctx context.Context, pid int, path string) (*net.UnixConn, error) {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(root)
	socket, err := unix.Openat2(root, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return nil, err
	}
	defer unix.Close(socket)
	var file unix.Stat_t
	if err := unix.Fstat(socket, &file); err != nil {
		return nil, err
	}
	var conn net.Conn
	err = thread.Disposable(func() (err error) {
		const unchanged = ^uintptr(0)
		// unix.Setresuid would change all threads.
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, unchanged, uintptr(file.Uid), unchanged); errno != 0 {
			return errno
		}
		conn, err = new(net.Dialer).DialContext(ctx, "unix", fmt.Sprint("/proc/self/fd/", socket))
		return err
	})
	if err != nil {
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}
