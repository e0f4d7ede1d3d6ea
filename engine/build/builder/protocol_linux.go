package builder

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"github.com/steppe-project/steppe/model/builds"
)

// The sockets in the task's private directory. They are separate, so that no user's bytes can pass for the agent's.
const (
	AgentSocket  = "agent.sock"
	UploadSocket = "upload.sock"
)

// Setup is the agent's first message.
type Setup struct {
	Build *builds.Build
	// Tenant is a part of every key in the cache.
	Tenant string
	// Ranges and Machines are the addresses that steps must not reach.
	Ranges, Machines []string
}

// Call is a message to the agent. One field is set.
type Call struct {
	Base   *BaseCall
	Result *Result
}

// BaseCall asks for an image's blobs and its container.BaseFile in a directory. Fresh asks its registry for a newer one.
type BaseCall struct {
	Name, Dir string
	Fresh     bool
}

// Result has the reason of a failure, or the image and the directory of its blobs. The agent answers by hanging up.
type Result struct {
	Failure     string
	Digest, Dir string
	Downloaded  bool
}

// Answer answers a BaseCall or an upload.
type Answer struct {
	Error string
	builds.Receipt
}

// atSocket calls use with the address of a socket in a task's private directory, whose path may be too long for one.
func atSocket[T any](private, name string, use func(*net.UnixAddr) (*T, error)) (*T, error) {
	dir, err := os.Open(private)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return use(&net.UnixAddr{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)})
}

// Dial connects to the process of a build.
func Dial(private, name string) (*net.UnixConn, error) {
	return atSocket(private, name, func(to *net.UnixAddr) (*net.UnixConn, error) { return net.DialUnix("unix", nil, to) })
}

func listen(private, name string) (*net.UnixListener, error) {
	l, err := atSocket(private, name, func(at *net.UnixAddr) (*net.UnixListener, error) { return net.ListenUnix("unix", at) })
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, errors.New("the task of a build cannot be restarted: start a new build")
	}
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // its address has the number of a descriptor that is closed
	return l, nil
}
