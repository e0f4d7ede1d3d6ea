package ingress

import (
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
)

// The operations that the agent can request from the proxy. Each request uses its own connection, and the proxy handles them
// one at a time, in order.
const (
	opStart    = "start" // the first request; its connection is then used as for opWatch
	opWatch    = "watch" // stays open, so that each side notices if the other exits; see announce
	opStatus   = "status"
	opUpdate   = "update"
	opListen   = "listen" // the request carries a listening socket
	opUnlisten = "unlisten"
	opSocket   = "socket" // the reply carries one of the proxy's listening sockets
	opRetire   = "retire"
	opMetrics  = "metrics"
	opVacate   = "vacate"
)

type request struct {
	Op       string
	Start    *startup `json:",omitempty"`
	Update   *update  `json:",omitempty"`
	Listener listener `json:",omitzero"`
	// Address is the one to vacate.
	Address netip.Addr `json:",omitzero"`
}

// startup configures a new process.
type startup struct {
	Build    string
	User     int // the user ID to switch to; 0 keeps the agent's
	Attached bool
}

// listener is a port of the proxy, with the address as it is configured.
type listener struct {
	Address string
	TLS     bool
}

// reply describes the process after the operation.
type reply struct {
	Error     string `json:",omitempty"`
	Build     string
	Retiring  bool
	Listeners []listener
	Draining  []string
	Metrics   []proxy.Metrics `json:",omitempty"`
	// Age is how long the process has run. It comes with Metrics.
	Age time.Duration `json:",omitempty"`
	// Left is how many connections an address that is being vacated still has.
	Left int `json:",omitempty"`
}

// send writes one byte, which carries the socket if there is one, and then the message.
func send(conn *net.UnixConn, message any, socket syscall.Conn) error {
	var err error
	if socket == nil {
		_, err = conn.Write([]byte{0})
	} else {
		err = sendSocket(conn, socket)
	}
	if err != nil {
		return err
	}
	data, err := json.Marshal(message)
	if err != nil {
		return err
	}
	_, err = conn.Write(data)
	return err
}

// sendSocket passes a socket over the connection. It avoids os.File.Fd, which would make the socket blocking for every process that has it.
func sendSocket(conn *net.UnixConn, socket syscall.Conn) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var sent error
	err = raw.Control(func(fd uintptr) { _, _, sent = conn.WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil) })
	return errors.Join(err, sent)
}

// receive reads what send wrote. The caller closes the socket, which may be nil.
func receive(conn *net.UnixConn, message any) (socket *os.File, err error) {
	control := make([]byte, unix.CmsgSpace(4))
	_, size, _, _, err := conn.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	messages, _ := unix.ParseSocketControlMessage(control[:size]) // cannot fail, because the kernel wrote the messages
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m)
		for _, fd := range fds {
			socket.Close()
			socket = os.NewFile(uintptr(fd), "socket")
		}
	}
	if err := json.NewDecoder(conn).Decode(message); err != nil {
		socket.Close()
		return nil, err
	}
	return socket, nil
}
