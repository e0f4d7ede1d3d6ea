// Package admin provides the Unix socket through which a machine's administrator reaches the local agent. It needs no token,
// and works even when no server answers. The package also names the files that record why an agent was excluded from its
// cluster.
//
// Invariants:
//
//   - Only root and the agent's own user get in. The kernel says who calls.
//   - No task gets in, even as root with the data directory mounted.
//
// Example:
//
//	l, err := admin.Listen(dataDir)
//	conn, err := admin.Dial(ctx, dataDir)
package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/peercred"
	"github.com/steppe-project/steppe/internal/sockpath"
)

// File is the socket's name in the data directory.
const File = api.LocalSocket

// These HTTP routes are served only on the admin socket.
const (
	// StandingPath is the HTTP path that returns the agent's health (type Standing) as JSON.
	StandingPath = "/v1/local/standing"
	// LeavePath makes the agent leave the cluster permanently, stop its tasks and exit.
	LeavePath = "/v1/local/leave"
	// ResignPath removes a server from the Raft configuration. The agent keeps running.
	ResignPath = "/v1/local/resign"
)

// Standing describes an agent's health, and how much its cluster depends on it.
type Standing struct {
	// Working is true if each of the agent's roles (server, client) is in contact with a leader.
	Working bool
	// Led is true if the agent is a server and knows a leader.
	Led bool
	// Needed is the reason why the cluster depends on this server, or "" if the server can be removed safely.
	Needed string
	// Unused is true if the agent is a server of a cluster that has no jobs, variables or volumes.
	Unused bool
}

// Dial connects to the agent of a data directory.
func Dial(ctx context.Context, dir string) (conn net.Conn, err error) {
	err = sockpath.Within(dir, File, func(path string) error {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return err
	})
	return conn, err
}

// Listen makes the socket. The caller holds the data directory's lock.
func Listen(dir string) (net.Listener, error) {
	l := &listener{path: filepath.Join(dir, File)}
	if err := os.Remove(l.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	err := sockpath.Within(dir, File, func(path string) (err error) {
		l.UnixListener, err = net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.path, err)
	}
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(l.path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

type listener struct {
	*net.UnixListener
	path string
}

// Accept implements net.Listener. It hangs up on callers that may not use the socket.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if admits(conn) {
			return conn, nil
		}
		_ = conn.Close() // nothing was written, so a close error does not matter
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	_ = os.Remove(l.path) // if this fails, the next start replaces the file
	return l.UnixListener.Close()
}

func admits(conn *net.UnixConn) bool {
	peer, err := peercred.Of(conn)
	if err != nil || peer.Uid != 0 && int(peer.Uid) != os.Geteuid() {
		return false
	}
	return outsideTasks(fmt.Sprintf("/proc/%d", peer.Pid), "/proc/self")
}

// taskGroup matches the path of a task's cgroup, which is named ALLOC.TASK and lies below an agent's parent cgroup.
var taskGroup = lazy.Regexp(`/nomad(\.slice)?/.*[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\.[^/\n]*`)

// outsideTasks reports whether a process belongs to no task. If the agent itself runs in a task, that task is
// ignored. The arguments are the /proc directories of the process and of the agent. It returns false if the process
// has exited.
func outsideTasks(process, agent string) bool {
	theirs, err := os.ReadFile(process + "/cgroup")
	if err != nil {
		return false
	}
	ours, _ := os.ReadFile(agent + "/cgroup") // if unreadable, no task counts as the agent's own
	own := taskGroup().FindAllString(string(ours), -1)
	for _, group := range taskGroup().FindAllString(string(theirs), -1) {
		if !slices.Contains(own, group) {
			return false
		}
	}
	// Third-party drivers name their cgroups differently, so compare PID namespaces too.
	theirSpace, err := os.Readlink(process + "/ns/pid")
	ourSpace, _ := os.Readlink(agent + "/ns/pid")
	if errors.Is(err, fs.ErrPermission) { // the caller is root, and the agent runs as another user
		return os.Geteuid() != 0
	}
	return err == nil && theirSpace == ourSpace
}
