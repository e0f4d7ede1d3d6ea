package alloc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// movedPort is a port that was allocated at an address which the node no longer has. HostIP is the new address.
type movedPort struct {
	model.PortMapping
	from string
}

// readdressed returns an assignment with its ports at the node's present addresses, and the ports that moved.
func (s *Set) readdressed(a *msg.AssignedAlloc) (*msg.AssignedAlloc, []movedPort) {
	resources := s.deps.Node().Readdressed(a.Alloc.AllocatedResources, groupOf(a))
	if resources == nil {
		return a, nil
	}
	var moved []movedPort
	for i, p := range resources.Shared.Ports {
		if from := a.Alloc.AllocatedResources.Shared.Ports[i].HostIP; from != p.HostIP {
			moved = append(moved, movedPort{p, from})
		}
	}
	next, alloc := *a, *a.Alloc
	alloc.AllocatedResources = resources
	next.Alloc = &alloc
	return &next, moved
}

// restartStranded restarts the tasks on the host network that listen at an address which the node has lost. Published
// ports, and tasks that listen at all addresses, need no restart.
func (r *Runner) restartStranded(given *attach.Result) {
	for _, p := range r.moved {
		if slices.Contains(given.Bound, p.Value) || !bound(p.from, p.Value) || bound(p.HostIP, p.Value) {
			continue
		}
		why := fmt.Sprintf("The node's address has changed from %s to %s; the task restarts, because port %q is bound to the old one",
			p.from, p.HostIP, p.Label)
		r.post(event{task: -1, apply: func() {
			for _, t := range r.tasks {
				if p.For(t.task.Name) && given.Task(t.task.Name).Network == nil && t.serves() {
					t.note(task.SetupEvent(time.Now(), why))
					t.nonce++
					t.revive, t.unhealthy = false, ""
				}
			}
		}})
	}
}

// bound reports whether a socket on this machine is bound to the address and port. It also works for an address
// that the machine has lost.
func bound(address string, port int) bool {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1) // allows binding to an address that the machine does not have
		})
	}}
	at := net.JoinHostPort(address, strconv.Itoa(port))
	tcp, tcpErr := config.Listen(context.Background(), "tcp", at)
	if tcpErr == nil {
		defer tcp.Close()
	}
	udp, udpErr := config.ListenPacket(context.Background(), "udp", at)
	if udpErr == nil {
		defer udp.Close()
	}
	return errors.Is(tcpErr, unix.EADDRINUSE) || errors.Is(udpErr, unix.EADDRINUSE)
}
